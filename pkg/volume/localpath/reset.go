package localpath

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/internal/remedy"
)

// resetAnnotation on a volume holds the claim that is made again once the old one is gone: what is left to do when a reset ends in its middle.
const resetAnnotation = "atoll.dev/reset-claim"

// Lost returns the volumes whose node the site does not know any more, and for which pods still wait.
func Lost(ctx context.Context, client kubernetes.Interface) ([]corev1.PersistentVolume, error) {
	volumes, err := client.CoreV1().PersistentVolumes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, fmt.Errorf("list volumes: %w", err)
	}
	nodes, err := nodeNames(ctx, client)
	if err != nil {
		return nil, err
	}
	var lost []corev1.PersistentVolume
	for _, pv := range volumes.Items {
		if isLost(&pv, nodes) {
			lost = append(lost, pv)
		}
	}
	return lost, nil
}

func nodeNames(ctx context.Context, client kubernetes.Interface) (sets.Set[string], error) {
	nodes, err := client.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, fmt.Errorf("list nodes: %w", err)
	}
	names := sets.New[string]()
	for _, n := range nodes.Items {
		names.Insert(n.Name)
	}
	return names, nil
}

func isLost(pv *corev1.PersistentVolume, nodes sets.Set[string]) bool {
	return isWanted(pv) && !nodes.Has(NodeOf(pv))
}

// isWanted tells whether a claim has one of our volumes, or is to be made again in place of one that had it.
func isWanted(pv *corev1.PersistentVolume) bool {
	return NodeOf(pv) != "" && pv.Spec.ClaimRef != nil && (pv.Status.Phase == corev1.VolumeBound || pv.Annotations[resetAnnotation] != "")
}

// VolumeOfClaim returns the local volume of a claim, NAMESPACE/NAME.
func VolumeOfClaim(ctx context.Context, client kubernetes.Interface, claim string) (pv corev1.PersistentVolume, err error) {
	volumes, err := client.CoreV1().PersistentVolumes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return pv, fmt.Errorf("list volumes: %w", err)
	}
	for _, pv := range volumes.Items {
		if isWanted(&pv) && ClaimOf(&pv) == claim {
			return pv, nil
		}
	}
	return pv, remedy.Wrap(fmt.Errorf("no claim %s has a local volume", claim), "give NAMESPACE/CLAIM as `atoll kubectl get pvc -A` shows them")
}

// Reset lets a claim go on with an empty volume on whatever node its pod is placed: the claim is made again, its pods are started again, the volume
// object goes. The old folder stays where it is; should its node come back, that names it as one that belongs to no volume.
// Calling it again goes on where an earlier call was interrupted.
func Reset(ctx context.Context, client kubernetes.Interface, pv corev1.PersistentVolume) error {
	if err := reset(ctx, client, pv); err != nil {
		return fmt.Errorf("reset volume %s (claim %s): %w", pv.Name, ClaimOf(&pv), err)
	}
	return nil
}

func reset(ctx context.Context, client kubernetes.Interface, pv corev1.PersistentVolume) error {
	ref := pv.Spec.ClaimRef
	claims := client.CoreV1().PersistentVolumeClaims(ref.Namespace)
	fresh, err := freshClaim(ctx, client, pv)
	if err != nil {
		return err
	}
	err = claims.Delete(ctx, ref.Name, metav1.DeleteOptions{Preconditions: &metav1.Preconditions{UID: &ref.UID}})
	if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) { // conflict: it is the new one already
		return fmt.Errorf("delete the claim: %w", err)
	}
	if err := endPods(ctx, client, ref); err != nil {
		return err
	}
	if err := awaitGone(ctx, client, ref); err != nil {
		return err
	}
	if _, err := claims.Create(ctx, fresh, metav1.CreateOptions{}); err != nil && !apierrors.IsAlreadyExists(err) { // a StatefulSet was faster
		return fmt.Errorf("make the claim again: %w", err)
	}
	if err := client.CoreV1().PersistentVolumes().Delete(ctx, pv.Name, metav1.DeleteOptions{}); err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("delete the volume: %w", err)
	}
	return nil
}

