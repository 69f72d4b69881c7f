package containerd

import (
	"cmp"
	"context"
	"log/slog"
	"os"
	"sync"

	"github.com/containerd/containerd/v2/cmd/containerd/command"
	ctr "github.com/containerd/containerd/v2/cmd/ctr/app"

	"github.com/atollhq/atoll/internal/lean"
	"github.com/atollhq/atoll/pkg/runtime/containerd/rebuild"

	// The parts of containerd that a Kubernetes node uses. Left out, against containerd's own list: block, btrfs, zfs, devmapper,
	// erofs and native snapshotters, tracing, the restart monitor.
	_ "github.com/containerd/containerd/api/types/runc/options"
	_ "github.com/containerd/containerd/v2/core/metrics/cgroups"
	_ "github.com/containerd/containerd/v2/core/metrics/cgroups/v2"
	_ "github.com/containerd/containerd/v2/core/runtime/v2"
	_ "github.com/containerd/containerd/v2/plugins/content/local/plugin"
	_ "github.com/containerd/containerd/v2/plugins/cri"
	_ "github.com/containerd/containerd/v2/plugins/cri/images"
	_ "github.com/containerd/containerd/v2/plugins/cri/runtime"
	_ "github.com/containerd/containerd/v2/plugins/events"
	_ "github.com/containerd/containerd/v2/plugins/gc"
	_ "github.com/containerd/containerd/v2/plugins/imageverifier"
	_ "github.com/containerd/containerd/v2/plugins/leases"
	_ "github.com/containerd/containerd/v2/plugins/metadata"
	_ "github.com/containerd/containerd/v2/plugins/mount"
	_ "github.com/containerd/containerd/v2/plugins/nri"
	_ "github.com/containerd/containerd/v2/plugins/sandbox"
	_ "github.com/containerd/containerd/v2/plugins/server/debug"
	_ "github.com/containerd/containerd/v2/plugins/server/grpc"
	_ "github.com/containerd/containerd/v2/plugins/server/metrics"
	_ "github.com/containerd/containerd/v2/plugins/server/ttrpc"
	_ "github.com/containerd/containerd/v2/plugins/services/containers"
	_ "github.com/containerd/containerd/v2/plugins/services/content"
	_ "github.com/containerd/containerd/v2/plugins/services/diff"
	_ "github.com/containerd/containerd/v2/plugins/services/events"
	_ "github.com/containerd/containerd/v2/plugins/services/healthcheck"
	_ "github.com/containerd/containerd/v2/plugins/services/images"
	_ "github.com/containerd/containerd/v2/plugins/services/introspection"
	_ "github.com/containerd/containerd/v2/plugins/services/leases"
	_ "github.com/containerd/containerd/v2/plugins/services/mounts"
	_ "github.com/containerd/containerd/v2/plugins/services/namespaces"
	_ "github.com/containerd/containerd/v2/plugins/services/opt"
	_ "github.com/containerd/containerd/v2/plugins/services/sandbox"
	_ "github.com/containerd/containerd/v2/plugins/services/snapshots"
	_ "github.com/containerd/containerd/v2/plugins/services/streaming"
	_ "github.com/containerd/containerd/v2/plugins/services/tasks"
	_ "github.com/containerd/containerd/v2/plugins/services/transfer"
	_ "github.com/containerd/containerd/v2/plugins/services/version"
	_ "github.com/containerd/containerd/v2/plugins/services/warning"
	_ "github.com/containerd/containerd/v2/plugins/snapshots/native/plugin"
	_ "github.com/containerd/containerd/v2/plugins/snapshots/overlay/plugin"
	_ "github.com/containerd/containerd/v2/plugins/streaming"
	_ "github.com/containerd/containerd/v2/plugins/transfer"
)

// InspectCommand, with a file, makes Main a rebuild.Databases.Inspector.
const InspectCommand = "inspect-database"

// Main is the containerd daemon; args are its own, the program's name first. It returns when the daemon has stopped.
func Main(ctx context.Context, args []string) error {
	if len(args) == 3 && args[1] == InspectCommand {
		return rebuild.Inspect(ctx, args[2], os.Stdout)
	}
	// Containers inherit it, and the process that started this one may have been idle.
	if err := lean.TightTimers(); err != nil {
		slog.Warn("timers of containers may be late", "err", err)
	}
	ctx, cancel := context.WithCancel(ctx)
	var background sync.WaitGroup
	background.Go(func() { _ = lean.New(slog.New(slog.DiscardHandler)).Run(ctx, func() {}) })
	background.Go(func() { _ = lean.NewIdle(slog.New(slog.DiscardHandler)).Run(ctx, func() {}) })
	defer background.Wait()
	defer cancel()
	killChildrenOnExecTimeout()
	registerDiffer()
	return command.App().Run(ctx, args)
}

// Ctr is containerd's debugging client, ctr, pointed at this node's daemon and at Kubernetes' namespace unless args or the
// environment (CONTAINERD_ADDRESS, CONTAINERD_NAMESPACE) say otherwise.
func Ctr(ctx context.Context, socket string, args []string) error {
	defaults := []string{ // first, because the last occurrence of a flag wins
		"ctr",
		"--address=" + cmp.Or(os.Getenv("CONTAINERD_ADDRESS"), socket),
		"--namespace=" + cmp.Or(os.Getenv("CONTAINERD_NAMESPACE"), "k8s.io"),
	}
	return ctr.New().Run(ctx, append(defaults, args...))
}
