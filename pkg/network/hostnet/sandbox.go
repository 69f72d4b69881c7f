package hostnet

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/containernetworking/cni/libcni"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// networkName is that of atoll's CNI configuration.
const networkName = "atoll"

// Pods says where the pods' network is recorded.
type Pods struct {
	AddressDir    string // host-local's records, which a reboot removes
	PluginDir     string
	RuntimeSocket string
}

// sandbox is the network of one pod, as containerd's CNI library has cached it.
type sandbox struct {
	ID             string `json:"containerId"`
	IfName, NetNS  string
	Config         []byte
	CNIArgs        [][2]string
	CapabilityArgs struct{ PortMappings []json.RawMessage }
	Result         json.RawMessage

	link          string // the host's end
	addr, gateway netip.Addr
}

func parseSandbox(data []byte) (*sandbox, error) {
	var s sandbox
	var result struct {
		Interfaces []struct{ Name string }
		IPs        []struct {
			Address netip.Prefix
			Gateway netip.Addr
		}
	}
	if err := json.Unmarshal(data, &s); err != nil {
		return nil, err
	}
	if err := json.Unmarshal(s.Result, &result); err != nil {
		return nil, err
	}
	if len(result.Interfaces) == 0 || len(result.IPs) == 0 || !result.IPs[0].Address.Addr().Is4() || !result.IPs[0].Gateway.Is4() {
		return nil, errors.New("the result lacks a link or an address")
	}
	s.link, s.addr, s.gateway = result.Interfaces[0].Name, result.IPs[0].Address.Addr(), result.IPs[0].Gateway
	return &s, nil
}

func readSandbox(id string) (*sandbox, error) {
	data, err := os.ReadFile(filepath.Join(libcni.CacheDir, "results", networkName+"-"+id+"-eth0"))
	if err != nil {
		return nil, err
	}
	return parseSandbox(data)
}

func (s *sandbox) String() string {
	args := map[string]string{}
	for _, arg := range s.CNIArgs {
		args[arg[0]] = arg[1]
	}
	return "pod " + args["K8S_POD_NAMESPACE"] + "/" + args["K8S_POD_NAME"]
}

func (s *sandbox) hostPorts() bool { return len(s.CapabilityArgs.PortMappings) > 0 }

// mtu is the one that the pod was started with, or 0 for the kernel's default.
func (s *sandbox) mtu() int {
	var config struct{ Plugins []struct{ MTU int } }
	if json.Unmarshal(s.Config, &config) != nil || len(config.Plugins) == 0 {
		return 0
	}
	return config.Plugins[0].MTU
}

// sandboxes returns, by ID, the sandboxes that hold an address. The value is nil while a sandbox is being set up.
func (p Pods) sandboxes() (map[string]*sandbox, error) {
	dir := filepath.Join(p.AddressDir, networkName)
	records, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	all := map[string]*sandbox{}
	for _, record := range records {
		if _, err := netip.ParseAddr(record.Name()); err != nil {
			continue
		}
		data, err := os.ReadFile(filepath.Join(dir, record.Name()))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		if fields := strings.Fields(string(data)); len(fields) > 0 {
			all[fields[0]], _ = readSandbox(fields[0])
		}
	}
	return all, nil
}

func (p Pods) withRuntime(use func(cri.RuntimeServiceClient) error) error {
	conn, err := grpc.NewClient("unix://"+p.RuntimeSocket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	return use(cri.NewRuntimeServiceClient(conn))
}

// running tells damage from teardown, if it is called after the damage was seen: containerd stops a sandbox before it
// removes the sandbox's network.
func (p Pods) running(ctx context.Context, s *sandbox) (running bool, err error) {
	err = p.withRuntime(func(runtime cri.RuntimeServiceClient) error {
		ready := &cri.PodSandboxStateValue{State: cri.PodSandboxState_SANDBOX_READY}
		list, err := runtime.ListPodSandbox(ctx, &cri.ListPodSandboxRequest{Filter: &cri.PodSandboxFilter{Id: s.ID, State: ready}})
		running = len(list.GetItems()) > 0
		return err
	})
	if err != nil {
		return false, fmt.Errorf("ask containerd about %s: %w", s, err)
	}
	return running, nil
}

// reattach runs the plugins again for a sandbox that has lost its link. The pod's address is reserved for it.
func (p Pods) reattach(ctx context.Context, s *sandbox) error {
	list, err := libcni.ConfListFromBytes(s.Config)
	if err != nil {
		return err
	}
	plugins := libcni.NewCNIConfig([]string{p.PluginDir}, nil)
	_, runtime, err := plugins.GetNetworkListCachedConfig(list, &libcni.RuntimeConf{ContainerID: s.ID, NetNS: s.NetNS, IfName: s.IfName})
	if runtime == nil {
		return cmp.Or(err, fs.ErrNotExist)
	}
	if _, err := plugins.AddNetworkList(ctx, list, runtime); err != nil {
		return err
	}
	now, err := readSandbox(s.ID)
	if err == nil && now.addr != s.addr {
		return fmt.Errorf("the address %s is taken", s.addr)
	}
	return err
}

// stop makes the kubelet replace the sandbox. The containers get a moment to end in order.
func (p Pods) stop(ctx context.Context, s *sandbox) error {
	const graceSeconds = 5
	// The failed reattach may have used up the check's time, and has left no record that would lead here again.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), checkTimeout)
	defer cancel()
	return p.withRuntime(func(runtime cri.RuntimeServiceClient) error {
		// StopPodSandbox kills whatever these calls leave.
		list, _ := runtime.ListContainers(ctx, &cri.ListContainersRequest{Filter: &cri.ContainerFilter{PodSandboxId: s.ID}})
		var stopping sync.WaitGroup
		for _, c := range list.GetContainers() {
			stopping.Go(func() {
				_, _ = runtime.StopContainer(ctx, &cri.StopContainerRequest{ContainerId: c.Id, Timeout: graceSeconds})
			})
		}
		stopping.Wait()
		_, err := runtime.StopPodSandbox(ctx, &cri.StopPodSandboxRequest{PodSandboxId: s.ID})
		return err
	})
}
