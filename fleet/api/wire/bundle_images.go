package wire

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Limits of Bundle.Images.
const (
	MaxBundleImages   = 1000
	MaxImageReference = 512 // bytes
)

// Image is a container image that a release names. Images that are in no Bundle.Images are pulled from their registry.
type Image struct {
	// Reference is the image as its author wrote it, with variables filled in.
	Reference string `json:"reference"`
	// Digest is the manifest or index that the hub serves for Reference. Only a listed image can be without one, and
	// is then pulled from its registry.
	Digest Digest `json:"digest,omitempty"`
	// Listed marks an image from the list in app.yaml. An operator will create pods that name it as Reference, so
	// every node needs it under that name too.
	Listed bool `json:"listed,omitempty"`
}

// Pinned returns the reference with its digest, which is how the bundle's pod specs name the image.
func (i Image) Pinned() string {
	if i.Digest == "" || strings.Contains(i.Reference, "@") {
		return i.Reference
	}
	return i.Reference + "@" + string(i.Digest)
}

// ImageDigest returns the digest under which the hub serves a pod spec's image, or "" if the hub does not serve it.
func (b *Bundle) ImageDigest(reference string) Digest {
	for _, image := range b.Images {
		if reference == image.Pinned() || (image.Listed && reference == image.Reference) {
			return image.Digest
		}
	}
	return ""
}

func (b *Bundle) checkImages() error {
	if len(b.Images) > MaxBundleImages {
		return fmt.Errorf("%d images are more than %d", len(b.Images), MaxBundleImages)
	}
	for _, image := range b.Images {
		unresolved := image.Listed && image.Digest == ""
		if image.Reference == "" || len(image.Reference) > MaxImageReference || (!unresolved && !image.Digest.Valid()) {
			return fmt.Errorf("image %q with digest %q is not valid", clip(image.Reference), clip(string(image.Digest)))
		}
	}
	return nil
}

// ImageUse is one place where an object names an image: a container, an init container or an image volume.
type ImageUse struct {
	Reference  string
	PullPolicy string   // as written; empty means Kubernetes' default
	Path       []string // of the reference in the object: keys, and list indexes as decimal numbers
	Volume     bool
	// PodSpec is the enclosing pod spec, shared with the object. It has the placement: nodeName, nodeSelector,
	// affinity and tolerations.
	PodSpec Manifest
	// PullSecrets are the names in the pod spec's imagePullSecrets. Those of its service account are not included.
	PullSecrets []string
	// Idle reports that the object asks for no pods at present: it has zero replicas or is suspended.
	Idle bool

	holder Manifest // the container, or the volume's image source
}

// AlwaysPulls reports whether the kubelet would ask the registry at every start, by Kubernetes' defaults.
func (u ImageUse) AlwaysPulls() bool {
	if u.PullPolicy != "" {
		return u.PullPolicy == "Always"
	}
	name, _, digest := strings.Cut(u.Reference[strings.LastIndexByte(u.Reference, '/')+1:], "@")
	_, tag, tagged := strings.Cut(name, ":")
	return tag == "latest" || (!tagged && !digest)
}

// Pin writes an image with its digest into the object. The content of a digest cannot change, so a policy of Always
// becomes IfNotPresent: it would only keep the pod from starting where the registry is out of reach.
func (u ImageUse) Pin(image Image) {
	referenceKey, policyKey := "image", "imagePullPolicy"
	if u.Volume {
		referenceKey, policyKey = "reference", "pullPolicy"
	}
	u.holder[referenceKey] = image.Pinned()
	if u.Reference = image.Reference; u.AlwaysPulls() {
		u.holder[policyKey] = "IfNotPresent"
	}
}

// PinImages pins every reference of an object that images has a digest for. The hub has done so for Bundle.Objects and
// Bundle.Hooks; a site does it for the output of Bundle.Chart, once variables are filled in.
func PinImages(object Manifest, images []Image) {
	for _, use := range ImagesOf(object) {
		i := slices.IndexFunc(images, func(image Image) bool { return image.Reference == use.Reference })
		if i >= 0 && images[i].Digest != "" && use.PullPolicy != "Never" {
			use.Pin(images[i])
		}
	}
}

// ImagesOf lists the images that an object of a built-in workload kind names. Custom resources have none: only their
// operator knows what their fields mean, so app.yaml lists those images.
func ImagesOf(object Manifest) []ImageUse {
	path := podSpecPath(text(object["apiVersion"]), text(object["kind"]))
	if path == nil {
		return nil
	}
	pod := object
	for _, key := range path {
		pod, _ = pod[key].(Manifest)
	}
	spec, _ := object["spec"].(Manifest)
	common := ImageUse{PodSpec: pod, Idle: fmt.Sprint(spec["replicas"]) == "0" || spec["suspend"] == true}
	for _, secret := range mappings(pod["imagePullSecrets"]) {
		if name := text(secret["name"]); name != "" {
			common.PullSecrets = append(common.PullSecrets, name)
		}
	}
	var uses []ImageUse
	for _, list := range []string{"initContainers", "containers", "volumes"} {
		for i, item := range mappings(pod[list]) {
			use := common
			use.Path = append(slices.Clone(path), list, strconv.Itoa(i), "image")
			use.holder, use.Reference, use.PullPolicy = item, text(item["image"]), text(item["imagePullPolicy"])
			if use.Volume = list == "volumes"; use.Volume {
				use.holder, _ = item["image"].(Manifest)
				use.Path = append(use.Path, "reference")
				use.Reference, use.PullPolicy = text(use.holder["reference"]), text(use.holder["pullPolicy"])
			}
			if use.Reference != "" {
				uses = append(uses, use)
			}
		}
	}
	return uses
}

func podSpecPath(apiVersion, kind string) []string {
	switch apiVersion + " " + kind {
	case "v1 Pod":
		return []string{"spec"}
	case "v1 ReplicationController", "apps/v1 Deployment", "apps/v1 StatefulSet", "apps/v1 DaemonSet",
		"apps/v1 ReplicaSet", "batch/v1 Job":
		return []string{"spec", "template", "spec"}
	case "batch/v1 CronJob":
		return []string{"spec", "jobTemplate", "spec", "template", "spec"}
	}
	return nil
}

// mappings returns a list's items by index; an item that is not a mapping is nil.
func mappings(list any) []Manifest {
	items, _ := list.([]any)
	out := make([]Manifest, len(items))
	for i, item := range items {
		out[i], _ = item.(Manifest)
	}
	return out
}
