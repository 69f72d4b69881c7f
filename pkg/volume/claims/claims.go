// Package claims connects PersistentVolumeClaims to replicated volumes. It does on the datastore's leader what the CSI
// sidecars do elsewhere: it provisions, grows and reclaims, and explains each refusal in an event.
//
// Every pass starts from the API's objects and the volumes' records, so a new leader continues where the old one ended.
// The provisioner library that pkg/volume/localpath uses remembers half-made volumes in memory only, and would leak them then.
package claims

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	listers "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/record"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/retry"
)

// Volumes is the site's volumes.
type Volumes interface {
	Get(ctx context.Context, id string) (api.Volume, error)
	// Provision creates a provisional volume, owned by node if possible.
	Provision(ctx context.Context, spec api.Spec, node string) (api.Volume, error)
	// Provisional lists the volumes that no PersistentVolume has named yet, and Keep takes one off that list.
	Provisional() []string
	Keep(ctx context.Context, id string) error
	Grow(ctx context.Context, id string, sizeBytes int64) (int64, error)
	Delete(ctx context.Context, id string) error
}

// Objects reads the node's caches of the API.
type Objects struct {
	Claims  listers.PersistentVolumeClaimLister
	Volumes listers.PersistentVolumeLister
	Pods    listers.PodLister
	Nodes   listers.NodeLister
}

// Admission decides whether a claim may get a new or a larger volume, and refuses with api.ErrNoSpace. Nil admits all.
type Admission func(context.Context, *corev1.PersistentVolumeClaim) error

func (a Admission) check(ctx context.Context, claim *corev1.PersistentVolumeClaim) error {
	if a == nil {
		return nil
	}
	return a(ctx, claim)
}

// Reconciler holds what a pass needs. It is used by one goroutine.
type Reconciler struct {
	Objects
	Client  kubernetes.Interface
	Events  record.EventRecorder
	Site    Volumes
	Resolve api.Resolver
	Admit   Admission
	Log     *slog.Logger

	retries map[types.UID]failure
	classes classes
}

// failure is the state of an object whose last reconciliation failed.
type failure struct {
	count   int
	next    time.Time
	version string // a change of the object ends the pause
	message string
	said    time.Time
	since   time.Time
}

const (
	firstPause = time.Second
	lastPause  = 30 * time.Second
	// repeatEvent is below the hour for which the API keeps an event.
	repeatEvent = 30 * time.Minute
	stepTimeout = 20 * time.Second
	// classLifetime keeps a burst of passes from using up the client's request rate, which failover shares.
	classLifetime = time.Second
)

// Reconcile makes one pass over all claims and volumes.
func (r *Reconciler) Reconcile(ctx context.Context) {
	// Listers read a cache and cannot fail.
	claims, _ := r.Claims.List(labels.Everything())
	volumes, _ := r.Volumes.List(labels.Everything())
	pods, _ := r.Pods.List(labels.Everything())
	if time.Since(r.classes.since) > classLifetime {
		r.classes = classes{client: r.Client, since: time.Now()}
	}
	p := pass{Reconciler: r, failed: map[types.UID]failure{}}
	for _, claim := range claims {
		if claim.Spec.VolumeName == "" {
			p.try(ctx, claim, "ProvisioningFailed", func(ctx context.Context) error { return p.provision(ctx, claim) })
		} else if claim.Annotations[MigrateTo] != "" && p.replicated(claim) == nil {
			p.try(ctx, claim, "MigrationFailed", func(context.Context) error { return p.checkMigration(claim) })
		} else if volume, moved := p.moved(ctx, claim); moved {
			p.try(ctx, claim, "VolumeMoveFailed", func(ctx context.Context) error { return p.follow(ctx, claim, volume) })
		} else {
			p.try(ctx, claim, "VolumeResizeFailed", func(ctx context.Context) error { return p.resize(ctx, claim) })
		}
	}
	for _, pv := range volumes {
		p.try(ctx, pv, "VolumeFailedDelete", func(ctx context.Context) error { return p.reclaim(ctx, pv) })
	}
	for _, pod := range pods {
		p.try(ctx, pod, "ReplicatedVolumeNeedsServer", func(ctx context.Context) error { return p.checkNode(ctx, pod) })
	}
	for _, id := range r.Site.Provisional() {
		if err := p.settle(ctx, id, claims); err != nil && ctx.Err() == nil {
			r.Log.Debug("provisional volume not settled", "volume", id, "err", err)
		}
	}
	r.retries = p.failed
}

type pass struct {
	*Reconciler
	failed map[types.UID]failure
}

type object interface {
	metav1.Object
	runtime.Object
}

