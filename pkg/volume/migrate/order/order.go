// Package order carries out a site's VolumeMigration, which moves the claims that are local only by default.
//
// The leader asks package migrate for one claim at a time, and goes on when that claim's app is ready again. The
// object's conditions are the health of its app, so a fleet's rollout gives the waves, and halts at a failure. An
// order that is Ready moves nothing more. Deleting it withdraws a move whose app has not been stopped yet.
//
// The only state is in the API: the status names the claim, and its local volume has the outcome.
package order

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/atollhq/atoll/pkg/volume/claims"
	"github.com/atollhq/atoll/pkg/volume/migrate"
)

const name = "atoll"

func resource() schema.GroupVersionResource {
	return schema.GroupVersionResource{Group: "atoll.dev", Version: "v1", Resource: "volumemigrations"}
}

// volumeMigration has its schema in manifests/volume-migration.yaml.
type volumeMigration struct {
	metav1.ObjectMeta `json:"metadata"`
	Status            status `json:"status"`
}

type status struct {
	ObservedGeneration int64              `json:"observedGeneration,omitempty"`
	Conditions         []metav1.Condition `json:"conditions,omitempty"`
	Moving             *moving            `json:"moving,omitempty"`
}

type moving struct {
	Namespace  string `json:"namespace"`
	Claim      string `json:"claim"`
	Volume     string `json:"volume"`
	Generation int64  `json:"generation"`
	WasReady   bool   `json:"wasReady,omitempty"`
}

func (m moving) String() string { return "claim " + m.Namespace + "/" + m.Claim }

// state is the reason of the order's conditions.
type state string

const (
	migrated  state = "Migrated"
	migrating state = "Migrating"
	postponed state = "Postponed" // the fleet agent reads it, and does not count the time against the app's deadline
	failed    state = "Failed"
)

func (o *volumeMigration) done() bool {
	return o.Status.ObservedGeneration == o.Generation && meta.IsStatusConditionTrue(o.Status.Conditions, "Ready")
}

// set gives the order the conditions that kstatus reads.
func (o *volumeMigration) set(s state, text string) {
	o.Status.ObservedGeneration = o.Generation
	is := map[state]string{migrated: "Ready", migrating: "Reconciling", postponed: "Reconciling", failed: "Stalled"}[s]
	for _, kind := range []string{"Ready", "Reconciling", "Stalled"} {
		condition := metav1.Condition{Type: kind, Status: metav1.ConditionFalse, Reason: string(s), Message: text, ObservedGeneration: o.Generation}
		if kind == is {
			condition.Status = metav1.ConditionTrue
		}
		meta.SetStatusCondition(&o.Status.Conditions, condition)
	}
}

// startTimeout is how long an app may take to be ready on its new volume.
const startTimeout = 5 * time.Minute

// progress is what the API says of a moving claim. The volume and the claim are nil if they do not exist.
type progress struct {
	moving
	volume *corev1.PersistentVolume
	claim  *corev1.PersistentVolumeClaim
	pods   []corev1.Pod // that use the claim and have not ended
}

// assess says how far the move has come.
func (p progress) assess(now time.Time) (s state, text string) {
	switch {
	case p.volume == nil:
		return migrated, ""
	case p.volume.Annotations[claims.MigrationPlan] != "":
		return migrating, p.String() + " is being copied"
	case p.volume.Annotations[migrate.Failed] != "":
		return failed, p.String() + " keeps its local volume: " + p.volume.Annotations[migrate.Failed]
	case p.claim == nil || p.claim.DeletionTimestamp != nil:
		return migrated, ""
	case p.claim.Spec.VolumeName == p.Volume:
		return migrating, p.String() + " waits for its server " + claims.LocalNode(p.volume)
	case !p.WasReady || slices.ContainsFunc(p.pods, isReady):
		return migrated, ""
	case now.Sub(p.claim.CreationTimestamp.Time) < startTimeout:
		return migrating, p.String() + " has moved, and its pods are starting"
	case len(p.pods) == 0: // its Job has ended, or its workload is gone
		return migrated, ""
	}
	return failed, p.String() + " has moved, and pod " + p.pods[0].Name + " is not ready again; the original is PersistentVolume " + p.Volume
}

// untouched reports whether the app still runs on its local volume.
func (p progress) untouched() bool {
	return p.claim != nil && p.claim.DeletionTimestamp == nil && p.claim.Spec.VolumeName == p.Volume
}

func isReady(pod corev1.Pod) bool {
	return slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue
	})
}
