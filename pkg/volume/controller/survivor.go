package controller

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/internal/contract/survivor"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/volume/catalog"
	"github.com/atollhq/atoll/pkg/volume/supervisor"
)

// OwnCopies says what this server's copies would be worth if it were the last survivor.
func (c *Controller) OwnCopies(ctx context.Context) (copies []survivor.Copy, err error) {
	entries, err := c.catalog.Stored(ctx)
	if len(entries) == 0 {
		return nil, err
	}
	claimed, local := c.objects.Claimed(), c.replicator.State().Volumes
	for _, e := range entries {
		r := e.Record
		if e.Snapshot || r.Stamp == 0 { // neither has a write that could be lost
			continue
		}
		held := local[r.ID].Copy
		own := survivor.Copy{
			Volume: e.ID, Current: r.IsCurrent(c.cfg.Node) && !r.Unverified,
			Unusable: !r.Placed(c.cfg.Node) || (held != nil && held.Open && held.Marks.Partial),
		}
		if claim, ok := claimed[e.ID]; ok {
			own.Claim = claim.String()
		}
		copies = append(copies, own)
	}
	return copies, nil
}

// withheld returns a test for the volumes that a backup is about to replace, or nil if there are none.
func (c *Controller) withheld(ctx context.Context) func(id string) bool {
	if c.cfg.Recovery == nil {
		return nil
	}
	recovery := c.cfg.Recovery(ctx)
	if recovery == nil || recovery.Use != survivor.UseBackup || !recovery.PausesBackups() {
		return nil
	}
	claimed := c.objects.Claimed()
	return func(id string) bool { return recovery.Withholds(claimed[id].String()) }
}

// awaitContent waits until a volume has the content that pods are to see. It runs before the volume's lock is taken,
// because unmounting and filling the volume need that lock.
func (c *Controller) awaitContent(ctx context.Context, id string) error {
	for deadline := time.Now().Add(stagePatience); ; retry.Sleep(ctx, stagePoll) {
		var err error
		if withheld := c.withheld(ctx); withheld != nil && withheld(id) {
			err = remedy.Wrap(fmt.Errorf("volume %s waits for a backup to replace the survivor's copy", id), "wait; `atoll status` shows the progress")
		} else if e, _ := c.catalog.Cached().Find(id); e.Filling() && !e.Snapshot {
			err = errFilling(id)
		}
		if err == nil || ctx.Err() != nil || time.Now().After(deadline) {
			return err
		}
	}
}

func errFilling(id string) error {
	return remedy.Wrap(fmt.Errorf("volume %s is still being filled", id), "wait; `atoll volume list` shows its state")
}

// vacateWithheld ends the pods of withheld volumes, and then unmounts those volumes. The kubelet would keep a volume
// staged for the pod's replacement.
func (l *siteLoop) vacateWithheld(ctx context.Context, mounts []supervisor.Mount) (err error) {
	if len(mounts) == 0 {
		return nil
	}
	withheld := l.withheld(ctx)
	if withheld == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, unmountTimeout)
	defer cancel()
	pods, _ := l.objects.Pods.List(labels.Everything()) // a cache
	for _, m := range mounts {
		id := catalog.VolumeID(m.Volume)
		if !withheld(id) {
			continue
		}
		published := slices.ContainsFunc(mounts, func(o supervisor.Mount) bool { return o.Volume == m.Volume && strings.Contains(o.Dir, "/pods/") })
		if i := slices.IndexFunc(pods, func(p *corev1.Pod) bool { return strings.Contains(m.Dir, "/pods/"+string(p.UID)+"/") }); i >= 0 {
			err = errors.Join(err, l.endPod(ctx, pods[i], id))
		} else if !published {
			if unlock, _ := l.locks.try(id); unlock != nil {
				err = errors.Join(err, l.unstage(ctx, id, m.Dir))
				unlock()
			}
		}
	}
	return err
}

func (l *siteLoop) endPod(ctx context.Context, pod *corev1.Pod, volume string) error {
	if pod.DeletionTimestamp != nil {
		return nil
	}
	err := l.cfg.Client.CoreV1().Pods(pod.Namespace).Delete(ctx, pod.Name, metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(pod.UID))})
	if apierrors.IsNotFound(err) || apierrors.IsConflict(err) {
		return nil
	} else if err != nil {
		return fmt.Errorf("delete pod %s/%s: %w", pod.Namespace, pod.Name, err)
	}
	l.log.Warn("pod deleted, because a backup replaces its volume", "namespace", pod.Namespace, "pod", pod.Name, "volume", volume)
	l.events.Eventf(pod, corev1.EventTypeWarning, "VolumeReplaced", "a backup replaces volume %s; the pod's replacement starts when that is done", volume)
	return nil
}
