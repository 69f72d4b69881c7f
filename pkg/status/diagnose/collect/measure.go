package collect

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/contract/diagnose"
	"github.com/atollhq/atoll/pkg/status"
)

const (
	// probeTimeout leaves room for two retransmitted SYNs.
	probeTimeout = 3500 * time.Millisecond
	writeTimeout = 5 * time.Second
	kubeletPort  = 10250
	// podPort is where a node reports its pods, on its address in the pod network.
	podPort = 10267
)

// measure runs all probes at once, so that a site with everything broken takes as long as the slowest probe.
func measure(ctx context.Context, n Node, c cluster, report status.Report, statusErr error) (f diagnose.Facts) {
	var wg sync.WaitGroup
	var ntp, hub, peers []diagnose.ClockSample
	wg.Go(func() { f.Disk = measureDisk(n.Config.DataDir) })
	wg.Go(func() { ntp = n.NTP(ctx) })
	wg.Go(func() { f.Uplink, hub = measureUplink(ctx, n) })
	wg.Go(func() { peers = serverClocks(ctx, n, c.nodes) })
	wg.Go(func() { f.DNS = measureDNS(ctx, n, statusErr == nil) })
	wg.Go(func() { f.PodNetwork, f.Peers = measurePeers(ctx, n, c) })
	wg.Wait()
	f.PodNetwork.AtollStopped = errors.Is(statusErr, status.ErrNotRunning)
	leads := slices.ContainsFunc(report.Servers, func(s status.Server) bool { return s.Here && s.Leader })
	f.Uplink.Disconnected = leads && n.HubConnected != nil && !n.HubConnected()
	var clock unix.Timex // with no mode set, the call only reads
	_, err := unix.Adjtimex(&clock)
	f.Clock = diagnose.ClockFacts{
		Now: time.Now(), Built: n.Built, Synchronised: err == nil && clock.Status&unix.STA_UNSYNC == 0,
		Samples: slices.Concat(ntp, hub, peers),
	}
	return f
}

// Disk measures the file system of dir without writing to it.
func Disk(dir string) diagnose.DiskFacts {
	d := diagnose.DiskFacts{Dir: dir}
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		d.StatError, d.Failed = err.Error(), refusesWrites(err)
		return d
	}
	block := uint64(fs.Bsize) //nolint:gosec // block sizes are positive
	d.FreeBytes, d.TotalBytes, d.FreeInodes, d.Inodes = fs.Bavail*block, fs.Blocks*block, fs.Ffree, fs.Files
	// Newer kernels still show a file system as writable after an error, so only creating a file tells.
	fd, err := unix.Open(dir, unix.O_TMPFILE|unix.O_WRONLY|unix.O_CLOEXEC, 0o600)
	if err == nil {
		_ = unix.Close(fd)
	}
	d.Failed = fs.Flags&unix.ST_RDONLY != 0 || refusesWrites(err)
	return d
}

func refusesWrites(err error) bool { return errors.Is(err, unix.EROFS) || errors.Is(err, unix.EIO) }

func measureDisk(dir string) diagnose.DiskFacts {
	done := make(chan diagnose.DiskFacts, 1)
	go func() { // outlives the call on a disk that hangs
		d, began := Disk(dir), time.Now()
		if err := testWrite(dir); err != nil {
			d.WriteError, d.Failed = err.Error(), d.Failed || refusesWrites(err)
		}
		d.WriteTook = time.Since(began)
		done <- d
	}()
	select {
	case d := <-done:
		return d
	case <-time.After(writeTimeout):
		return diagnose.DiskFacts{Dir: dir, Stalled: true, WriteTook: writeTimeout}
	}
}

func testWrite(dir string) error {
	f, err := os.CreateTemp(dir, ".diagnose-*")
	if err != nil {
		return err
	}
	removeErr := os.Remove(f.Name())
	_, err = f.Write(make([]byte, 4096))
	return errors.Join(removeErr, err, f.Sync(), f.Close())
}

