// Command peer starts what atoll is measured against: upstream's components as separate processes, on etcd, on the same kind of node
// and with the same arguments and certificates. It stands in for `atoll server` in the lab.
//
// The programs are in /var/lib/peer: etcd, kube-apiserver, kube-controller-manager, kube-scheduler, kubelet, kube-proxy, containerd, ctr,
// beside what atoll carries (runc, shim, CNI plugins, nft, pause). A program that ends takes all others with it.
// If containerd and ctr are missing there, the peer runs the ones that it links; that is for tests, not for measurements.
//
// With arguments NAME=ADDRESS, one for each, it is one of several such nodes: etcd on all of them, and everything else on each, as atoll has
// it. What they must have in common is in /var/lib/peer/roots.json. Pods of different nodes do not reach each other.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/kube/kubelet"
	"github.com/atollhq/atoll/pkg/network/cni"
	"github.com/atollhq/atoll/pkg/node"
	"github.com/atollhq/atoll/pkg/runtime/bundle"
	"github.com/atollhq/atoll/pkg/runtime/containerd"
	"github.com/atollhq/atoll/pkg/security/pki"
)

const (
	programs = "/var/lib/peer"
	roots    = programs + "/roots.json"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	if err := run(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "Error:", err)
		os.Exit(1)
	}
}

// peer is one set of processes.
type peer struct {
	cfg   config.Config
	addr  netip.Addr
	path  string   // PATH
	site  []string // NAME=ADDRESS of all nodes; empty for one alone
	ended chan error
	all   []*exec.Cmd
}

func run(ctx context.Context) error {
	switch os.Args[1] {
	case "containerd":
		return containerd.Main(ctx, os.Args[1:])
	case "ctr":
		return containerd.Ctr(ctx, node.ContainerdSocket, os.Args[2:])
	}
	log := slog.New(slog.NewTextHandler(os.Stderr, nil))
	hostname, err := os.Hostname()
	if err != nil {
		return err
	}
	cfg := config.Default()
	cfg.NodeName = hostname
	addr, err := ownAddress()
	if err != nil {
		return err
	}
	p := peer{cfg: cfg, addr: addr, ended: make(chan error, 16), site: os.Args[2:]} // after "server"
	carried, err := bundle.Open(cfg.DataDir, log)
	if err != nil {
		return err
	}
	b, err := carried.Unpack()
	if err != nil {
		return err
	}
	p.path = b.Path(programs)
	if err := takeRoots(cfg.DataDir); err != nil {
		return err
	}
	set, err := pki.Ensure(cfg.DataDir, pki.Subject{NodeName: hostname, Addresses: []netip.Addr{addr}, ServiceIPs: []netip.Addr{cfg.APIServiceIP()}}, pki.NewClock(cfg.DataDir, time.Time{}), log)
	if err != nil {
		return err
	}
	if err := p.writeFiles(set, b); err != nil {
		return err
	}
	defer p.stop()
	return p.start(ctx, b)
}

