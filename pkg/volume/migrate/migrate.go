// Package migrate moves a local-path claim to a replicated volume, under the same claim name.
//
// The server that holds the directory does the work when the claim has the annotation atoll.dev/migrate-to. It
// changes no workload's spec, so it does not conflict with what applies workloads from Git:
//
//  1. It saves a plan on the old PersistentVolume, and copies the directory to the new volume while the app runs.
//  2. It takes the site's turn. It deletes the claim, which a finalizer of its own keeps, and then the pods. No pod
//     starts with a deleted claim.
//  3. It copies what has changed, and creates the new PersistentVolume, reserved for the claim's name. That is the commit.
//  4. It releases the finalizer and creates the claim again. Should a StatefulSet or the fleet agent be faster, the
//     reservation binds their claim to the same volume, so no pod ever sees an empty one.
//
// Each pass derives the step from those objects, so a crash repeats one step at most. If the copy fails, step 4 binds the
// claim to the old volume again. Removing the annotation before step 2 withdraws the request. The old directory is
// never changed.
//
// Swap takes the same steps between two replicated volumes, for a restore.
package migrate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/record"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/versioned"
	"github.com/atollhq/atoll/pkg/volume/claims"
	"github.com/atollhq/atoll/pkg/volume/migrate/copytree"
)

const (
	// MigratedFrom on the new claim names its former class. The fleet agent then ignores the class that Git names.
	MigratedFrom = "atoll.dev/migrated-from"
	// MigratedTo on the old PersistentVolume names the new one.
	MigratedTo = "atoll.dev/migrated-to"
	// Failed on the old PersistentVolume says why the claim has not moved. No attempt is made while it is there, so a
	// request that stays in Git cannot stop the app again and again.
	Failed = "atoll.dev/migration-failed"
	// Ordered on a claim says that the site's VolumeMigration has made the request, which then waits for the site's window.
	Ordered = "atoll.dev/migration-ordered"

	holdFinalizer = "atoll.dev/migration"

	format versioned.Format = 1
)

// plan is what the steps need once the claim is gone.
type plan struct {
	Claim  *corev1.PersistentVolumeClaim        `json:"claim"`
	Class  *storagev1.StorageClass              `json:"class"`
	Spec   api.Spec                             `json:"spec"`
	Policy corev1.PersistentVolumeReclaimPolicy `json:"policy"` // that the old volume had
}

// Volumes is the site's volumes.
type Volumes interface {
	Create(ctx context.Context, spec api.Spec) (api.Volume, error)
	Delete(ctx context.Context, id string) error
	// WithMounted mounts a volume on this node for the time of use.
	WithMounted(ctx context.Context, id string, use func(dir string) error) error
}

// Migrator moves the claims whose directories are on one node.
type Migrator struct {
	claims.Objects
	Node   string
	Client kubernetes.Interface
	Events record.EventRecorder
	Site   Volumes
	// Copy is copytree.Copy in a child process: a write to a volume can block until atoll changes its record.
	Copy  func(ctx context.Context, from, to string, stop func() error) error
	Turns Turns
	// LocateVolume returns the directory of a local volume, which may have moved from the path in its spec.
	LocateVolume func(*corev1.PersistentVolume) string
	Log          *slog.Logger

	delays map[string]string // the last error of each volume, which is not reported twice
}

// Reconcile carries out the migrations that are requested or unfinished, one after the other.
func (m *Migrator) Reconcile(ctx context.Context) {
	volumes, _ := m.Volumes.List(labels.Everything()) // a cache
	for _, pv := range volumes {
		if claims.LocalNode(pv) != m.Node || (pv.Annotations[claims.MigrationPlan] == "" && !m.requested(pv)) {
			continue
		}
		err := m.migrate(ctx, pv.Name)
		if errors.Is(err, errNamespaceGone) { // both volumes stay, for a person to delete
			_, err = m.editVolume(ctx, pv.Name, func(pv *corev1.PersistentVolume) {
				delete(pv.Annotations, claims.MigrationPlan)
				pv.Annotations[Failed] = errNamespaceGone.Error()
			})
		}
		if err == nil {
			delete(m.delays, pv.Name)
		}
		if err == nil || ctx.Err() != nil || m.delays[pv.Name] == err.Error() {
			continue
		}
		if m.delays == nil {
			m.delays = map[string]string{}
		}
		m.delays[pv.Name] = err.Error()
		m.Log.Warn("migration delayed, trying again", "volume", pv.Name, "err", err)
		if pv.Spec.ClaimRef != nil {
			m.Events.Event(pv.Spec.ClaimRef, corev1.EventTypeWarning, "MigrationDelayed", api.Sentence(err))
		}
	}
}

