package localpath

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	listers "k8s.io/client-go/listers/core/v1"

	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/contract/volume/api/claimstatus"
	"github.com/atollhq/atoll/internal/loop"
)

const usageEvery = 15 * time.Second

// watchUsage keeps the condition claimstatus.DiskProblem of this node's claims current. The node's own disk alert names
// no claim, and does not cover volumes on a second disk.
func (v *Volumes) watchUsage(ctx context.Context, claims listers.PersistentVolumeClaimLister, volumes listers.PersistentVolumeLister) {
	for range loop.Every(ctx, usageEvery) {
		all, _ := claims.List(everything) // listing a cache does not fail
		for _, claim := range all {
			pv, err := volumes.Get(claim.Spec.VolumeName)
			if err != nil || NodeOf(pv) != v.cfg.NodeName || pv.Spec.Local == nil {
				continue
			}
			var stat unix.Statfs_t
			if err = unix.Statfs(Locator(v.cfg.Folder)(pv), &stat); err == nil {
				err = v.reportDisk(ctx, claim, &stat)
			}
			if err != nil {
				v.log.Debug("the usage of a volume is not reported", "volume", pv.Name, "err", err)
			}
		}
	}
}

// diskProblem begins at the kubelet's eviction threshold, because below that the kubelet frees space by itself.
func diskProblem(node string, s *unix.Statfs_t) (reason, message string) {
	u := volumeapi.Usage{
		TotalBytes: int64(s.Blocks) * s.Bsize, UsedBytes: int64(s.Blocks-s.Bfree) * s.Bsize, AvailableBytes: int64(s.Bavail) * s.Bsize,
		TotalInodes: int64(s.Files), FreeInodes: int64(s.Ffree),
	}
	switch disk := "its disk on node " + node; {
	case s.Flags&unix.ST_RDONLY != 0:
		return claimstatus.ReadOnly, "read-only: " + disk + " takes no writes"
	case u.OutOfBlocks():
		return claimstatus.Full, "full: " + disk + " has no space left"
	case u.OutOfInodes():
		return claimstatus.Full, "full: " + disk + " has no inodes left"
	case u.BlockPercent() > volumeapi.CriticalPercent:
		return claimstatus.NearlyFull, "nearly full: " + disk + " has little space left"
	case u.InodePercent() > volumeapi.CriticalPercent:
		return claimstatus.NearlyFull, "nearly full: " + disk + " has few inodes left"
	}
	return "", ""
}

func (v *Volumes) reportDisk(ctx context.Context, claim *corev1.PersistentVolumeClaim, stat *unix.Statfs_t) error {
	reason, message := diskProblem(v.cfg.NodeName, stat)
	if message == claimstatus.Condition(claim, claimstatus.DiskProblem).Message {
		return nil
	}
	condition, err := json.Marshal(corev1.PersistentVolumeClaimCondition{
		Type: claimstatus.DiskProblem, Status: corev1.ConditionTrue, Reason: reason, Message: message, LastTransitionTime: metav1.Now(),
	})
	if err != nil {
		return err
	}
	if reason == "" {
		condition = fmt.Appendf(nil, `{"type":%q,"$patch":"delete"}`, claimstatus.DiskProblem)
	}
	ctx, cancel := context.WithTimeout(ctx, usageEvery)
	defer cancel()
	_, err = v.cfg.Client.CoreV1().PersistentVolumeClaims(claim.Namespace).Patch(ctx, claim.Name, types.StrategicMergePatchType,
		fmt.Appendf(nil, `{"status":{"conditions":[%s]}}`, condition), metav1.PatchOptions{}, "status")
	return err
}
