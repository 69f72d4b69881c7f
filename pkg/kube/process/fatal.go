package process

import (
	"bytes"
	"errors"
	"log/slog"
	"runtime/debug"
	"slices"
)

// fatalMessages are what the kubelet logs before it calls os.Exit itself, mostly while it starts. Lowered like its other
// errors of that time, they would leave a node that restarts without saying why.
var fatalMessages = []string{
	"Failed to initialize internal modules",
	"Failed to start cAdvisor",
	"Kubelet failed to get node info",
	"Failed to start ContainerManager",
	"Failed to listen and serve",
	"Failed to serve",
	"Failed to create listener for podResources endpoint",
	"Failed to create listener for pods API endpoint",
}

func lastWords(r slog.Record) bool {
	if r.Level == slog.LevelInfo { // klog passes a fatal message on at this level
		return calledBy("k8s.io/klog/v2.Fatal")
	}
	return r.Level >= slog.LevelError && slices.Contains(fatalMessages, r.Message)
}

var errFatal = errors.New("a Kubernetes component gave up; the preceding error in the log has the cause")

// CatchFatal calls run, and turns a klog.Fatal on the same goroutine into an error, so that only the component restarts
// and not the node. It needs Init.
func CatchFatal(run func() error) (err error) {
	defer func() {
		switch r := recover(); r {
		case nil:
		case errFatal:
			err = errFatal
		default:
			panic(r)
		}
	}()
	return run()
}

// unwindIfCaught does not return below CatchFatal. Only the stack can tell: klog has one exit hook for all goroutines.
func unwindIfCaught() {
	if calledBy("/process.CatchFatal(") {
		panic(errFatal)
	}
}

func calledBy(function string) bool { return bytes.Contains(debug.Stack(), []byte(function)) }
