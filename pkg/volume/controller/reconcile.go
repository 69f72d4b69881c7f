package controller

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	events "k8s.io/client-go/tools/record"

	"github.com/atollhq/atoll/pkg/volume/catalog"
	"github.com/atollhq/atoll/pkg/volume/engine"
	"github.com/atollhq/atoll/pkg/volume/placement"
	"github.com/atollhq/atoll/pkg/volume/record"
	"github.com/atollhq/atoll/pkg/volume/report"
	"github.com/atollhq/atoll/pkg/volume/supervisor"
)

const (
	// podHeadStart is how long the leader leaves a dead node's mounted volume to the node where its pod starts next.
	// Opening the volume elsewhere first would only delay that.
	podHeadStart = 30 * time.Second
	// tombstoneLifetime is how long a node that has left the site can return and still be told of a deletion.
	tombstoneLifetime = 90 * 24 * time.Hour
	// brokenGraceSeconds ends a pod whose volume fails all I/O: there is nothing left for it to save.
	brokenGraceSeconds = 2
)

// siteLoop is the state of the loop that changes records and pods.
type siteLoop struct {
	*Controller
	events  events.EventRecorder
	workers *sync.WaitGroup

	filling sync.Map             // record IDs
	since   map[string]time.Time // when each lasting condition was first seen
	seen    map[string]time.Time // those of the current pass
}

// lasted reports whether a condition has been seen in every pass for at least d.
func (l *siteLoop) lasted(condition string, d time.Duration) bool {
	first, ok := l.since[condition]
	if !ok {
		first = time.Now()
	}
	l.seen[condition] = first
	return time.Since(first) >= d
}

func (l *siteLoop) reconcile(ctx context.Context) {
	l.since, l.seen = l.seen, map[string]time.Time{}
	view := l.catalog.Cached()
	site := l.observe(view)
	l.noteUnsettled(view, site)
	mounts, err := l.replicator.Mounts()
	if _, known := site.Nodes[l.cfg.Node]; err != nil || !known || !site.Quorum || !site.Servers.Has(l.cfg.Node) {
		return
	}
	errs := []error{l.restartBroken(ctx, mounts), l.unmountAbandoned(ctx, mounts), l.vacateWithheld(ctx, mounts)}
	for _, e := range view.Entries {
		errs = append(errs, l.release(ctx, e, site), l.place(ctx, e, view, site), l.replaceOwner(ctx, e, site))
		l.startFilling(ctx, e, view)
	}
	for _, t := range view.Tombstones {
		errs = append(errs, l.acknowledge(ctx, t, site))
	}
	if err := errors.Join(errs...); err != nil && ctx.Err() == nil {
		l.log.Debug("volumes are not reconciled yet", "err", err)
	}
}

// change swaps the record of e for next. If the record has changed meanwhile, the next pass decides anew.
func (c *Controller) change(ctx context.Context, e catalog.Entry, next record.Record, what string) error {
	if next.Equal(e.Record) {
		return nil
	}
	_, err := c.catalog.Update(ctx, e.ID, func(stored *catalog.Entry) error {
		if !stored.Record.Equal(e.Record) || stored.Mounted != e.Mounted {
			return record.ErrConflict
		}
		stored.Record, stored.Mounted = next, stored.Mounted && next.Owner == e.Record.Owner
		return nil
	})
	if err == nil {
		c.log.Info(what, "volume", e.ID, "owner", next.Owner, "nodes", next.Nodes)
	}
	return err
}

// release lets other nodes have a volume that is no longer attached here, after an unmount, a crash or a reboot.
func (l *siteLoop) release(ctx context.Context, e catalog.Entry, site report.Site) error {
	if !e.Mounted || e.Record.Owner != l.cfg.Node || site.Nodes[l.cfg.Node].Volumes[e.Record.ID].Attachment != "" {
		return nil
	}
	unlock, _ := l.locks.try(e.ID)
	if unlock == nil {
		return nil
	}
	defer unlock()
	return l.clearMounted(ctx, e.ID)
}

