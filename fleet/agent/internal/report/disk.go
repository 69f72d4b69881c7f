package report

import (
	"context"
	"encoding/json"
	"strconv"
	"syscall"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/agent/internal/pace"
	"github.com/atollhq/atoll/fleet/internal/takeover"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	// diskAnnotation is where a server says how full its data disk is, for the leader to report. The kubelet's own
	// signal comes only when it already evicts pods.
	diskAnnotation = "atoll.dev/disk-percent"
	// diskReportedFrom keeps a server with room from writing or sending anything.
	diskReportedFrom = 80
)

// PublishDisk keeps this server's diskAnnotation current until ctx ends.
func PublishDisk(ctx context.Context, cfg Config) {
	published := -1 // an earlier process may have left a value
	for retry.Sleep(ctx, cfg.Pace.Usage/5) {
		var fs syscall.Statfs_t
		if err := syscall.Statfs(cfg.Dir, &fs); err != nil {
			cfg.Log.Debug("the disk's usage is not known", "err", err)
			continue
		}
		percent := diskPercent(published, max(usedPercent(fs.Bavail, fs.Blocks), usedPercent(fs.Ffree, fs.Files)))
		if percent == published {
			continue
		}
		if err := annotateDisk(ctx, cfg, percent); err != nil {
			cfg.Log.Debug("the disk's usage is not published", "err", err)
			continue
		}
		published = percent
	}
}

// usedPercent counts what is reserved for root as used, as the kubelet does. Some file systems have no total of inodes.
func usedPercent(available, total uint64) int {
	if total == 0 || available > total {
		return 0
	}
	return int(100 * float64(total-available) / float64(total))
}

// diskPercent returns the value to publish. It ignores a change of one point, so that a steady disk sends nothing.
func diskPercent(published, used int) int {
	switch {
	case published > 0 && max(used-published, published-used) <= 1:
		return published
	case used < diskReportedFrom:
		return 0
	}
	return used
}

func annotateDisk(ctx context.Context, cfg Config, percent int) error {
	var patch struct {
		Metadata struct {
			Annotations map[string]*string `json:"annotations"`
		} `json:"metadata"`
	}
	patch.Metadata.Annotations = map[string]*string{diskAnnotation: nil}
	if percent > 0 {
		patch.Metadata.Annotations[diskAnnotation] = new(strconv.Itoa(percent))
	}
	body, err := json.Marshal(patch)
	if err != nil {
		return err
	}
	client, err := metadata.NewForConfig(rest.CopyConfig(cfg.Kube))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, pace.RequestTimeout)
	defer cancel()
	nodes := client.Resource(corev1.SchemeGroupVersion.WithResource("nodes"))
	_, err = nodes.Patch(ctx, cfg.Node, types.MergePatchType, body, metav1.PatchOptions{FieldManager: takeover.FieldManager})
	return err
}

// diskOf is what a Node says about its disk.
func diskOf(n *corev1.Node) (percent int, pressure bool) {
	percent, _ = strconv.Atoi(n.Annotations[diskAnnotation]) // absent while there is room
	for _, c := range n.Status.Conditions {
		pressure = pressure || c.Type == corev1.NodeDiskPressure && c.Status == corev1.ConditionTrue
	}
	return percent, pressure
}
