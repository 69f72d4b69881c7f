package check

import (
	"fmt"
	"regexp"
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/manifest"
	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

const (
	localClass = "local-path"
	// localDataMarker with the value "accepted" says that a workload can do without its data, as a cache can.
	localDataMarker = "fleet.atoll.dev/local-data"
)

// warnOfLocalData finds workloads with one replica whose data is lost with one node. A site whose nodes are not known
// yet counts as one of three.
func (c *Commit) warnOfLocalData(s *Site, objects []placed) {
	if s.Nodes == 1 {
		return
	}
	isLocal := func(claim wire.Manifest) bool {
		return manifest.Text(claim, "metadata", "annotations", "atoll.dev/migrate-to") == "" && manifest.ClassOf(claim) == localClass
	}
	for _, o := range objects {
		if (!o.is("apps", "Deployment") && !o.is("apps", "StatefulSet")) || o.annotation(localDataMarker) == "accepted" {
			continue
		}
		if path := unpinnedHostData(o.Data); path != "" {
			o.RefuseIfNew(o.NamedFinding(nil,
				fmt.Sprintf("writes to the node's %s and may run on any node: on another node it starts without those files", path),
				fmt.Sprintf("use a claim with storageClassName: %s, or annotate the %s with `%s: accepted`", volumeapi.ClassName, o.kind(), localDataMarker)),
				hostDataParts()...)
		}
		claims := slices.Concat(manifest.Claims(o.Data), mountedClaims(o, objects))
		i := slices.IndexFunc(claims, isLocal)
		if i < 0 {
			continue
		}
		if replicas := dryrun.At(manifest.Fill(o.Data, o.at.allValues()), []string{"spec", "replicas"}); replicas == nil || fmt.Sprint(replicas) == "1" {
			c.warnOf(o.NamedFinding(nil,
				fmt.Sprintf("has one replica and keeps claim %s on one node's disk: it stops with that node, and its data has no copy and no backup", manifest.Text(claims[i], "metadata", "name")),
				fmt.Sprintf("remove storageClassName from a new claim, move an existing one with `atoll volume migrate`, or annotate the %s with `%s: accepted`",
					o.kind(), localDataMarker)))
		}
	}
}

// mountedClaims returns the claims among objects that a workload's pods mount.
func mountedClaims(workload placed, objects []placed) (claims []wire.Manifest) {
	volumes, _ := dryrun.At(workload.Data, []string{"spec", "template", "spec", "volumes"}).([]any)
	for _, volume := range volumes {
		name := manifest.Text(volume, "persistentVolumeClaim", "claimName")
		for _, o := range objects {
			if name != "" && o.is("", "PersistentVolumeClaim") && o.id().Name == name && o.id().Namespace == workload.id().Namespace {
				claims = append(claims, o.Data)
			}
		}
	}
	return claims
}

// systemPath matches the host paths that hold a node's devices, sockets, settings and logs, and not an app's data.
var systemPath = regexp.MustCompile(`^/((dev|proc|sys|run|tmp|etc|lib|var/(run|log|lib/kubelet))(/|$)|$)`)

// hostDataParts leave out the containers, so that a workload which sites have can still get a new image.
func hostDataParts() [][]string {
	parts := [][]string{{"metadata", "annotations", localDataMarker}}
	for _, field := range []string{"volumes", "nodeName", "nodeSelector", "affinity"} {
		parts = append(parts, []string{"spec", "template", "spec", field})
	}
	return parts
}

// unpinnedHostData returns a host path that a workload mounts writable, unless the workload chooses its node.
func unpinnedHostData(workload wire.Manifest) string {
	pod, _ := dryrun.At(workload, []string{"spec", "template", "spec"}).(wire.Manifest)
	if pod["nodeName"] != nil || dryrun.At(pod, []string{"affinity", "nodeAffinity", "requiredDuringSchedulingIgnoredDuringExecution"}) != nil {
		return ""
	}
	selector, _ := pod["nodeSelector"].(wire.Manifest)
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
				written[manifest.Text(mount, "name")] = true
			}
		}
	}
	volumes, _ := pod["volumes"].([]any)
	for _, volume := range volumes {
		if path := manifest.Text(volume, "hostPath", "path"); path != "" && written[manifest.Text(volume, "name")] && !systemPath.MatchString(path) {
			return path
		}
	}
	return ""
}
