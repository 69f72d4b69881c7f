package check

import (
	"slices"

	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// warnOfFSGroups finds workloads whose files the kubelet makes writable for the group at each start. The first start
// finds an empty volume, so the fault shows only after the release has passed its waves. atoll's own kubelet does it once.
func (c *Commit) warnOfFSGroups(s *Site, objects []placed) {
	if !s.Adopted {
		return
	}
	at := []string{"spec", "template", "spec", "securityContext"}
	for _, o := range objects {
		if !o.is("apps", "Deployment") && !o.is("apps", "StatefulSet") {
			continue
		}
		context := dryrun.At(o.Data, at)
		if dryrun.At(context, []string{"fsGroup"}) == nil || manifest.Text(context, "fsGroupChangePolicy") != "" {
			continue
		}
		volumes, _ := dryrun.At(o.Data, []string{"spec", "template", "spec", "volumes"}).([]any)
		mountsClaim := slices.ContainsFunc(volumes, func(volume any) bool { return manifest.Text(volume, "persistentVolumeClaim", "claimName") != "" })
		if mountsClaim || len(manifest.Claims(o.Data)) > 0 {
			c.warnOf(o.NamedFinding(slices.Concat(at, []string{"fsGroup"}),
				"makes an adopted cluster give the group write access to all files of the claim at each start; PostgreSQL and other programs that check their files then refuse their second start",
				"set `fsGroupChangePolicy: OnRootMismatch` beside it, or `Always` if that is meant"))
		}
	}
}