// try runs step unless the object is pausing after a failure, and turns an error into an event.
func (p *pass) try(ctx context.Context, o object, reason string, step func(context.Context) error) {
	last := p.retries[o.GetUID()]
	if last.version == o.GetResourceVersion() && time.Now().Before(last.next) {
		p.failed[o.GetUID()] = last
		return
	}
	within, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	err := step(within)
	if err == nil || ctx.Err() != nil || outdated(err) {
		return
	}
	if last.count == 0 {
		last.since = time.Now()
	}
	_, opening := errors.AsType[openingError](err)
	usual := opening && time.Since(last.since) < openingTime
	if message := api.Sentence(err); !usual && (message != last.message || time.Since(last.said) > repeatEvent) {
		p.Events.Event(o, corev1.EventTypeWarning, reason, message)
		last.message, last.said = message, time.Now()
	}
	last.next, last.version = time.Now().Add(retry.Delay(firstPause, lastPause, last.count)), o.GetResourceVersion()
	last.count++
	p.failed[o.GetUID()] = last
}

// classes remembers StorageClasses for a moment. Only unbound claims need one, which does not justify an informer.
type classes struct {
	client kubernetes.Interface
	since  time.Time
	known  map[string]*storagev1.StorageClass
}

// ours returns the class of a claim if this driver provisions it, and otherwise nil.
func (c *classes) ours(ctx context.Context, claim *corev1.PersistentVolumeClaim) (*storagev1.StorageClass, error) {
	name := ClassOf(claim)
	if class, ok := c.known[name]; ok || name == "" {
		return class, nil
	}
	class, err := c.client.StorageV1().StorageClasses().Get(ctx, name, metav1.GetOptions{ResourceVersion: "0"})
	if err != nil && !outdated(err) {
		return nil, err
	}
	if err != nil || class.Provisioner != api.DriverName {
		class = nil
	}
	if c.known == nil {
		c.known = map[string]*storagev1.StorageClass{}
	}
	c.known[name] = class
	return class, nil
}

// ClassOf names the StorageClass of a claim.
func ClassOf(claim *corev1.PersistentVolumeClaim) string {
	if name, ok := claim.Annotations[corev1.BetaStorageClassAnnotation]; ok {
		return name
	}
	if claim.Spec.StorageClassName != nil {
		return *claim.Spec.StorageClassName
	}
	return ""
}

// Handle returns the ID of the replicated volume behind a PersistentVolume, or "".
func Handle(pv *corev1.PersistentVolume) string {
	if pv.Spec.CSI == nil || pv.Spec.CSI.Driver != api.DriverName {
		return ""
	}
	return pv.Spec.CSI.VolumeHandle
}

// replicated returns the PersistentVolume that a claim is bound to, if that is a replicated one.
func (o Objects) replicated(claim *corev1.PersistentVolumeClaim) *corev1.PersistentVolume {
	pv, err := o.Volumes.Get(claim.Spec.VolumeName)
	if err != nil || Handle(pv) == "" || pv.Spec.ClaimRef == nil || pv.Spec.ClaimRef.UID != claim.UID {
		return nil
	}
	return pv
}

// Wanted reports whether the site has a replicated PersistentVolume, or a claim that asks for one.
func (o Objects) Wanted(ctx context.Context, client kubernetes.Interface) (bool, error) {
	volumes, _ := o.Volumes.List(labels.Everything())
	for _, pv := range volumes {
		if Handle(pv) != "" || pv.Annotations[MigrationPlan] != "" {
			return true, nil
		}
	}
	claims, _ := o.Claims.List(labels.Everything())
	known := classes{client: client}
	for _, claim := range claims {
		if claim.Annotations[MigrateTo] != "" {
			return true, nil
		}
		if claim.Spec.VolumeName != "" {
			continue
		}
		if class, err := known.ours(ctx, claim); err != nil || class != nil {
			return class != nil, err
		}
	}
	return false, nil
}

// Unbound reports whether any claim waits for a volume.
func (o Objects) Unbound() bool {
	claims, _ := o.Claims.List(labels.Everything())
	return slices.ContainsFunc(claims, func(claim *corev1.PersistentVolumeClaim) bool { return claim.Spec.VolumeName == "" })
}

// Annotations of package migrate that make a site need the driver.
const (
	// MigrateTo on a local-path claim names the class to which it is to move.
	MigrateTo = "atoll.dev/migrate-to"
	// MigrationPlan is on the local PersistentVolume while its claim moves.
	MigrationPlan = "atoll.dev/migration"
)

// Claimed maps the IDs of volumes to their claims. A volume that is being provisioned counts, a released one does not.
func (o Objects) Claimed() map[string]types.NamespacedName {
	out := map[string]types.NamespacedName{}
	claims, _ := o.Claims.List(labels.Everything())
	for _, claim := range claims {
		name := types.NamespacedName{Namespace: claim.Namespace, Name: claim.Name}
		if pv := o.replicated(claim); pv != nil {
			out[Handle(pv)] = name
		} else if claim.Spec.VolumeName == "" {
			out[volumeID(claim)] = name
		}
	}
	return out
}
