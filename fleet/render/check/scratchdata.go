package check

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

var (
	// databaseDirectory matches where the stock images of databases and queues keep their data.
	databaseDirectory = regexp.MustCompile(`^/((var/lib|bitnami)/(postgresql|pgsql|mysql|mariadb|mongodb|rabbitmq|kafka|clickhouse|cassandra|influxdb2?)(/data)?` +
		`|data/db|mosquitto/data|var/opt/mssql)/?$`)
	// dataVolume matches the name that a chart gives to a StatefulSet's claim, and to the emptyDir that stands in for it.
	dataVolume = regexp.MustCompile(`(^|-)data(dir)?$`)
)

// refuseScratchData finds the databases that lose everything with their pod. Many charts do that until their values ask
// for a claim.
func refuseScratchData(_ *Site, objects []placed) {
	for _, o := range objects {
		if (!o.is("apps", "Deployment") && !o.is("apps", "StatefulSet")) || o.annotation(localDataMarker) == "accepted" {
			continue
		}
		index, path := scratchData(o.Data)
		if path == "" {
			continue
		}
		volume := []string{"spec", "template", "spec", "volumes", strconv.Itoa(index)}
		o.RefuseIfNew(o.NamedFinding(volume,
			fmt.Sprintf("keeps %s in an emptyDir, so its data is gone whenever its pod is replaced", path),
			fmt.Sprintf("give it a claim, which a chart's values often call persistence or storage; for a cache, annotate the %s with `%s: accepted`",
				o.kind(), localDataMarker)),
			volume, []string{"metadata", "annotations", localDataMarker})
	}
}

// scratchData returns the index and the mount path of an emptyDir with a workload's data. A workload that has a lasting
// volume keeps its data there.
func scratchData(workload wire.Manifest) (index int, path string) {
	pod := dryrun.At(workload, []string{"spec", "template", "spec"})
	volumes, _ := dryrun.At(pod, []string{"volumes"}).([]any)
	has := func(volume any, source string) bool { return dryrun.At(volume, []string{source}) != nil }
	lasts := func(volume any) bool { return has(volume, "persistentVolumeClaim") || has(volume, "nfs") }
	if len(manifest.Claims(workload)) > 0 || slices.ContainsFunc(volumes, lasts) {
		return 0, ""
	}
	containers, _ := dryrun.At(pod, []string{"containers"}).([]any)
	for _, container := range containers {
		mounts, _ := dryrun.At(container, []string{"volumeMounts"}).([]any)
		for _, mount := range mounts {
			name, path := manifest.Text(mount, "name"), manifest.Text(mount, "mountPath")
			index := slices.IndexFunc(volumes, func(volume any) bool { return manifest.Text(volume, "name") == name && has(volume, "emptyDir") })
			if index >= 0 && (databaseDirectory.MatchString(path) || (workload["kind"] == "StatefulSet" && dataVolume.MatchString(name))) {
				return index, path
			}
		}
	}
	return 0, ""
}
