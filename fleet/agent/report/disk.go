package report

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"strconv"
	"syscall"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/agent/pace"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/takeover"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	// diskAnnotation is where a server says how full its data disk is, for the leader to report. The kubelet's own
	// signal comes only when it already evicts pods.
	diskAnnotation = "atoll.dev/disk-percent"
	// rootAnnotation and bootAnnotation are the same for the file systems that host updates fill.
	rootAnnotation, bootAnnotation = "atoll.dev/root-percent", "atoll.dev/boot-percent"
	// diskReportedFrom keeps a server with room from writing or sending anything.
	diskReportedFrom = 80
)

// watchedDisk is the file system of a directory.
type watchedDisk struct {
	dir, annotation string
	published       int
}

// PublishDisk keeps this server's annotations about its disks current until ctx ends.
func PublishDisk(ctx context.Context, cfg Config) {
	const unknown = -1 // an earlier process may have left a value
	disks := []watchedDisk{{cfg.Dir, diskAnnotation, unknown}, {"/", rootAnnotation, unknown}, {"/boot", bootAnnotation, unknown}}
	for retry.Sleep(ctx, cfg.Pace.Usage/5) {
		seen := map[uint64]bool{}
		for i := range disks {
			disk := &disks[i]
			used, err := diskUsage(disk.dir, seen)
			if err != nil {
				cfg.Log.Debug("the disk's usage is not known", "dir", disk.dir, "err", err)
				continue
			}
			percent := diskPercent(disk.published, used)
			if percent == disk.published {
				continue
			}
			if err := annotateDisk(ctx, cfg, disk.annotation, percent); err != nil {
				cfg.Log.Debug("the disk's usage is not published", "dir", disk.dir, "err", err)
				continue
			}
			disk.published = percent
		}
	}
}

// diskUsage returns how full a file system is, and adds its device to seen. The result is 0 for a device that was
// seen, for a missing directory, and for a read-only image, which is always full.
func diskUsage(dir string, seen map[uint64]bool) (percent int, err error) {
	const readOnly = 1 // ST_RDONLY
	var file syscall.Stat_t
	var fs syscall.Statfs_t
	switch err := errors.Join(syscall.Stat(dir, &file), syscall.Statfs(dir, &fs)); {
	case errors.Is(err, os.ErrNotExist):
		return 0, nil
	case err != nil:
		return 0, err
	case seen[uint64(file.Dev)], fs.Flags&readOnly != 0 && fs.Bavail == 0:
		return 0, nil
	}
	seen[uint64(file.Dev)] = true
	return max(usedPercent(fs.Bavail, fs.Blocks), usedPercent(fs.Ffree, fs.Files)), nil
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

func annotateDisk(ctx context.Context, cfg Config, annotation string, percent int) error {
	var patch struct {
		Metadata struct {
			Annotations map[string]*string `json:"annotations"`
		} `json:"metadata"`
	}
	patch.Metadata.Annotations = map[string]*string{annotation: nil}
	if percent > 0 {
		patch.Metadata.Annotations[annotation] = new(strconv.Itoa(percent))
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

// takeDisks copies what a Node says about its disks. An annotation is absent while there is room.
func takeDisks(to *wire.Node, n *corev1.Node) {
	to.DiskPercent, _ = strconv.Atoi(n.Annotations[diskAnnotation])
	to.RootPercent, _ = strconv.Atoi(n.Annotations[rootAnnotation])
	to.BootPercent, _ = strconv.Atoi(n.Annotations[bootAnnotation])
	for _, c := range n.Status.Conditions {
		to.DiskPressure = to.DiskPressure || (c.Type == corev1.NodeDiskPressure && c.Status == corev1.ConditionTrue)
	}
}