func (m *Migrator) requested(pv *corev1.PersistentVolume) bool {
	ref := pv.Spec.ClaimRef
	if ref == nil || pv.Annotations[Failed] != "" {
		return false
	}
	claim, err := m.Claims.PersistentVolumeClaims(ref.Namespace).Get(ref.Name)
	return err == nil && claim.UID == ref.UID && claim.DeletionTimestamp == nil && claim.Annotations[claims.MigrateTo] != ""
}

func (m *Migrator) migrate(ctx context.Context, name string) error {
	old, err := m.Client.CoreV1().PersistentVolumes().Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return err
	}
	if old.Annotations[claims.MigrationPlan] == "" {
		if !m.requested(old) {
			return nil
		}
		if old, err = m.begin(ctx, old); err != nil || old.Annotations[Failed] != "" {
			return err
		}
	}
	p, err := decodePlan(old)
	if err != nil {
		return err
	}
	t := &turn{Turns: m.Turns}
	defer t.stopRenewing()
	if claim, err := m.claimInUse(ctx, p); err != nil {
		return err
	} else if claim == nil {
		t.keep(ctx)
	}
	if err := m.carryOut(ctx, old, p, t); err != nil {
		return err
	}
	m.wakeStatefulSets(ctx, p.Claim)
	t.release(ctx)
	return nil
}

// carryOut returns nil when the claim is bound to one of its two volumes, and the plan is gone.
func (m *Migrator) carryOut(ctx context.Context, old *corev1.PersistentVolume, p plan, t *turn) error {
	_, err := m.Client.CoreV1().PersistentVolumes().Get(ctx, p.Spec.ID, metav1.GetOptions{})
	if apierrors.IsNotFound(err) && old.Annotations[Failed] == "" {
		err = m.fill(ctx, old, p, t)
		if cause, ok := errors.AsType[failure](err); ok && ctx.Err() == nil {
			old, err = m.fail(ctx, old.Name, cause)
		}
	}
	switch {
	case old != nil && old.Annotations[Failed] != "", errors.Is(err, errWithdrawn):
		return m.rollBack(ctx, old, p)
	case err != nil:
		return err
	}
	return m.finish(ctx, old, p)
}

// failure is an error that another attempt would meet again.
type failure struct{ error }

func (f failure) Unwrap() error      { return f.error }
func (failure) Is(target error) bool { return target == api.ErrInvalid }

func (m *Migrator) fail(ctx context.Context, name string, cause error) (*corev1.PersistentVolume, error) {
	old, err := m.editVolume(ctx, name, func(pv *corev1.PersistentVolume) { pv.Annotations[Failed] = api.Sentence(cause) })
	if err == nil && old.Spec.ClaimRef != nil {
		m.Log.Warn("migration failed", "volume", name, "err", cause)
		m.Events.Event(old.Spec.ClaimRef, corev1.EventTypeWarning, "MigrationFailed", api.Sentence(cause))
	}
	return old, err
}

func decodePlan(old *corev1.PersistentVolume) (p plan, err error) {
	text := []byte(old.Annotations[claims.MigrationPlan])
	if err := format.Check("the migration of volume "+old.Name, text); err != nil {
		return p, err
	}
	if err := json.Unmarshal(text, &p); err != nil || p.Claim == nil || p.Class == nil {
		return p, errors.Join(fmt.Errorf("the annotation %s of volume %s is damaged", claims.MigrationPlan, old.Name), err)
	}
	return p, nil
}

// begin checks the request and saves the plan.
func (m *Migrator) begin(ctx context.Context, old *corev1.PersistentVolume) (*corev1.PersistentVolume, error) {
	p, err := m.plan(ctx, old)
	if cause, ok := errors.AsType[failure](err); ok {
		return m.fail(ctx, old.Name, cause)
	} else if err != nil {
		return nil, err
	}
	return m.savePlan(ctx, old.Name, p)
}

// savePlan also keeps the reclaim policy from deleting the old volume's data.
func (m *Migrator) savePlan(ctx context.Context, old string, p plan) (*corev1.PersistentVolume, error) {
	text, err := format.Marshal(p)
	if err != nil {
		return nil, err
	}
	return m.editVolume(ctx, old, func(pv *corev1.PersistentVolume) {
		metav1.SetMetaDataAnnotation(&pv.ObjectMeta, claims.MigrationPlan, string(text))
		pv.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimRetain
	})
}

