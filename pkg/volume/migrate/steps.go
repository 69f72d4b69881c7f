package migrate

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
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/util/retry"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/volume/claims"
)

const (
	pollInterval = 250 * time.Millisecond
	// waitTimeout ends a pass, not the migration.
	waitTimeout = 2 * time.Minute
)

var errNamespaceGone = errors.New("the claim's namespace was deleted")

// fill copies the directory, stops the app for the last changes, and commits by creating the new PersistentVolume.
func (m *Migrator) fill(ctx context.Context, old *corev1.PersistentVolume, p plan, t *turn) error {
	if _, err := m.mayStop(ctx, p); err != nil {
		return err
	}
	volume, err := m.Site.Create(ctx, p.Spec)
	if errors.Is(err, api.ErrNoSpace) {
		return failure{err}
	} else if err != nil {
		return err
	}
	err = m.Site.WithMounted(ctx, p.Spec.ID, func(dir string) error {
		m.Events.Eventf(p.Claim, corev1.EventTypeNormal, "Migrating", "copying %s to a replicated volume of %s", m.LocateVolume(old), prose.Bytes(volume.SizeBytes))
		var notStopped error
		err := m.Copy(ctx, m.LocateVolume(old), dir, func() error {
			if notStopped = m.takeTurn(ctx, p, t); notStopped == nil {
				m.Events.Event(p.Claim, corev1.EventTypeNormal, "Migrating", "stopping the pods to copy the last changes")
				notStopped = m.stopApp(ctx, p)
			}
			return notStopped
		})
		if notStopped != nil {
			return notStopped
		} else if err != nil {
			return failure{remedy.Wrap(fmt.Errorf("copy the directory: %w", err), "correct that and run `atoll volume migrate` again; the claim has its old volume")}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return m.commit(ctx, volume, p)
}

// commit creates the new PersistentVolume, reserved for the claim's name.
func (m *Migrator) commit(ctx context.Context, volume api.Volume, p plan) error {
	pv := claims.VolumeObject(volume, p.Claim, p.Class)
	pv.Spec.ClaimRef.UID = ""
	if p.Policy == corev1.PersistentVolumeReclaimRetain {
		pv.Spec.PersistentVolumeReclaimPolicy, pv.Finalizers = p.Policy, nil
	}
	_, err := m.Client.CoreV1().PersistentVolumes().Create(ctx, pv, metav1.CreateOptions{})
	return err
}

// claimInUse returns the plan's claim, or nil once the migration has begun to stop the app.
func (m *Migrator) claimInUse(ctx context.Context, p plan) (*corev1.PersistentVolumeClaim, error) {
	claim, err := m.editClaim(ctx, p, func(*corev1.PersistentVolumeClaim) {})
	if claim == nil || err != nil || claim.DeletionTimestamp != nil {
		return nil, err
	}
	return claim, nil
}

// mayStop returns no error if the app is stopped already, or may be stopped now.
func (m *Migrator) mayStop(ctx context.Context, p plan) (running bool, err error) {
	claim, err := m.claimInUse(ctx, p)
	if claim == nil {
		return false, err
	}
	return true, m.admit(ctx, claim)
}

// takeTurn asks again whether the app may stop, because the window may have closed during the copy.
func (m *Migrator) takeTurn(ctx context.Context, p plan, t *turn) error {
	running, err := m.mayStop(ctx, p)
	if err == nil && running {
		err = t.Begin(ctx)
	}
	if err == nil {
		t.keep(ctx)
	}
	return err
}

// stopApp returns when no pod uses the claim and none can start with it.
func (m *Migrator) stopApp(ctx context.Context, p plan) error {
	held, err := m.editClaim(ctx, p, func(claim *corev1.PersistentVolumeClaim) {
		if !slices.Contains(claim.Finalizers, holdFinalizer) && claim.DeletionTimestamp == nil {
			claim.Finalizers = append(claim.Finalizers, holdFinalizer)
		}
	})
	if err != nil {
		return err
	}
	if held == nil || !slices.Contains(held.Finalizers, holdFinalizer) {
		return failure{errors.New("the claim was deleted during its migration")}
	}
	err = m.Client.CoreV1().PersistentVolumeClaims(held.Namespace).Delete(ctx, held.Name, *metav1.NewPreconditionDeleteOptions(string(held.UID)))
	if err != nil {
		return fmt.Errorf("delete the claim: %w", err)
	}
	return poll(ctx, "the pods that use the claim to end", func() (bool, error) {
		pods, err := m.podsOf(ctx, held)
		for _, pod := range pods {
			if pod.DeletionTimestamp != nil {
				continue
			}
			err := m.Client.CoreV1().Pods(pod.Namespace).Delete(ctx, pod.Name, *metav1.NewPreconditionDeleteOptions(string(pod.UID)))
			if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) {
				return false, fmt.Errorf("delete pod %s: %w", pod.Name, err)
			}
		}
		return len(pods) == 0, err
	})
}

// podsOf lists the pods that keep a claim from being deleted: those that have a node, even if they have finished.
func (m *Migrator) podsOf(ctx context.Context, claim *corev1.PersistentVolumeClaim) ([]corev1.Pod, error) {
	list, err := m.Client.CoreV1().Pods(claim.Namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, fmt.Errorf("list pods: %w", err)
	}
	return slices.DeleteFunc(list.Items, func(pod corev1.Pod) bool {
		return pod.Spec.NodeName == "" || !slices.Contains(claims.ClaimsOf(&pod), claim.Name)
	}), nil
}

func (m *Migrator) finish(ctx context.Context, old *corev1.PersistentVolume, p plan) error {
	fresh := p.fresh()
	from := claims.ClassOf(p.Claim)
	fresh.Spec.StorageClassName = &p.Class.Name
	metav1.SetMetaDataAnnotation(&fresh.ObjectMeta, MigratedFrom, from)
	claim, err := m.replaceClaim(ctx, p, fresh, p.Spec.ID)
	if err != nil {
		return err
	}
	if claim.Annotations[MigratedFrom] == "" { // another controller has created it
		metav1.SetMetaDataAnnotation(&claim.ObjectMeta, MigratedFrom, from)
		if _, err := m.Client.CoreV1().PersistentVolumeClaims(claim.Namespace).Update(ctx, claim, metav1.UpdateOptions{}); err != nil {
			return err
		}
	}
	_, err = m.editVolume(ctx, old.Name, func(pv *corev1.PersistentVolume) {
		delete(pv.Annotations, claims.MigrationPlan)
		pv.Annotations[MigratedTo] = p.Spec.ID
	})
	if err == nil {
		m.Log.Info("claim migrated", "claim", claim.Namespace+"/"+claim.Name, "volume", p.Spec.ID)
		m.Events.Eventf(claim, corev1.EventTypeNormal, "Migrated", "the claim has a replicated volume; its old directory is kept as PersistentVolume %s", old.Name)
	}
	return err
}

// wakeStatefulSets ends the pause of a StatefulSet that could not create its pod while the claim was being deleted. That
// pause doubles, and would last as long as the copy did. Only a change of the object ends it, so one is made and undone.
// It goes through the status, which needs no right to change pods.
func (m *Migrator) wakeStatefulSets(ctx context.Context, claim *corev1.PersistentVolumeClaim) {
	client := m.Client.AppsV1().StatefulSets(claim.Namespace)
	sets, err := client.List(ctx, metav1.ListOptions{})
	if err != nil {
		return // the pause ends by itself
	}
	for _, set := range sets.Items {
		makes := func(t corev1.PersistentVolumeClaim) bool {
			return strings.HasPrefix(claim.Name, t.Name+"-"+set.Name+"-")
		}
		if !slices.ContainsFunc(set.Spec.VolumeClaimTemplates, makes) {
			continue
		}
		for _, value := range []string{`"done"`, "null"} {
			patch := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:%s}}}`, claims.MigrationPlan, value)
			_, _ = client.Patch(ctx, set.Name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: "atoll-migration"}, "status") // as above
		}
	}
}

// rollBack gives the claim its old volume again.
func (m *Migrator) rollBack(ctx context.Context, old *corev1.PersistentVolume, p plan) error {
	claim, err := m.editClaim(ctx, p, func(claim *corev1.PersistentVolumeClaim) {
		if claim.DeletionTimestamp == nil {
			claim.Finalizers = withoutHold(claim.Finalizers)
		}
	})
	if err != nil {
		return err
	}
	if claim == nil || claim.DeletionTimestamp != nil {
		// The reservation comes before the old claim goes, or another controller's claim would get an empty volume.
		_, err := m.editVolume(ctx, old.Name, func(pv *corev1.PersistentVolume) {
			if ref := pv.Spec.ClaimRef; ref != nil && ref.UID == p.Claim.UID {
				ref.UID, ref.ResourceVersion = "", ""
			}
		})
		if err != nil {
			return err
		}
		if _, err := m.replaceClaim(ctx, p, p.fresh(), old.Name); err != nil {
			return err
		}
	}
	if err := m.Site.Delete(ctx, p.Spec.ID); err != nil {
		return err
	}
	_, err = m.editVolume(ctx, old.Name, func(pv *corev1.PersistentVolume) {
		delete(pv.Annotations, claims.MigrationPlan)
		pv.Spec.PersistentVolumeReclaimPolicy = p.Policy
	})
	return err
}

// replaceClaim returns when a claim of the old name is bound to volume, which is reserved for that name.
func (m *Migrator) replaceClaim(ctx context.Context, p plan, fresh *corev1.PersistentVolumeClaim, volume string) (claim *corev1.PersistentVolumeClaim, err error) {
	err = poll(ctx, "the old claim to go", func() (bool, error) {
		old, err := m.editClaim(ctx, p, func(claim *corev1.PersistentVolumeClaim) { claim.Finalizers = withoutHold(claim.Finalizers) })
		return old == nil, err
	})
	if err != nil {
		return nil, err
	}
	client := m.Client.CoreV1().PersistentVolumeClaims(fresh.Namespace)
	err = poll(ctx, "the new claim to be bound", func() (bool, error) {
		if claim, err = client.Get(ctx, fresh.Name, metav1.GetOptions{}); apierrors.IsNotFound(err) {
			if _, err = client.Create(ctx, fresh, metav1.CreateOptions{}); apierrors.IsAlreadyExists(err) {
				err = nil
			} else if apierrors.IsNotFound(err) || apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause) {
				err = errNamespaceGone
			}
			return false, err
		} else if err != nil {
			return false, err
		}
		if name := claim.Spec.VolumeName; name != "" && name != volume {
			return false, remedy.Wrap(fmt.Errorf("the claim was created again and bound to volume %s, while its data is in %s", name, volume),
				"delete the claim and its pods: the migration then creates it with the right volume")
		}
		return claim.Status.Phase == corev1.ClaimBound, nil
	})
	return claim, err
}

func withoutHold(finalizers []string) []string {
	return slices.DeleteFunc(finalizers, func(f string) bool { return f == holdFinalizer })
}

// editClaim changes the finalizers of the plan's claim. It returns nil if that claim is gone.
func (m *Migrator) editClaim(ctx context.Context, p plan, change func(*corev1.PersistentVolumeClaim)) (claim *corev1.PersistentVolumeClaim, err error) {
	client := m.Client.CoreV1().PersistentVolumeClaims(p.Claim.Namespace)
	err = retry.RetryOnConflict(retry.DefaultRetry, func() error {
		if claim, err = client.Get(ctx, p.Claim.Name, metav1.GetOptions{}); err != nil || claim.UID != p.Claim.UID {
			return err
		}
		before := len(claim.Finalizers)
		if change(claim); len(claim.Finalizers) != before {
			claim, err = client.Update(ctx, claim, metav1.UpdateOptions{})
		}
		return err
	})
	if apierrors.IsNotFound(err) || (err == nil && claim.UID != p.Claim.UID) {
		return nil, nil
	}
	return claim, err
}

func (m *Migrator) editVolume(ctx context.Context, name string, change func(*corev1.PersistentVolume)) (pv *corev1.PersistentVolume, err error) {
	client := m.Client.CoreV1().PersistentVolumes()
	err = retry.RetryOnConflict(retry.DefaultRetry, func() error {
		if pv, err = client.Get(ctx, name, metav1.GetOptions{}); err != nil {
			return err
		}
		change(pv)
		pv, err = client.Update(ctx, pv, metav1.UpdateOptions{})
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("update volume %s: %w", name, err)
	}
	return pv, nil
}

func poll(ctx context.Context, what string, done func() (bool, error)) error {
	for deadline := time.Now().Add(waitTimeout); time.Now().Before(deadline); {
		if ok, err := done(); ok || err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(pollInterval):
		}
	}
	return fmt.Errorf("still waiting for %s", what)
}