// place moves a volume one step towards three copies on the site's servers.
func (l *siteLoop) place(ctx context.Context, e catalog.Entry, view catalog.View, site report.Site) error {
	if e.TiedTo != "" {
		return l.untie(ctx, e, site)
	}
	r, own := e.Record, site.Nodes[l.cfg.Node].Volumes[e.Record.ID]
	if own.Copy != nil && own.Copy.Open {
		if next := placement.Survive(r, site.Servers, l.cfg.Node, own.Copy.Marks); !next.Equal(r) {
			return l.change(ctx, e, next, "volume goes on with the last copy")
		}
	}
	// Without a current copy there is nothing to fill a new one from, and its node would be one more to wait for.
	if state := own.Engine; r.Owner == l.cfg.Node && state != nil && (state.Phase == engine.Serving || state.Reason == engine.TooFewCopies || state.Phase == engine.Blocked) {
		var current []string
		for _, c := range state.Copies {
			if c.Health == engine.Current {
				current = append(current, c.Node)
			}
		}
		return l.change(ctx, e, placement.Adjust(r, site.Servers, current, site.Nodes.NeedBytes(e, view)), "copies placed")
	}
	return nil
}

func (l *siteLoop) replaceOwner(ctx context.Context, e catalog.Entry, site report.Site) error {
	owner := placement.Owner(e.Record, e.Mounted, site.Servers)
	if e.TiedTo != "" && !e.Filling() { // whichever server fills a volume owns it meanwhile
		owner = e.TiedTo
	}
	if owner == e.Record.Owner || (e.Mounted && !l.lasted("ownerless "+e.Record.ID, podHeadStart)) || !l.cfg.Leads() {
		return nil
	}
	return l.change(ctx, e, e.Record.WithOwner(owner), "volume has a new owner")
}

// acknowledge reports that this node has deleted its copy. It waits a moment first, because the replicator may be about
// to create that copy for a record that it was handed just before the deletion.
func (l *siteLoop) acknowledge(ctx context.Context, t catalog.Tombstone, site report.Site) error {
	if _, err := os.Lstat(l.copyDir(t.RecordID)); errors.Is(err, fs.ErrNotExist) && slices.Contains(t.Nodes, l.cfg.Node) && l.lasted("deleted "+t.RecordID, interval) {
		l.setFailure(t.RecordID, nil)
		return l.catalog.Acknowledge(ctx, t.RecordID, l.cfg.Node)
	}
	if l.cfg.Leads() && time.Since(t.Deleted) > tombstoneLifetime && !slices.ContainsFunc(t.Nodes, site.Servers.Has) {
		return l.catalog.Acknowledge(ctx, t.RecordID, t.Nodes...)
	}
	return nil
}

// restartBroken deletes the pods whose mount is broken, so that their controllers start them on a fresh mount.
// Restarting the containers would not do: the kubelet mounts a volume, and its subPaths, once for a pod.
func (l *siteLoop) restartBroken(ctx context.Context, mounts []supervisor.Mount) (err error) {
	mounts = slices.DeleteFunc(slices.Clone(mounts), func(m supervisor.Mount) bool { return !m.Broken })
	if len(mounts) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	pods, _ := l.objects.Pods.List(labels.Everything()) // a cache
	for _, pod := range pods {
		i := slices.IndexFunc(mounts, func(m supervisor.Mount) bool { return strings.Contains(m.Dir, "/pods/"+string(pod.UID)+"/") })
		grace := int64(brokenGraceSeconds)
		if ending := pod.DeletionGracePeriodSeconds; i < 0 || (ending != nil && *ending <= grace) {
			continue
		}
		failed := l.cfg.Client.CoreV1().Pods(pod.Namespace).Delete(ctx, pod.Name, metav1.DeleteOptions{
			GracePeriodSeconds: &grace, Preconditions: metav1.NewUIDPreconditions(string(pod.UID)),
		})
		if failed == nil {
			volume := catalog.VolumeID(mounts[i].Volume)
			l.log.Warn("pod deleted, because its volume fails", "namespace", pod.Namespace, "pod", pod.Name, "volume", volume)
			l.events.Eventf(pod, corev1.EventTypeWarning, "VolumeFailed",
				"volume %s fails on this node: another node has taken it over, the replicator has ended, or its file system has errors; "+
					"the pod is deleted, and its replacement mounts the volume afresh", volume)
		} else if !apierrors.IsNotFound(failed) && !apierrors.IsConflict(failed) {
			err = errors.Join(err, fmt.Errorf("delete pod %s/%s: %w", pod.Namespace, pod.Name, failed))
		}
	}
	return err
}
