package claims

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/contract/volume/api/claimstatus"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

// Names that Kubernetes and its CSI sidecars have agreed on.
const (
	selectedNode       = "volume.kubernetes.io/selected-node"
	storageProvisioner = "volume.kubernetes.io/storage-provisioner"
	provisionedBy      = "pv.kubernetes.io/provisioned-by"
	// deleteFinalizer makes the reclaim policy hold even if the PersistentVolume is deleted before its claim.
	deleteFinalizer = "external-provisioner.volume.kubernetes.io/finalizer"
)

func volumeID(claim *corev1.PersistentVolumeClaim) string { return "pvc-" + string(claim.UID) }

// outdated reports whether the API refused a request because the cache was behind. The next pass sees the change.
func outdated(err error) bool {
	return apierrors.IsNotFound(err) || apierrors.IsConflict(err) || apierrors.IsAlreadyExists(err)
}

// openingError says why a new volume cannot be filled yet. Every such volume has a reason for a moment, while its
// copies connect, so only one that lasts for openingTime is worth a warning.
type openingError struct{ error }

func (e openingError) Unwrap() error { return e.error }

const openingTime = 10 * time.Second

func (p *pass) provision(ctx context.Context, claim *corev1.PersistentVolumeClaim) error {
	id := volumeID(claim)
	if _, err := p.Volumes.Get(id); err == nil || claim.DeletionTimestamp != nil || claimstatus.LeftToNode(claim) {
		return nil
	}
	class, err := p.classes.ours(ctx, claim)
	if err != nil || class == nil {
		return err
	}
	// Refusals come before the first pod, which Kubernetes would otherwise wait for.
	spec, err := SpecOf(claim, class)
	// Kubernetes sets the annotation when no existing volume fits and the class has stopped waiting for a pod.
	if err != nil || claim.Annotations[storageProvisioner] != api.DriverName {
		return err
	}
	volume, err := p.Site.Get(ctx, id)
	if errors.Is(err, api.ErrNotFound) {
		spec.ID = id
		if spec.Source, spec.LeastBytes, err = p.source(ctx, claim, spec); err != nil {
			return err
		}
		if spec.Automatic && spec.Source == nil {
			if reason, err := p.whyLocal(ctx, claim); err != nil {
				return err
			} else if reason != "" {
				return p.leaveToNode(ctx, claim, reason)
			}
		}
		// A team that is over its quota must still be able to restore a backup.
		if spec.Source == nil || spec.Source.Volume != "" {
			if err := p.Admit.check(ctx, claim); err != nil {
				return err
			}
		}
		volume, err = p.Site.Provision(ctx, spec, claim.Annotations[selectedNode])
	}
	if errors.Is(err, api.ErrNoDriver) {
		return p.leaveToNode(ctx, claim, err.Error())
	} else if err != nil {
		return err
	}
	if volume.State == api.Filling {
		if volume.Problem != nil {
			return openingError{remedy.Wrap(errors.New(volume.Problem.Cause), "%s", volume.Problem.Remedy)}
		}
		return nil
	}
	if _, err := p.Client.CoreV1().PersistentVolumes().Create(ctx, VolumeObject(volume, claim, class), metav1.CreateOptions{}); err != nil {
		return fmt.Errorf("create the PersistentVolume: %w", err)
	}
	p.Events.Eventf(claim, corev1.EventTypeNormal, "ProvisioningSucceeded", "created the replicated volume %s", id)
	return nil
}

// SpecOf describes the volume that a claim asks for, without ID and source, or says why there can be none.
func SpecOf(claim *corev1.PersistentVolumeClaim, class *storagev1.StorageClass) (spec api.Spec, err error) {
	for _, mode := range claim.Spec.AccessModes {
		if mode != corev1.ReadWriteOnce && mode != corev1.ReadWriteOncePod {
			return spec, remedy.Wrap(fmt.Errorf("a replicated volume is mounted on one node at a time and cannot be %s", mode),
				"ask for ReadWriteOnce or ReadWriteOncePod")
		}
	}
	if mode := claim.Spec.VolumeMode; mode != nil && *mode != corev1.PersistentVolumeFilesystem {
		return spec, remedy.Wrap(fmt.Errorf("a replicated volume is a file system and cannot have volumeMode %s", *mode), "ask for volumeMode Filesystem")
	}
	if claim.Spec.Selector != nil {
		return spec, remedy.Wrap(errors.New("a claim with a selector wants a volume that exists already"), "remove the selector")
	}
	if name := claim.Spec.VolumeAttributesClassName; name != nil && *name != "" {
		return spec, remedy.Wrap(errors.New("a replicated volume has no attributes that a VolumeAttributesClass could set"), "remove volumeAttributesClassName")
	}
	parameters, err := api.ParseParameters(class.Parameters)
	if err == nil {
		err = parameters.CheckBindingMode(string(ptr.Deref(class.VolumeBindingMode, "")))
	}
	if err != nil {
		return spec, err
	}
	spec.AllowOneCopy, spec.Tied, spec.Automatic = parameters.AllowOneCopy, parameters.Tied, class.Name == api.AutomaticClass
	spec.SizeBytes, err = api.RoundSize(requestOf(claim))
	return spec, err
}

func requestOf(claim *corev1.PersistentVolumeClaim) int64 {
	request := claim.Spec.Resources.Requests.Storage()
	if request.CmpInt64(1<<62) > 0 { // Value would overflow
		return 1 << 62
	}
	return request.Value()
}