// freshClaim is the claim as it was before it had a volume. It is kept in the volume, which from then on nobody deletes the folder of.
func freshClaim(ctx context.Context, client kubernetes.Interface, pv corev1.PersistentVolume) (*corev1.PersistentVolumeClaim, error) {
	fresh := &corev1.PersistentVolumeClaim{}
	if text := pv.Annotations[resetAnnotation]; text != "" {
		return fresh, json.Unmarshal([]byte(text), fresh)
	}
	ref := pv.Spec.ClaimRef
	old, err := client.CoreV1().PersistentVolumeClaims(ref.Namespace).Get(ctx, ref.Name, metav1.GetOptions{})
	if err != nil {
		return nil, fmt.Errorf("read the claim: %w", err)
	}
	if old.UID != ref.UID {
		return nil, errors.New("the claim has another volume by now")
	}
	fresh.ObjectMeta = metav1.ObjectMeta{
		Name: old.Name, Namespace: old.Namespace, Labels: old.Labels, OwnerReferences: old.OwnerReferences, Annotations: maps.Clone(old.Annotations),
	}
	maps.DeleteFunc(fresh.Annotations, func(key, _ string) bool { // who bound it, and to what
		return strings.HasPrefix(key, "pv.kubernetes.io/") || strings.HasPrefix(key, "volume.kubernetes.io/") || strings.HasPrefix(key, "volume.beta.kubernetes.io/storage-provisioner")
	})
	fresh.Spec = old.Spec
	fresh.Spec.VolumeName = ""
	text, err := json.Marshal(fresh)
	if err != nil {
		return nil, err
	}
	patch, err := json.Marshal(map[string]any{
		"metadata": map[string]any{"annotations": map[string]string{resetAnnotation: string(text)}},
		"spec":     map[string]any{"persistentVolumeReclaimPolicy": corev1.PersistentVolumeReclaimRetain},
	})
	if err != nil {
		return nil, err
	}
	if _, err := client.CoreV1().PersistentVolumes().Patch(ctx, pv.Name, types.MergePatchType, patch, metav1.PatchOptions{}); err != nil {
		return nil, fmt.Errorf("keep the volume's folder: %w", err)
	}
	return fresh, nil
}

// endPods deletes the pods that hold a claim; a claim stays as long as they do. Those that wait for a node hold nothing.
func endPods(ctx context.Context, client kubernetes.Interface, ref *corev1.ObjectReference) error {
	pods, err := client.CoreV1().Pods(ref.Namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return fmt.Errorf("list the pods that use the claim: %w", err)
	}
	for _, pod := range pods.Items {
		if pod.Spec.NodeName == "" || !uses(&pod, ref.Name) {
			continue
		}
		if err := client.CoreV1().Pods(pod.Namespace).Delete(ctx, pod.Name, metav1.DeleteOptions{Preconditions: &metav1.Preconditions{UID: &pod.UID}}); err != nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) {
			return fmt.Errorf("end the pod %s: %w", pod.Name, err)
		}
	}
	return nil
}

func uses(pod *corev1.Pod, claim string) bool {
	for _, v := range pod.Spec.Volumes {
		if v.PersistentVolumeClaim != nil && v.PersistentVolumeClaim.ClaimName == claim {
			return true
		}
	}
	return false
}

// awaitGone returns when the old claim does not exist any more.
func awaitGone(ctx context.Context, client kubernetes.Interface, ref *corev1.ObjectReference) error {
	for {
		claim, err := client.CoreV1().PersistentVolumeClaims(ref.Namespace).Get(ctx, ref.Name, metav1.GetOptions{})
		if apierrors.IsNotFound(err) || err == nil && claim.UID != ref.UID {
			return nil
		}
		select {
		case <-ctx.Done():
			return remedy.Wrap(errors.Join(errors.New("a pod still holds the claim"), err), "see `atoll kubectl get pods -n %s`; when the pod has ended, run the same again, which goes on from here", ref.Namespace)
		case <-time.After(500 * time.Millisecond):
		}
	}
}