// measurePeers reaches each other node over the LAN and over the pod network, and then its pods. The differences isolate
// the fault.
func measurePeers(ctx context.Context, n Node, c cluster) (diagnose.PodNetworkFacts, diagnose.PeerFacts) {
	forwarding, _ := os.ReadFile("/proc/sys/net/ipv4/ip_forward") // unreadable is not off
	network := diagnose.PodNetworkFacts{NoForwarding: strings.TrimSpace(string(forwarding)) == "0"}
	if c.nodes == nil && c.err != nil {
		return network, diagnose.PeerFacts{Error: c.err.Error()}
	}
	var own netip.Addr
	var others []corev1.Node
	for _, node := range c.nodes {
		if node.Name == n.Config.NodeName {
			own = podAddress(&node)
		} else {
			others = append(others, node)
		}
	}
	if own.IsValid() {
		l, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(own, 0)))
		if err == nil {
			_ = l.Close()
		}
		network.Address, network.AddressAbsent = own.String(), errors.Is(err, syscall.EADDRNOTAVAIL)
	}
	targets := probeTargets(ctx, n, c.pods)
	peers := make([]diagnose.Peer, len(others))
	var wg sync.WaitGroup
	for i := range others {
		node := &others[i]
		peers[i] = diagnose.Peer{Name: node.Name, Address: LANAddress(node), Ready: Ready(node)}
		wg.Go(func() { peers[i].LAN = ReachKubelet(ctx, node) })
		if to := podAddress(node); to.IsValid() && own.IsValid() && !network.AddressAbsent {
			// Host firewalls are set up to trust the pod range, so the source address is taken from it.
			from := net.TCPAddrFromAddrPort(netip.AddrPortFrom(own, 0))
			wg.Go(func() { peers[i].Pods = reach(ctx, from, netip.AddrPortFrom(to, podPort).String()) })
			wg.Go(func() { peers[i].Forwarded = reachAny(ctx, from, targets[node.Name]) })
		}
	}
	wg.Wait()
	return network, diagnose.PeerFacts{Listed: true, Peers: peers}
}

// ReachKubelet tests whether a node is on and runs a kubelet. The result is empty if the node has no address.
func ReachKubelet(ctx context.Context, node *corev1.Node) diagnose.Reach {
	address, port := LANAddress(node), int(node.Status.DaemonEndpoints.KubeletEndpoint.Port)
	if address == "" {
		return ""
	}
	if port == 0 {
		port = kubeletPort
	}
	return reach(ctx, nil, net.JoinHostPort(address, strconv.Itoa(port)))
}

func reach(ctx context.Context, from net.Addr, to string) diagnose.Reach {
	conn, err := (&net.Dialer{Timeout: probeTimeout, LocalAddr: from}).DialContext(ctx, "tcp", to)
	switch {
	case err == nil:
		_ = conn.Close()
		return diagnose.Answers
	case errors.Is(err, syscall.ECONNREFUSED):
		return diagnose.Refused
	}
	return diagnose.Silent
}

// LANAddress returns a node's internal IP, or "".
func LANAddress(node *corev1.Node) string {
	for _, a := range node.Status.Addresses {
		if _, err := netip.ParseAddr(a.Address); err == nil && a.Type == corev1.NodeInternalIP {
			return a.Address
		}
	}
	return ""
}

// Ready reports whether the API shows a node as Ready.
func Ready(node *corev1.Node) bool {
	return slices.ContainsFunc(node.Status.Conditions, func(c corev1.NodeCondition) bool {
		return c.Type == corev1.NodeReady && c.Status == corev1.ConditionTrue
	})
}

// IsServer reports whether a node runs the control plane.
func IsServer(node *corev1.Node) bool {
	_, ok := node.Labels["node-role.kubernetes.io/control-plane"]
	return ok
}

func podAddress(node *corev1.Node) netip.Addr {
	cidr, err := netip.ParsePrefix(node.Spec.PodCIDR)
	if err != nil {
		return netip.Addr{}
	}
	return cidr.Masked().Addr().Next()
}

// serverClocks compares the clock with those of the other servers.
func serverClocks(ctx context.Context, n Node, nodes []corev1.Node) (samples []diagnose.ClockSample) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	for i := range nodes {
		node := &nodes[i]
		if node.Name == n.Config.NodeName || !IsServer(node) || LANAddress(node) == "" {
			continue
		}
		wg.Go(func() {
			a, err := ask(ctx, "https://"+net.JoinHostPort(LANAddress(node), strconv.Itoa(n.Config.HTTPSPort))+"/readyz", nil, 0)
			if err == nil && a.dated {
				mu.Lock()
				defer mu.Unlock()
				samples = append(samples, diagnose.ClockSample{Name: "node " + node.Name, Source: diagnose.FromPeer, Offset: a.offset})
			}
		})
	}
	wg.Wait()
	return samples
}
