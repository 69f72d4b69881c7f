package localpath

import (
	"context"
	"fmt"
	"log/slog"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	listers "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/record"
	"k8s.io/client-go/util/workqueue"
)

// resizer grows the volumes of one node when their claims ask for more. A directory has no size of its own, so growing
// only records the new capacity, first in the volume and then in the claim's status.
type resizer struct {
	node    string
	client  kubernetes.Interface
	claims  listers.PersistentVolumeClaimLister
	roomFor func(bytes int64) error
	events  record.EventRecorder
	log     *slog.Logger
}

// run grows claims until ctx ends.
func (r *resizer) run(ctx context.Context, informer cache.SharedIndexInformer, limiter workqueue.TypedRateLimiter[string]) {
	queue := workqueue.NewTypedRateLimitingQueue(limiter)
	defer context.AfterFunc(ctx, queue.ShutDown)()
	enqueue := func(obj any) {
		if claim, ok := obj.(*corev1.PersistentVolumeClaim); ok && r.wantsMore(claim) {
			queue.Add(cache.MetaObjectToName(claim).String())
		}
	}
	// Adding a handler fails only when the informer has stopped, and then ctx has ended.
	_, _ = informer.AddEventHandler(cache.ResourceEventHandlerFuncs{AddFunc: enqueue, UpdateFunc: func(_, obj any) { enqueue(obj) }})
	for {
		key, stop := queue.Get()
		if stop {
			return
		}
		if err := r.grow(ctx, key); err != nil && !apierrors.IsNotFound(err) && ctx.Err() == nil {
			r.log.Warn("volume not resized yet", "claim", key, "err", err)
			queue.AddRateLimited(key)
		} else {
			queue.Forget(key)
		}
		queue.Done(key)
	}
}

func (r *resizer) wantsMore(claim *corev1.PersistentVolumeClaim) bool {
	return claim.Annotations[selectedNode] == r.node && claim.Status.Phase == corev1.ClaimBound &&
		claim.Spec.Resources.Requests.Storage().Cmp(*claim.Status.Capacity.Storage()) > 0
}

func (r *resizer) grow(ctx context.Context, key string) error {
	name, err := cache.ParseObjectName(key)
	if err != nil {
		return err
	}
	claim, err := r.claims.PersistentVolumeClaims(name.Namespace).Get(name.Name)
	if err != nil || !r.wantsMore(claim) {
		return err
	}
	pv, err := r.client.CoreV1().PersistentVolumes().Get(ctx, claim.Spec.VolumeName, metav1.GetOptions{})
	if err != nil || NodeOf(pv) != r.node {
		return err
	}
	size := claim.Spec.Resources.Requests.Storage()
	capacity := func(parent string) []byte {
		return fmt.Appendf(nil, `{%q:{"capacity":{"storage":%q}}}`, parent, size.String())
	}
	if old := pv.Spec.Capacity.Storage(); size.Cmp(*old) > 0 {
		// A refusal would leave the claim stuck, because Kubernetes does not let its request return to the old size.
		if err := r.roomFor(size.Value() - old.Value()); err != nil {
			r.events.Eventf(claim, corev1.EventTypeWarning, "VolumeExceedsDisk", "the disk of node %s has no room for the growth to %s: %s", r.node, size, sentence(err))
		}
		if _, err := r.client.CoreV1().PersistentVolumes().Patch(ctx, pv.Name, types.MergePatchType, capacity("spec"), metav1.PatchOptions{}); err != nil {
			return fmt.Errorf("set the capacity of volume %s: %w", pv.Name, err)
		}
		r.log.Info("volume resized", "volume", pv.Name, "claim", key, "size", size.String())
	}
	// The kubelet would do this too, but only while a pod has the volume mounted for writing.
	if _, err := r.client.CoreV1().PersistentVolumeClaims(claim.Namespace).Patch(ctx, claim.Name, types.MergePatchType, capacity("status"), metav1.PatchOptions{}, "status"); err != nil {
		return fmt.Errorf("set the capacity of the claim: %w", err)
	}
	return nil
}