// start brings the processes up in the usual order and waits for the first to end.
func (p *peer) start(ctx context.Context, b bundle.Paths) error {
	p.spawn("etcd", p.etcdArgs()...)
	p.spawn("containerd", "--config", "/var/lib/atoll/agent/etc/containerd/config.toml")
	args := node.Arguments(p.cfg, p.addr, "http://127.0.0.1:2379")
	args["kube-apiserver"]["secure-port"] = "6443"
	args["kubelet"]["config"] = "/var/lib/atoll/agent/etc/kubelet.yaml"
	if len(p.site) > 1 {
		args["kube-controller-manager"]["leader-elect"], args["kube-scheduler"]["leader-elect"] = "true", "true"
	}
	for _, name := range []string{"kube-apiserver", "kube-controller-manager"} {
		if err := p.dropUnknown(name, args[name]); err != nil {
			return err
		}
	}
	p.spawn("kube-apiserver", args["kube-apiserver"].List()...)
	if err := p.until(ctx, "ctr", func() bool {
		return p.command("ctr", "-a", node.ContainerdSocket, "-n", "k8s.io", "images", "import", filepath.Join(b.Images, "pause.tar")).Run() == nil
	}); err != nil {
		return err
	}
	kubectl := []string{"--kubeconfig", "/etc/atoll/kubeconfig.yaml"}
	if err := p.until(ctx, "readyz", func() bool {
		return p.command("kubectl", append(kubectl, "get", "--raw", "/readyz")...).Run() == nil
	}); err != nil {
		return err
	}
	for _, name := range []string{"kube-controller-manager", "kube-scheduler", "kubelet", "kube-proxy"} {
		p.spawn(name, args[name].List()...)
	}
	if err := p.until(ctx, "pod addresses", func() bool {
		out, err := p.command("kubectl", append(kubectl, "get", "node", p.cfg.NodeName, "-o", "jsonpath={.spec.podCIDR}")...).Output()
		if err != nil || len(out) == 0 {
			return false
		}
		cidr, err := netip.ParsePrefix(string(out))
		if err != nil {
			return false
		}
		conf, err := cni.Conf(cidr, 0, "/run/atoll/cni", "")
		return err == nil && os.WriteFile("/var/lib/atoll/agent/etc/cni/net.d/10-peer.conflist", conf, 0o600) == nil
	}); err != nil {
		return err
	}
	if err := p.masquerade(b); err != nil {
		return err
	}
	select {
	case <-ctx.Done():
		return nil
	case err := <-p.ended:
		return err
	}
}

// dropUnknown removes the flags and feature gates that an older version of a component lacks.
func (p *peer) dropUnknown(name string, args map[string]string) error {
	help, err := p.command(name, "--help").CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s --help: %w", name, err)
	}
	unknown := func(word string) bool { return !strings.Contains(string(help), word) }
	maps.DeleteFunc(args, func(flag, _ string) bool { return unknown("--" + flag) })
	if gates, ok := args["feature-gates"]; ok {
		args["feature-gates"] = strings.Join(slices.DeleteFunc(strings.Split(gates, ","), func(gate string) bool {
			gate, _, _ = strings.Cut(gate, "=")
			return unknown(gate + "=")
		}), ",")
	}
	return nil
}

// masquerade lets pods reach addresses beyond the node, as a CNI such as flannel does.
func (p *peer) masquerade(b bundle.Paths) error {
	cmd := exec.Command(filepath.Join(b.Bin, "nft"), "-f", "-")
	cmd.Stdin = strings.NewReader(fmt.Sprintf(
		"table ip peer { chain pods { type nat hook postrouting priority srcnat; ip saddr %[1]s ip daddr != %[1]s masquerade; }; }\n", p.cfg.ClusterCIDR))
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("nft: %w: %s", err, out)
	}
	return nil
}

// etcdArgs are those of etcd alone, or as one member of several.
func (p *peer) etcdArgs() []string {
	name, peerURL, members := "default", "http://127.0.0.1:2380", "default=http://127.0.0.1:2380"
	if len(p.site) > 1 {
		name, peerURL, members = p.cfg.NodeName, fmt.Sprintf("http://%s:2380", p.addr), ""
		for i, one := range p.site {
			if i > 0 {
				members += ","
			}
			members += strings.Replace(one, "=", "=http://", 1) + ":2380"
		}
	}
	return []string{"--data-dir=/var/lib/atoll/server/etcd", "--listen-client-urls=http://127.0.0.1:2379", "--advertise-client-urls=http://127.0.0.1:2379",
		"--name=" + name, "--listen-peer-urls=" + peerURL, "--initial-advertise-peer-urls=" + peerURL, "--initial-cluster=" + members, "--log-level=warn"}
}

// takeRoots puts authorities and keys in place that several nodes have in common.
func takeRoots(dataDir string) error {
	data, err := os.ReadFile(roots)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	var r pki.Roots
	if err := json.Unmarshal(data, &r); err != nil {
		return fmt.Errorf("read %s: %w", roots, err)
	}
	return r.Install(dataDir)
}

func (p *peer) command(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(programs, name), args...)
	if _, err := os.Stat(cmd.Path); err != nil && (name == "containerd" || name == "ctr") {
		cmd = exec.Command(os.Args[0], append([]string{name}, args...)...)
	}
	cmd.Env = append(os.Environ(), "PATH="+p.path)
	return cmd
}

