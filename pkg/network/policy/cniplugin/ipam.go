package cniplugin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"time"
)

// Name is the plugin's type in a CNI configuration, and the name of its binary.
const Name = "atoll-policy"

type ipamConfig struct {
	Type   string `json:"type"`
	Socket string `json:"socket"`
	Ranges [][]struct {
		Subnet netip.Prefix `json:"subnet"`
	} `json:"ranges"`
}

type addressRequest struct {
	UID    string       `json:"uid"`
	Subnet netip.Prefix `json:"subnet"`
}

type addressReply struct {
	Address netip.Addr `json:"address,omitzero"`
	Error   string     `json:"error,omitempty"`
}

// runIPAM passes every command on to host-local, and on ADD names the address. host-local's records therefore stay
// complete, which a node needs after a rollback to a version that uses host-local alone. DEL works without the node.
func runIPAM(conf config, raw io.Reader, getenv func(string) string, stdout io.Writer, patience time.Duration) int {
	args := getenv("CNI_ARGS")
	if getenv("CNI_COMMAND") == "ADD" {
		addr, err := askAddress(conf.IPAM, request(Attach, getenv), patience)
		if err != nil {
			return fail(stdout, conf.CNIVersion, 11, err) // 11: try again later
		}
		if args != "" {
			args += ";"
		}
		args += "IP=" + addr.String()
	}
	binary, err := findPlugin("host-local", getenv("CNI_PATH"))
	if err != nil {
		return fail(stdout, conf.CNIVersion, 4, err)
	}
	cmd := exec.Command(binary)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = raw, stdout, os.Stderr
	cmd.Env = []string{"CNI_ARGS=" + args}
	for _, name := range []string{"CNI_COMMAND", "CNI_CONTAINERID", "CNI_NETNS", "CNI_IFNAME", "CNI_PATH"} {
		cmd.Env = append(cmd.Env, name+"="+getenv(name))
	}
	switch err := cmd.Run(); {
	case errors.As(err, new(*exec.ExitError)): // host-local has printed its error
		return 1
	case err != nil:
		return fail(stdout, conf.CNIVersion, 11, fmt.Errorf("run host-local: %w", err))
	}
	return 0
}

func findPlugin(name, path string) (string, error) {
	for _, dir := range filepath.SplitList(path) {
		binary := filepath.Join(dir, name)
		if _, err := os.Stat(binary); err == nil {
			return binary, nil
		}
	}
	return "", fmt.Errorf("%s is not in CNI_PATH %q", name, path)
}

func askAddress(conf *ipamConfig, pod Request, patience time.Duration) (netip.Addr, error) {
	if len(conf.Ranges) != 1 || len(conf.Ranges[0]) != 1 {
		return netip.Addr{}, errors.New("ipam.ranges must hold exactly one subnet")
	}
	req := addressRequest{UID: pod.UID, Subnet: conf.Ranges[0][0].Subnet}
	if req.UID == "" { // a sandbox that the kubelet did not create must not take a pod's address either
		req.UID = pod.Sandbox
	}
	conn, err := dial(conf.Socket, patience)
	if err != nil {
		return netip.Addr{}, fmt.Errorf("reach the address allocator of atoll: %w", err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(timeout))
	if err := json.NewEncoder(conn).Encode(req); err != nil {
		return netip.Addr{}, fmt.Errorf("ask the address allocator: %w", err)
	}
	var reply addressReply
	if err := json.NewDecoder(conn).Decode(&reply); err != nil {
		return netip.Addr{}, fmt.Errorf("read the address allocator's reply: %w", err)
	}
	if reply.Error != "" {
		return netip.Addr{}, errors.New(reply.Error)
	}
	return reply.Address, nil
}

// AssignFunc returns the address in subnet for the pod with the kubelet's UID.
type AssignFunc func(ctx context.Context, uid string, subnet netip.Prefix) (netip.Addr, error)

// ServeAddresses is the node's end of the IPAM socket. It calls ready once it listens, and returns nil when ctx ends.
func ServeAddresses(ctx context.Context, socket string, assign AssignFunc, ready func()) error {
	if err := os.Remove(socket); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove old socket: %w", err)
	}
	listener, err := net.Listen("unix", socket)
	if err != nil {
		return fmt.Errorf("listen for the IPAM plugin: %w", err)
	}
	defer listener.Close()
	if err := os.Chmod(socket, 0o600); err != nil {
		return fmt.Errorf("listen for the IPAM plugin: %w", err)
	}
	defer context.AfterFunc(ctx, func() { _ = listener.Close() })()
	var wg sync.WaitGroup
	defer wg.Wait()
	ready()
	for {
		conn, err := listener.Accept()
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return fmt.Errorf("accept the IPAM plugin: %w", err)
		}
		wg.Go(func() { answerAddress(ctx, conn, assign) })
	}
}

func answerAddress(ctx context.Context, conn net.Conn, assign AssignFunc) {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	_ = conn.SetDeadline(time.Now().Add(timeout))
	var req addressRequest
	var reply addressReply
	err := json.NewDecoder(io.LimitReader(conn, 4096)).Decode(&req)
	if err == nil {
		reply.Address, err = assign(ctx, req.UID, req.Subnet)
	}
	if err != nil {
		reply.Error = err.Error()
	}
	_ = json.NewEncoder(conn).Encode(reply) // without a reply the plugin fails, and the kubelet tries again
}
