// Command shim is containerd's runc shim with a Go runtime that is tuned for size, because every pod has its own.
//
// Pods could share a shim, but then one crash would restart them all, and one stuck container would delay the exit
// events of the others.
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
	// RunShim sets its own percentage, and initializes plugins afterwards.
	registry.Register(&plugin.Registration{Type: plugins.InternalPlugin, ID: "small-heap", InitFn: shrinkHeap})
	shim.RunShim(context.Background(), manager.NewShimManager("io.containerd.runc.v2"))
}

func shrinkHeap(*plugin.InitContext) (any, error) {
	debug.SetGCPercent(10)
	return struct{}{}, nil
}
