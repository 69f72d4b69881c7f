package takeover

import (
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// AnnotationUnpinned on a workload lists the pinned references that its pod template names without their digest.
const AnnotationUnpinned = "fleet.atoll.dev/unpinned"

// KeepImages removes from a wanted workload the digests that the hub has added to images which already ran at the
// takeover: a digest alone would restart the pods. The workload records which digests those were, so that a release
// with another digest for the same tag does roll out.
func KeepImages(wanted, live *unstructured.Unstructured, pinned []wire.Image) {
	first := live.GetLabels()[LabelApp] == ""
	recorded := strings.Fields(live.GetAnnotations()[AnnotationUnpinned])
	running := wire.ImagesOf(live.Object)
	var kept []string
	for _, use := range wire.ImagesOf(wanted.Object) {
		pin := slices.IndexFunc(pinned, func(i wire.Image) bool { return i.Pinned() == use.Reference && i.Reference != use.Reference })
		if pin < 0 || use.Volume || (!first && !slices.Contains(recorded, use.Reference)) {
			continue
		}
		container := containerOf(use)
		i := slices.IndexFunc(running, func(r wire.ImageUse) bool {
			return !r.Volume && r.Reference == pinned[pin].Reference && containerOf(r)["name"] == container["name"]
		})
		if i < 0 {
			continue
		}
		container["image"] = running[i].Reference
		if running[i].PullPolicy == string(corev1.PullAlways) { // pinning has replaced that policy
			container["imagePullPolicy"] = running[i].PullPolicy
		}
		kept = append(kept, use.Reference)
	}
	if len(kept) == 0 {
		return
	}
	slices.Sort(kept)
	annotations := wanted.GetAnnotations()
	if annotations == nil {
		annotations = map[string]string{}
	}
	annotations[AnnotationUnpinned] = strings.Join(slices.Compact(kept), " ")
	wanted.SetAnnotations(annotations)
}

// containerOf follows a path that ends in LIST, INDEX, "image". wire.ImagesOf has just walked that path.
func containerOf(use wire.ImageUse) wire.Manifest {
	list, _ := use.PodSpec[use.Path[len(use.Path)-3]].([]any)
	index, _ := strconv.Atoi(use.Path[len(use.Path)-2])
	container, _ := list[index].(wire.Manifest)
	return container
}
