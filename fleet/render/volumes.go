package render

import (
	"fmt"
	"regexp"
	"slices"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/internal/contract/settings"
	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

const (
	localClass = "local-path"
	// localDataMarker with the value "accepted" says that a workload can do without its data, as a cache can.
	localDataMarker = "fleet.atoll.dev/local-data"
)

// claimsIn returns a claim itself, or the claim templates of a workload.
func claimsIn(data map[string]any) (claims []map[string]any) {
	if data["kind"] == "PersistentVolumeClaim" {
		return []map[string]any{data}
	}
	templates, _ := dryrun.At(data, []string{"spec", "volumeClaimTemplates"}).([]any)
	for _, template := range templates {
		if claim, ok := template.(map[string]any); ok {
			claims = append(claims, claim)
		}
	}
	return claims
}

func classOf(claim map[string]any) string { return textAt(claim, "spec", "storageClassName") }

// needsVolumesLevel reports whether only a site of level wire.CapabilityVolumes acts on an object.
func needsVolumesLevel(o *object) bool {
	switch {
	case o.is("storage.k8s.io", "StorageClass"):
		return textAt(o.data, "provisioner") == volumeapi.DriverName
	case o.is(settings.Group, settings.Kind):
		return dryrun.At(o.data, []string{"spec", "backups"}) != nil
	}
	return namesClass(o.data, volumeapi.ClassName)
}

// setsCopies reports whether an object is a class with a parameter that sites before 0.4 refuse.
func setsCopies(o *object) bool {
	return o.is("storage.k8s.io", "StorageClass") && textAt(o.data, "provisioner") == volumeapi.DriverName &&
		dryrun.At(o.data, []string{"parameters", "copies"}) != nil
}

// usesCopies returns a test for such classes and for the objects that name one, whichever app brings the class.
func (w *work) usesCopies() func(*object) bool {
	var classes []string
	for _, v := range w.variants {
		for _, o := range v.objects {
			if setsCopies(o) && !slices.Contains(classes, o.id().Name) {
				classes = append(classes, o.id().Name)
			}
		}
	}
	return func(o *object) bool {
		return setsCopies(o) || slices.ContainsFunc(classes, func(class string) bool { return namesClass(o.data, class) })
	}
}

// namesClass searches all depths, because operators' kinds and ephemeral volumes name a class too.
func namesClass(node any, class string) bool {
	switch x := node.(type) {
	case map[string]any:
		for key, child := range x {
			if ((key == "storageClassName" || key == "storageClass" || key == "atoll.dev/migrate-to") && child == class) || namesClass(child, class) {
				return true
			}
		}
	case []any:
		return slices.ContainsFunc(x, func(child any) bool { return namesClass(child, class) })
	}
	return false
}

// withClassesOf returns an object as a site applies it over another: a claim or template that moves to or from the class
// replicated keeps the class that it has.
func withClassesOf(before, after map[string]any) map[string]any {
	if len(claimsIn(after)) == 0 {
		return after
	}
	after, _ = deepCopy(after).(map[string]any)
	for _, claim := range claimsIn(after) {
		for _, old := range claimsIn(before) {
			if textAt(old, "metadata", "name") != textAt(claim, "metadata", "name") || (classOf(old) != volumeapi.ClassName && classOf(claim) != volumeapi.ClassName) {
				continue
			}
			unstructured.RemoveNestedField(claim, "spec", "storageClassName")
			if spec, ok := claim["spec"].(map[string]any); ok && classOf(old) != "" {
				spec["storageClassName"] = classOf(old)
			}
		}
	}
	return after
}

// warnOfLocalData finds workloads with one replica whose data is lost with one node. A site whose nodes are not known
// yet counts as one of three.
func (w *work) warnOfLocalData(s *place, objects []placed) {
	if s.nodes == 1 {
		return
	}
	ownDefault := slices.ContainsFunc(objects, func(o placed) bool {
		return o.is("storage.k8s.io", "StorageClass") && o.annotation("storageclass.kubernetes.io/is-default-class") == "true"
	})
	isLocal := func(claim map[string]any) bool {
		return textAt(claim, "metadata", "annotations", "atoll.dev/migrate-to") == "" &&
			(classOf(claim) == localClass || (dryrun.At(claim, []string{"spec", "storageClassName"}) == nil && !ownDefault))
	}
	for _, o := range objects {
		if (!o.is("apps", "Deployment") && !o.is("apps", "StatefulSet")) || o.annotation(localDataMarker) == "accepted" {
			continue
		}
		if path := unpinnedHostData(o.data); path != "" {
			w.warnOf(namedFinding(o.object, nil,
				fmt.Sprintf("writes to the node's %s and may run on any node: on another node it starts without those files", path),
				fmt.Sprintf("use a claim with storageClassName: %s, or annotate the %s with `%s: accepted`", volumeapi.ClassName, o.kind(), localDataMarker)))
		}
		claims := slices.Concat(claimsIn(o.data), mountedClaims(o, objects))
		i := slices.IndexFunc(claims, isLocal)
		if i < 0 {
			continue
		}
		if replicas := dryrun.At(withValues(o.data, w.valuesAt(o.at)), []string{"spec", "replicas"}); replicas == nil || fmt.Sprint(replicas) == "1" {
			w.warnOf(namedFinding(o.object, nil,
				fmt.Sprintf("has one replica and keeps claim %s on one node's disk: it stops with that node, and its data has no copy and no backup", textAt(claims[i], "metadata", "name")),
				fmt.Sprintf("set storageClassName: %s, or annotate the %s with `%s: accepted`", volumeapi.ClassName, o.kind(), localDataMarker)))
		}
	}
}

// mountedClaims returns the claims among objects that a workload's pods mount.
func mountedClaims(workload placed, objects []placed) (claims []map[string]any) {
	volumes, _ := dryrun.At(workload.data, []string{"spec", "template", "spec", "volumes"}).([]any)
	for _, volume := range volumes {
		name := textAt(volume, "persistentVolumeClaim", "claimName")
		for _, o := range objects {
			if name != "" && o.is("", "PersistentVolumeClaim") && o.id().Name == name && o.id().Namespace == workload.id().Namespace {
				claims = append(claims, o.data)
			}
		}
	}
	return claims
}

// systemPath matches the host paths that hold a node's devices, sockets, settings and logs, and not an app's data.
var systemPath = regexp.MustCompile(`^/((dev|proc|sys|run|tmp|etc|lib|var/(run|log|lib/kubelet))(/|$)|$)`)

// unpinnedHostData returns a host path that a workload mounts writable, unless the workload chooses its node.
func unpinnedHostData(workload map[string]any) string {
	pod, _ := dryrun.At(workload, []string{"spec", "template", "spec"}).(map[string]any)
	if pod["nodeName"] != nil || dryrun.At(pod, []string{"affinity", "nodeAffinity", "requiredDuringSchedulingIgnoredDuringExecution"}) != nil {
		return ""
	}
	selector, _ := pod["nodeSelector"].(map[string]any)
	for label := range selector {
		if label != "kubernetes.io/os" && label != "kubernetes.io/arch" {
			return ""
		}
	}
	written := map[string]bool{}
	containers, _ := pod["containers"].([]any)
	for _, container := range containers {
		mounts, _ := dryrun.At(container, []string{"volumeMounts"}).([]any)
		for _, mount := range mounts {
			if dryrun.At(mount, []string{"readOnly"}) != true {
				written[textAt(mount, "name")] = true
			}
		}
	}
	volumes, _ := pod["volumes"].([]any)
	for _, volume := range volumes {
		if path := textAt(volume, "hostPath", "path"); path != "" && written[textAt(volume, "name")] && !systemPath.MatchString(path) {
			return path
		}
	}
	return ""
}