// source finds the claim's first content, and the least size that holds it; nil for an empty volume.
func (p *pass) source(ctx context.Context, claim *corev1.PersistentVolumeClaim, spec api.Spec) (*api.Source, int64, error) {
	from, err := dataSource(claim)
	if err != nil {
		return nil, 0, err
	}
	if from != nil && from.APIGroup == "" && from.Kind == "PersistentVolumeClaim" {
		source, err := p.clone(claim.Namespace, from.Name)
		return source, 0, err
	}
	source, least, err := p.Resolve(ctx, api.Claim{
		Namespace: claim.Namespace, Name: claim.Name, Labels: claim.Labels, Annotations: claim.Annotations, SizeBytes: spec.SizeBytes, DataSource: from,
	})
	switch {
	case err != nil: // not wrapped: a source that the API does not find is no outdated cache, and needs its event
		return nil, 0, errors.New(api.Sentence(err))
	case source == nil && from != nil:
		return nil, 0, remedy.Wrap(fmt.Errorf("a replicated volume cannot be filled from a %s", from.Kind),
			"name a VolumeSnapshot or a replicated PersistentVolumeClaim as the data source")
	case least > spec.SizeBytes && !spec.Automatic:
		return nil, 0, remedy.Wrap(fmt.Errorf("the claim asks for %s, and its source has %s", prose.Bytes(spec.SizeBytes), prose.Bytes(least)),
			"create the claim again with a request of at least %d bytes", least)
	}
	return source, least, nil
}

func dataSource(claim *corev1.PersistentVolumeClaim) (*api.Reference, error) {
	var group *string
	var out api.Reference
	switch ref, old := claim.Spec.DataSourceRef, claim.Spec.DataSource; {
	case ref != nil && ref.Namespace != nil && *ref.Namespace != "" && *ref.Namespace != claim.Namespace:
		return nil, remedy.Wrap(errors.New("the data source is in another namespace"), "create the claim in the namespace of its source")
	case ref != nil:
		group, out.Kind, out.Name = ref.APIGroup, ref.Kind, ref.Name
	case old != nil:
		group, out.Kind, out.Name = old.APIGroup, old.Kind, old.Name
	default:
		return nil, nil
	}
	if group != nil {
		out.APIGroup = *group
	}
	return &out, nil
}

func (p *pass) clone(namespace, name string) (*api.Source, error) {
	if claim, err := p.Claims.PersistentVolumeClaims(namespace).Get(name); err == nil {
		if pv := p.replicated(claim); pv != nil {
			return &api.Source{Volume: Handle(pv)}, nil
		}
	}
	return nil, remedy.Wrap(fmt.Errorf("the data source %s/%s is not a claim that is bound to a replicated volume", namespace, name),
		"wait until it is bound; `atoll volume migrate` turns a local-path claim into a replicated one")
}

// capacityOf gives an automatic volume its request: its size changes, and Kubernetes binds nothing below the request.
func capacityOf(claim *corev1.PersistentVolumeClaim, class string, sizeBytes int64) resource.Quantity {
	if class == api.AutomaticClass {
		return *claim.Spec.Resources.Requests.Storage()
	}
	return *resource.NewQuantity(sizeBytes, resource.BinarySI)
}

// VolumeObject returns the PersistentVolume for a volume, bound to the claim.
func VolumeObject(volume api.Volume, claim *corev1.PersistentVolumeClaim, class *storagev1.StorageClass) *corev1.PersistentVolume {
	mode := corev1.PersistentVolumeFilesystem
	pv := &corev1.PersistentVolume{
		ObjectMeta: metav1.ObjectMeta{Name: volume.ID, Annotations: map[string]string{provisionedBy: api.DriverName}},
		Spec: corev1.PersistentVolumeSpec{
			StorageClassName: class.Name, MountOptions: class.MountOptions, PersistentVolumeReclaimPolicy: corev1.PersistentVolumeReclaimDelete,
			AccessModes: slices.Clone(claim.Spec.AccessModes), VolumeMode: &mode,
			Capacity: corev1.ResourceList{corev1.ResourceStorage: capacityOf(claim, class.Name, volume.SizeBytes)},
			ClaimRef: &corev1.ObjectReference{APIVersion: "v1", Kind: "PersistentVolumeClaim", Namespace: claim.Namespace, Name: claim.Name, UID: claim.UID},
			PersistentVolumeSource: corev1.PersistentVolumeSource{
				CSI: &corev1.CSIPersistentVolumeSource{Driver: api.DriverName, VolumeHandle: volume.ID, FSType: "ext4"},
			},
			NodeAffinity: affinityOf(volume),
		},
	}
	if class.ReclaimPolicy != nil {
		pv.Spec.PersistentVolumeReclaimPolicy = *class.ReclaimPolicy
	}
	if pv.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimDelete {
		pv.Finalizers = []string{deleteFinalizer}
	}
	return pv
}

// settle keeps a provisional volume that has got its PersistentVolume, and deletes one whose claim went away before that.
func (p *pass) settle(ctx context.Context, id string, cached []*corev1.PersistentVolumeClaim) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	if _, err := p.Volumes.Get(id); err == nil {
		return p.Site.Keep(ctx, id)
	}
	waits := func(claim *corev1.PersistentVolumeClaim) bool {
		return volumeID(claim) == id && claim.Spec.VolumeName == ""
	}
	if slices.ContainsFunc(cached, waits) {
		return nil
	}
	// A deletion never rests on a cache. Claims are read first, because one that is bound has its volume by then.
	list, err := p.Client.CoreV1().PersistentVolumeClaims("").List(ctx, metav1.ListOptions{})
	if err != nil || slices.ContainsFunc(list.Items, func(c corev1.PersistentVolumeClaim) bool { return waits(&c) }) {
		return err
	}
	if _, err := p.Client.CoreV1().PersistentVolumes().Get(ctx, id, metav1.GetOptions{}); !apierrors.IsNotFound(err) {
		return err
	}
	return p.Site.Delete(ctx, id)
}