func (m *Migrator) plan(ctx context.Context, old *corev1.PersistentVolume) (p plan, err error) {
	ref := old.Spec.ClaimRef
	p.Policy = old.Spec.PersistentVolumeReclaimPolicy
	if p.Claim, err = m.Client.CoreV1().PersistentVolumeClaims(ref.Namespace).Get(ctx, ref.Name, metav1.GetOptions{}); err != nil {
		return p, err
	}
	if err := m.admit(ctx, p.Claim); err != nil {
		return p, err
	}
	name := p.Claim.Annotations[claims.MigrateTo]
	if p.Class, err = m.Client.StorageV1().StorageClasses().Get(ctx, name, metav1.GetOptions{}); err != nil && !apierrors.IsNotFound(err) {
		return p, err
	}
	if err != nil || p.Class.Provisioner != api.DriverName {
		return p, failure{remedy.Wrap(fmt.Errorf("%q is not a class of replicated volumes", name), "name the class %s", api.ClassName)}
	}
	p.Class.ObjectMeta = metav1.ObjectMeta{Name: name}
	if p.Spec, err = claims.SpecOf(p.Claim, p.Class); err != nil {
		return p, failure{err}
	}
	if err := m.checkQuotas(ctx, p); err != nil {
		return p, err
	}
	if err := m.checkPods(ctx, p.Claim); err != nil {
		return p, err
	}
	bytes, entries, err := copytree.Measure(m.LocateVolume(old))
	if err == nil {
		p.Spec, err = sized(p.Spec, bytes, entries)
	}
	if err != nil {
		return p, failure{fmt.Errorf("measure the directory: %w", err)}
	}
	// The time keeps a second attempt apart from a first one whose volume is still being deleted.
	p.Spec.ID = fmt.Sprintf("migrated-%s-%d", p.Claim.UID, time.Now().Unix())
	return p, nil
}

// checkPods refuses a claim whose pods would not come back.
func (m *Migrator) checkPods(ctx context.Context, claim *corev1.PersistentVolumeClaim) error {
	pods, err := m.podsOf(ctx, claim)
	for _, pod := range pods {
		if metav1.GetControllerOf(&pod) == nil || slices.ContainsFunc(claim.OwnerReferences, func(o metav1.OwnerReference) bool { return o.UID == pod.UID }) {
			return failure{remedy.Wrap(fmt.Errorf("pod %s uses the claim, and nothing would start it again with that claim", pod.Name), "delete the pod first")}
		}
	}
	return err
}

// sized leaves at least a third of the new volume for ext4 and for growth. local-path enforces no size, so a directory can
// be far larger than its claim. An automatic volume grows when it is half full, so it asks for twice that.
func sized(spec api.Spec, usedBytes, entries int64) (api.Spec, error) {
	const bytesPerInode = 16 << 10 // as package ext4 formats
	least, err := api.RoundSize(max(usedBytes, entries*bytesPerInode)*3/2 + api.MinSizeBytes)
	if spec.SizeBytes = max(spec.SizeBytes, least); spec.Automatic {
		spec.SizeBytes, spec.LeastBytes = max(spec.SizeBytes, min(2*least, api.MaxSizeBytes)), least
	}
	return spec, err
}

// fresh returns the claim as it was before it was bound.
func (p plan) fresh() *corev1.PersistentVolumeClaim {
	old := p.Claim.DeepCopy()
	maps.DeleteFunc(old.Annotations, func(key, _ string) bool {
		return key == claims.MigrateTo || key == Ordered || strings.HasPrefix(key, "pv.kubernetes.io/") || strings.HasPrefix(key, "volume.kubernetes.io/") ||
			strings.HasPrefix(key, "volume.beta.kubernetes.io/")
	})
	class := claims.ClassOf(p.Claim)
	// The volume name stays empty, as the claim's manifest has it: the volume's reservation binds the two.
	old.Spec.VolumeName, old.Spec.StorageClassName = "", &class
	if !namesClass(p.Claim) { // or a failed migration would turn the default into a choice
		old.Spec.StorageClassName = nil
	}
	return &corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: old.Namespace, Name: old.Name, Labels: old.Labels, Annotations: old.Annotations,
			OwnerReferences: old.OwnerReferences, ManagedFields: old.ManagedFields,
		},
		Spec: old.Spec,
	}
}
