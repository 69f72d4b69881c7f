package migrate

import (
	"context"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/internal/contract/operation"
	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/volume/claims"
)

// Names of Kubernetes.
const (
	boundByController   = "pv.kubernetes.io/bound-by-controller"
	protectionFinalizer = "kubernetes.io/pvc-protection"
)

// CheckSwap says why the claim of a replicated volume could not be swapped. Errors: api.ErrInvalid.
func (m *Migrator) CheckSwap(ctx context.Context, volume api.Volume) error {
	old, err := m.volumeObject(ctx, volume.ID)
	if err == nil {
		_, err = m.planSwap(ctx, old, volume)
	}
	return err
}

// Swap moves a claim from one replicated volume to another that has its content already. These are the steps 2 to 4 of
// a migration, with the same plan, and any server can continue them. At the end the old volume has its data and no
// PersistentVolume, so that a later Swap can move the claim back.
//
// Swap takes the turn and leaves it to the caller to end. begin may still refuse before the app is stopped.
// Errors: api.ErrInvalid if the claim has not moved and will not. After any other error, Swap must be called again.
func (m *Migrator) Swap(ctx context.Context, from string, to api.Volume, turns Turns, begin func() error) error {
	old, err := m.volumeObject(ctx, from)
	if err != nil {
		return err
	}
	committed, err := m.volumeObject(ctx, to.ID)
	switch {
	case err != nil, old == nil && committed != nil:
		return err
	case old == nil || old.Annotations[claims.MigrationPlan] == "":
		if committed != nil {
			return failure{fmt.Errorf("a PersistentVolume names volume %s already", to.ID)}
		}
		if old, err = m.beginSwap(ctx, old, to, turns, begin); err != nil {
			return err
		}
	}
	p, err := decodePlan(old)
	if err != nil {
		return err
	}
	t := &turn{Turns: turns}
	defer t.stopRenewing()
	t.keep(ctx)
	if committed == nil {
		if err = m.stopApp(ctx, p); err == nil {
			err = m.commit(ctx, to, p)
		}
	}
	if err == nil {
		_, err = m.replaceClaim(ctx, p, p.fresh(), to.ID)
	}
	if errors.Is(err, api.ErrInvalid) || errors.Is(err, errNamespaceGone) { // somebody has deleted the claim
		return m.dropPlan(ctx, old, err)
	} else if err != nil {
		return err
	}
	m.wakeStatefulSets(ctx, p.Claim)
	return m.forgetVolume(ctx, old)
}

// volumeObject returns nil if there is no such PersistentVolume.
func (m *Migrator) volumeObject(ctx context.Context, name string) (*corev1.PersistentVolume, error) {
	pv, err := m.Client.CoreV1().PersistentVolumes().Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, nil
	} else if err != nil {
		return nil, fmt.Errorf("read volume %s: %w", name, err)
	}
	return pv, nil
}

func (m *Migrator) beginSwap(ctx context.Context, old *corev1.PersistentVolume, to api.Volume, turns Turns, begin func() error) (*corev1.PersistentVolume, error) {
	p, err := m.planSwap(ctx, old, to)
	if err != nil {
		return nil, err
	}
	if reason := turns.Postponed(ctx, false); reason != "" {
		return nil, errors.New(operation.Waiting + reason)
	}
	if err := turns.Begin(ctx); err != nil {
		return nil, fmt.Errorf("%s%w", operation.Waiting, err)
	}
	if err := begin(); err != nil {
		turns.End(ctx)
		return nil, err
	}
	return m.savePlan(ctx, old.Name, p)
}

// planSwap refuses whatever could leave the app stopped, or give it an empty volume. old may be nil.
func (m *Migrator) planSwap(ctx context.Context, old *corev1.PersistentVolume, to api.Volume) (p plan, err error) {
	unbound := failure{errors.New("the claim is not bound to a PersistentVolume that the site has made, or one of them is being deleted")}
	if old == nil || old.Spec.ClaimRef == nil || old.DeletionTimestamp != nil {
		return p, unbound
	}
	ref := old.Spec.ClaimRef
	p.Claim, err = m.Client.CoreV1().PersistentVolumeClaims(ref.Namespace).Get(ctx, ref.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) || (err == nil && (p.Claim.UID != ref.UID || p.Claim.DeletionTimestamp != nil)) {
		return p, unbound
	} else if err != nil {
		return p, err
	}
	p.Policy, p.Spec = old.Spec.PersistentVolumeReclaimPolicy, api.Spec{ID: to.ID}
	// The class itself may have been changed or deleted since.
	p.Class = &storagev1.StorageClass{ObjectMeta: metav1.ObjectMeta{Name: old.Spec.StorageClassName}, MountOptions: old.Spec.MountOptions}
	foreign := slices.IndexFunc(p.Claim.Finalizers, func(f string) bool { return f != protectionFinalizer && f != holdFinalizer })
	switch {
	case p.Claim.Annotations[boundByController] == "":
		return p, failure{errors.New("the claim names its volume in volumeName")}
	case foreign >= 0:
		return p, failure{remedy.Wrap(fmt.Errorf("the finalizer %s holds the claim", p.Claim.Finalizers[foreign]), "wait until its owner has removed it")}
	case claims.VolumeObject(to, p.Claim, p.Class).Spec.Capacity.Storage().Cmp(*p.Claim.Spec.Resources.Requests.Storage()) < 0:
		return p, failure{remedy.Wrap(errors.New("the claim asks for more than its volume has"), "let the resize finish, or ask for less")}
	}
	if err := m.checkQuotas(ctx, p); err != nil {
		return p, err
	}
	return p, m.checkPods(ctx, p.Claim)
}

// dropPlan returns cause as a failure. The policy stays Retain: the claim may be gone because a new leader has just
// replaced it, and a person decides better on the data.
func (m *Migrator) dropPlan(ctx context.Context, old *corev1.PersistentVolume, cause error) error {
	_, err := m.editVolume(ctx, old.Name, func(pv *corev1.PersistentVolume) { delete(pv.Annotations, claims.MigrationPlan) })
	if err != nil {
		return err
	}
	return failure{cause}
}

// forgetVolume deletes the old PersistentVolume, and with it the plan. Its policy is Retain, so the data stays.
func (m *Migrator) forgetVolume(ctx context.Context, old *corev1.PersistentVolume) error {
	err := m.Client.CoreV1().PersistentVolumes().Delete(ctx, old.Name, *metav1.NewPreconditionDeleteOptions(string(old.UID)))
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("delete the PersistentVolume %s: %w", old.Name, err)
	}
	return poll(ctx, "the old PersistentVolume to go", func() (bool, error) {
		pv, err := m.volumeObject(ctx, old.Name)
		return pv == nil, err
	})
}
