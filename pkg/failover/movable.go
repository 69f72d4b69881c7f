package failover

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	corelisters "k8s.io/client-go/listers/core/v1"

	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
)

// Movable returns a function that lists the pods of a node whose identity or data the site may give to another node:
// those with a replicated claim, and those of StatefulSets whose volumes do not tie them to the node. The listers may be
// cut off from the API; what they knew last counts.
func Movable(pods corelisters.PodLister, claims corelisters.PersistentVolumeClaimLister, volumes corelisters.PersistentVolumeLister) func(node string) ([]types.UID, error) {
	return func(node string) ([]types.UID, error) {
		uids, _, err := listers{pods, claims, volumes}.movable(node)
		return uids, err
	}
}

// Guarded returns a function that reports whether every movable pod of a node has replicated claims and no others. The
// volumes' epochs refuse the writes of such a pod even if it is frozen late.
func Guarded(pods corelisters.PodLister, claims corelisters.PersistentVolumeClaimLister, volumes corelisters.PersistentVolumeLister) func(node string) bool {
	return func(node string) bool {
		_, guarded, err := listers{pods, claims, volumes}.movable(node)
		return err == nil && guarded
	}
}

type listers struct {
	pods    corelisters.PodLister
	claims  corelisters.PersistentVolumeClaimLister
	volumes corelisters.PersistentVolumeLister
}

func (l listers) movable(node string) (uids []types.UID, guarded bool, err error) {
	all, err := l.pods.List(labels.Everything())
	guarded = true
	for _, p := range all {
		finished := p.Status.Phase == corev1.PodSucceeded || p.Status.Phase == corev1.PodFailed
		if p.Spec.NodeName != node || finished || p.Annotations[KeepAnnotation] == "keep" {
			continue
		}
		if s := l.storageOf(p); s.replicated || (ofStatefulSet(p) && !s.local) {
			uids = append(uids, p.UID)
			guarded = guarded && s == storage{replicated: true}
		}
	}
	slices.Sort(uids)
	return uids, guarded, err
}

func ofStatefulSet(p *corev1.Pod) bool {
	owner := metav1.GetControllerOf(p)
	return owner != nil && owner.Kind == "StatefulSet"
}

// storage says which kinds of claims a pod has. A local volume exists on one node only.
type storage struct{ replicated, local, other bool }

func (l listers) storageOf(p *corev1.Pod) (s storage) {
	for _, v := range p.Spec.Volumes {
		if v.PersistentVolumeClaim == nil {
			continue
		}
		var spec corev1.PersistentVolumeSpec
		if claim, err := l.claims.PersistentVolumeClaims(p.Namespace).Get(v.PersistentVolumeClaim.ClaimName); err == nil {
			if volume, err := l.volumes.Get(claim.Spec.VolumeName); err == nil {
				spec = volume.Spec
			}
		}
		switch {
		case spec.NodeAffinity != nil && spec.NodeAffinity.Required != nil && oneNode(spec.NodeAffinity.Required):
			s.local = true
		case spec.CSI != nil && spec.CSI.Driver == volumeapi.DriverName:
			s.replicated = true
		default:
			s.other = true
		}
	}
	return s
}

// oneNode tells whether a selector names a single host, as those of local volumes do. A zone has several.
func oneNode(s *corev1.NodeSelector) bool {
	for _, term := range s.NodeSelectorTerms {
		names := slices.ContainsFunc(append(slices.Clone(term.MatchExpressions), term.MatchFields...), func(r corev1.NodeSelectorRequirement) bool {
			return r.Operator == corev1.NodeSelectorOpIn && len(r.Values) == 1 && (r.Key == corev1.LabelHostname || r.Key == "metadata.name")
		})
		if !names {
			return false
		}
	}
	return len(s.NodeSelectorTerms) == 1
}
