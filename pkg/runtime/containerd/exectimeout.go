package containerd

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"

	tasks "github.com/containerd/containerd/api/services/tasks/v1"
	"github.com/containerd/containerd/v2/plugins"
	"github.com/containerd/containerd/v2/plugins/services"
	"github.com/containerd/plugin"
	"github.com/containerd/plugin/registry"
	"github.com/prometheus/procfs"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/emptypb"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// killChildrenOnExecTimeout makes the timeout of an exec probe kill the command's children too. containerd kills only
// the command, and then waits two minutes for the children to close its output. The pod stays ready meanwhile.
//
// drain_exec_sync_io_timeout would shorten that wait, but also applies to commands that succeed: a postStart hook that
// leaves a background process would fail, and the kubelet would kill the container. A fix in the shim would miss
// the pods that run since before an upgrade.
func killChildrenOnExecTimeout() {
	// Graph's filter is the registry's only access to a registration.
	registry.Graph(func(r *plugin.Registration) bool {
		if r.Type != plugins.ServicePlugin || r.ID != services.TasksService {
			return false
		}
		upstream := r.InitFn
		r.InitFn = func(ic *plugin.InitContext) (any, error) {
			service, err := upstream(ic)
			if client, ok := service.(tasks.TasksClient); ok {
				return childKiller{client}, err
			}
			return service, err
		}
		return false
	})
}

type childKiller struct{ tasks.TasksClient }

// Kill runs in the context of an ExecSync request only at its timeout. Only probes have a timeout.
func (k childKiller) Kill(ctx context.Context, r *tasks.KillRequest, opts ...grpc.CallOption) (*emptypb.Empty, error) {
	method, _ := grpc.Method(ctx)
	if method != cri.RuntimeService_ExecSync_FullMethodName || r.GetExecID() == "" {
		return k.TasksClient.Kill(ctx, r, opts...)
	}
	// The children are listed first, because they get another parent when the command dies.
	var children []int
	exec, err := k.Get(ctx, &tasks.GetRequest{ContainerID: r.GetContainerID(), ExecID: r.GetExecID()})
	if err == nil {
		children = startedBy(int(exec.GetProcess().GetPid()), r.GetContainerID())
	}
	reply, err := k.TasksClient.Kill(ctx, r, opts...)
	if err != nil { // the command has ended in time after all
		return reply, err
	}
	for _, pid := range children {
		_ = syscall.Kill(pid, syscall.SIGKILL) // fails for a child that has ended
	}
	return reply, nil
}

// startedBy returns the other processes in the command's session, which runc creates for each exec, and their
// descendants, since su and others start a new session. The cgroup is checked because sandboxed runtimes report PIDs
// that are not the host's.
func startedBy(command int, container string) []int {
	all, _ := procfs.AllProcs() // without /proc, only the command is killed
	children, queue := map[int][]int{}, []int{}
	for _, p := range all {
		stat, err := p.Stat()
		switch {
		case err != nil: // the process has ended
		case stat.Session == command:
			queue = append(queue, p.PID)
		default:
			children[stat.PPID] = append(children[stat.PPID], p.PID)
		}
	}
	for i := 0; i < len(queue); i++ {
		queue = append(queue, children[queue[i]]...)
		delete(children, queue[i])
	}
	return slices.DeleteFunc(queue, func(pid int) bool { return pid == command || !inContainer(pid, container) })
}

func inContainer(pid int, container string) bool {
	cgroups, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	return err == nil && strings.Contains(string(cgroups), container)
}
