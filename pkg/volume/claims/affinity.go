package claims

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/internal/contract/volume/api"
)

// affinityOf selects the nodes that can mount a volume. pkg/failover leaves the pods of a single host alone.
func affinityOf(volume api.Volume) *corev1.VolumeNodeAffinity {
	required := []corev1.NodeSelectorRequirement{{Key: api.ServerLabel, Operator: corev1.NodeSelectorOpIn, Values: []string{"true"}}}
	if volume.TiedTo != "" {
		required = append(required, corev1.NodeSelectorRequirement{Key: corev1.LabelHostname, Operator: corev1.NodeSelectorOpIn, Values: []string{volume.TiedTo}})
	}
	return &corev1.VolumeNodeAffinity{Required: &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchExpressions: required}}}}
}

// hostOf returns the server to which affinityOf has tied a PersistentVolume, or "".
func hostOf(pv *corev1.PersistentVolume) string {
	if a := pv.Spec.NodeAffinity; a != nil && a.Required != nil && len(a.Required.NodeSelectorTerms) == 1 {
		for _, r := range a.Required.NodeSelectorTerms[0].MatchExpressions {
			if r.Key == corev1.LabelHostname && len(r.Values) == 1 {
				return r.Values[0]
			}
		}
	}
	return ""
}

// moved reports whether a claim's volume is not tied to the server that its PersistentVolume names, as after a restore
// that followed the loss of that server or after the site has grown, or whether follow was interrupted.
func (p *pass) moved(ctx context.Context, claim *corev1.PersistentVolumeClaim) (api.Volume, bool) {
	id, host := claim.Spec.VolumeName, ""
	if pv := p.replicated(claim); pv != nil && hostOf(pv) != "" {
		id, host = Handle(pv), hostOf(pv)
	} else if pv != nil || claim.Status.Phase != corev1.ClaimLost || id != volumeID(claim) { // any claim can name another's volume
		return api.Volume{}, false
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	volume, err := p.Site.Get(ctx, id)
	return volume, err == nil && (volume.TiedTo != host || (host == "" && automatic(claim)))
}

// follow replaces a claim's PersistentVolume, because node affinity is immutable. The claim is Lost for a moment, and
// Kubernetes then binds it again.
func (p *pass) follow(ctx context.Context, claim *corev1.PersistentVolumeClaim, volume api.Volume) error {
	volumes := p.Client.CoreV1().PersistentVolumes()
	var next *corev1.PersistentVolume
	if old := p.replicated(claim); old != nil {
		next = &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: old.Name, Labels: old.Labels, Annotations: old.Annotations}, Spec: old.Spec}
		if next.Spec.NodeAffinity = affinityOf(volume); slices.Contains(old.Finalizers, deleteFinalizer) {
			next.Finalizers = []string{deleteFinalizer}
		}
		if err := p.forget(ctx, old); err != nil {
			return fmt.Errorf("delete the PersistentVolume for %s: %w", hostOf(old), err)
		}
	} else if class, err := p.classes.ours(ctx, claim); err != nil {
		return err
	} else if class == nil {
		return fmt.Errorf("the claim's PersistentVolume and its class %s are missing; create the class again", ClassOf(claim))
	} else {
		next = VolumeObject(volume, claim, class)
	}
	if _, err := volumes.Create(ctx, next, metav1.CreateOptions{}); err != nil {
		return fmt.Errorf("create the PersistentVolume again: %w", err)
	}
	p.Events.Eventf(claim, corev1.EventTypeNormal, "VolumeMoved", "the volume is now tied to %s", cmp.Or(volume.TiedTo, "no server"))
	return nil
}

// forget deletes a PersistentVolume and keeps its volume. The finalizers go second, or Kubernetes would add its own again.
func (p *pass) forget(ctx context.Context, pv *corev1.PersistentVolume) error {
	volumes := p.Client.CoreV1().PersistentVolumes()
	if err := volumes.Delete(ctx, pv.Name, *metav1.NewPreconditionDeleteOptions(string(pv.UID))); err != nil {
		return err
	}
	now, err := volumes.Get(ctx, pv.Name, metav1.GetOptions{})
	if err == nil && now.UID == pv.UID {
		now.Finalizers = nil
		_, err = volumes.Update(ctx, now, metav1.UpdateOptions{})
	}
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}