func (p *peer) spawn(name string, args ...string) {
	cmd := p.command(name, args...)
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		p.ended <- fmt.Errorf("%s: %w", name, err)
		return
	}
	p.all = append(p.all, cmd)
	go func() { p.ended <- fmt.Errorf("%s ended: %w", name, cmd.Wait()) }()
}

func (p *peer) stop() {
	for i := len(p.all) - 1; i >= 0; i-- {
		_ = p.all[i].Process.Signal(syscall.SIGTERM)
	}
	time.Sleep(3 * time.Second)
	for _, cmd := range p.all {
		_ = cmd.Process.Kill()
	}
}

// writeFiles writes what a node of atoll would: kubeconfig, the configuration of kubelet and containerd, audit policy and admission.
func (p *peer) writeFiles(set pki.Set, b bundle.Paths) error {
	etc := "/var/lib/atoll/agent/etc"
	for _, dir := range []string{"/etc/atoll", etc + "/containerd/config.d", etc + "/containerd/certs.d", etc + "/cni/net.d", "/run/atoll/containerd", "/var/lib/atoll/agent/pod-manifests", "/var/lib/atoll/agent/containerd/opt"} {
		if err := os.MkdirAll(dir, 0o711); err != nil {
			return err
		}
	}
	if err := node.WriteServerFiles(p.cfg); err != nil {
		return err
	}
	creds, err := pki.EmbedFiles(set.ServerCA.Cert, set.Admin)
	if err != nil {
		return err
	}
	kubeletFile, err := kubelet.Settings{
		ContainerdSocket: node.ContainerdSocket, ClusterDNS: p.cfg.DNSAddress().String(), ClusterDomain: p.cfg.ClusterDomain, ResolvConf: "/etc/resolv.conf",
		ClientCA: set.AgentClientCA, CertFile: set.KubeletServing, KeyFile: set.KubeletServing, StaticPodDir: "/var/lib/atoll/agent/pod-manifests",
	}.File()
	if err != nil {
		return err
	}
	toml, err := containerd.Settings{
		Root: "/var/lib/atoll/agent/containerd", State: "/run/atoll/containerd", Socket: node.ContainerdSocket,
		Shim: filepath.Join(b.Bin, "containerd-shim-runc-v2"), Runc: filepath.Join(b.Bin, "runc"), CNIBin: b.CNI, CNIConf: etc + "/cni/net.d",
		RegistryConfig: etc + "/containerd/certs.d", OptDir: "/var/lib/atoll/agent/containerd/opt", PauseImage: node.PauseImage, Snapshotter: "overlayfs",
		RestrictOOM: !containerd.MayLowerOOMScore(), LogLevel: "warn", ImportGlob: etc + "/containerd/config.d/*.toml",
	}.TOML()
	if err != nil {
		return err
	}
	for path, data := range map[string][]byte{
		"/etc/atoll/kubeconfig.yaml": pki.Kubeconfig(p.cfg.LocalURL(), "admin", creds), etc + "/kubelet.yaml": kubeletFile, etc + "/containerd/config.toml": toml,
	} {
		if err := os.WriteFile(path, data, 0o600); err != nil {
			return err
		}
	}
	return os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0o644)
}

func (p *peer) until(ctx context.Context, what string, done func() bool) error {
	for !done() {
		select {
		case <-ctx.Done():
			return fmt.Errorf("stopped while waiting for %s", what)
		case err := <-p.ended:
			return err
		case <-time.After(50 * time.Millisecond):
		}
	}
	return nil
}

func ownAddress() (netip.Addr, error) {
	ifaces, err := net.Interfaces()
	if err != nil {
		return netip.Addr{}, err
	}
	for _, i := range ifaces {
		addrs, err := i.Addrs()
		if err != nil || strings.HasPrefix(i.Name, "lo") {
			continue
		}
		for _, a := range addrs {
			if prefix, err := netip.ParsePrefix(a.String()); err == nil && prefix.Addr().Is4() && !prefix.Addr().IsLoopback() {
				return prefix.Addr(), nil
			}
		}
	}
	return netip.Addr{}, fmt.Errorf("no address on any interface")
}
