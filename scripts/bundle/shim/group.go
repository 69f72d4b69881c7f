package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	bootapi "github.com/containerd/containerd/api/runtime/bootstrap/v1"
	"github.com/containerd/containerd/v2/pkg/shim"
	"golang.org/x/sys/unix"
)

// grouping starts one shim for each group that pkg/runtime/shimgroups has made.
//
// Upstream's group annotation names the socket after the group. When that shim dies, its pods restart together and
// replace each other's sockets. Here each shim has a new socket, and a lock decides which pod starts the shim.
type grouping struct{ shim.Shim }

// groupShim is the content of a group's file.
type groupShim struct {
	// Binary has the bundle's hash in its path, so no pod joins the shim of another release.
	Binary   string
	Address  string
	Protocol string
	Version  int32
}

func (g grouping) Start(ctx context.Context, params *bootapi.BootstrapParams) (*bootapi.BootstrapResult, error) {
	group, err := openGroup(params.GetContainerdGrpcAddress())
	if errors.Is(err, fs.ErrNotExist) {
		return g.Shim.Start(ctx, params)
	}
	if err != nil {
		return nil, fmt.Errorf("open the pod's shim group: %w", err)
	}
	defer func() { _ = group.Close() }()
	err = unix.Flock(int(group.Fd()), unix.LOCK_EX)
	if err != nil {
		return nil, fmt.Errorf("lock the pod's shim group: %w", err)
	}
	binary, err := os.Executable()
	if err != nil {
		return nil, err
	}
	var running groupShim
	_ = json.NewDecoder(group).Decode(&running) // the file of a new group is empty
	if running.Binary == binary && shim.CanConnect(running.Address) {
		return &bootapi.BootstrapResult{Address: running.Address, Protocol: running.Protocol, Version: running.Version}, nil
	}
	started, err := g.Shim.Start(ctx, params)
	if err != nil {
		return nil, err
	}
	// Without the record, the next pod merely starts another shim. The decoder ignores the tail of a longer record.
	record, _ := json.Marshal(groupShim{binary, started.Address, started.Protocol, started.Version})
	_, _ = group.WriteAt(record, 0)
	return started, nil
}

// openGroup opens the group of the sandbox whose OCI bundle is the working directory.
func openGroup(containerdSocket string) (*os.File, error) {
	data, err := os.ReadFile("config.json")
	if err != nil {
		return nil, err
	}
	var spec struct{ Annotations map[string]string }
	err = json.Unmarshal(data, &spec)
	if err != nil {
		return nil, err
	}
	pod := spec.Annotations["io.kubernetes.cri.sandbox-uid"]
	if !filepath.IsLocal(pod) { // a container of ctr has none
		return nil, fs.ErrNotExist
	}
	return os.OpenFile(filepath.Join(filepath.Dir(containerdSocket), "shim-groups", pod), os.O_RDWR, 0)
}
