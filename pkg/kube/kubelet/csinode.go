package kubelet

import (
	"context"
	"time"
	_ "unsafe" // for go:linkname

	"k8s.io/kubernetes/pkg/volume/csi/nodeinfomanager"

	"github.com/atollhq/atoll/internal/retry"
)

// csiNodeManager is the global of package csi that records drivers in this node's CSINode. Each Init of the plugin
// replaces it. Upstream initialises it only for a kubelet's own host, and then ends the process if the API stays away
// for two minutes, so that route cannot be used again on a running node.
//
//go:linkname csiNodeManager k8s.io/kubernetes/pkg/volume/csi.nim
var csiNodeManager nodeinfomanager.Interface

const csiNodeRetry = 2 * time.Second

// initCSINode lets the manager learn the Node's UID, and tries until it has or ctx ends. Without the UID, the manager
// takes the CSINode for another node's: the registration of any driver deletes it and then fails for good.
func initCSINode(ctx context.Context, manager nodeinfomanager.Interface) {
	for manager.InitializeCSINodeWithAnnotation() != nil {
		if !retry.Sleep(ctx, csiNodeRetry) {
			return
		}
	}
}
