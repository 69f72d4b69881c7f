// Command shim is containerd's runc shim, tuned for size: several pods can share one, and its Go runtime stays small.
package main

import (
	"context"
	"runtime"
	"runtime/debug"

	"github.com/containerd/containerd/v2/cmd/containerd-shim-runc-v2/manager"
	_ "github.com/containerd/containerd/v2/cmd/containerd-shim-runc-v2/task/plugin"
	"github.com/containerd/containerd/v2/pkg/shim"
	"github.com/containerd/containerd/v2/plugins"
	"github.com/containerd/plugin"
	"github.com/containerd/plugin/registry"
)

func main() {
	// Upstream asks for four processors, each of which caches its own spans and stacks. A shim mostly waits in system
	// calls, which need none.
	runtime.GOMAXPROCS(1)
	runtime.MemProfileRate = 0
	// RunShim sets its own percentage, and initializes plugins afterwards.
	registry.Register(&plugin.Registration{Type: plugins.InternalPlugin, ID: "small-heap", InitFn: shrinkHeap})
	shim.RunShim(context.Background(), grouping{manager.NewShimManager("io.containerd.runc.v2")})
}

func shrinkHeap(*plugin.InitContext) (any, error) {
	debug.SetGCPercent(10)
	return struct{}{}, nil
}
