package check

import (
	"fmt"
	"strconv"

	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// checkAsynchronousPostgres finds CloudNativePG clusters whose primary confirms commits without a standby. A node that
// is cut off freezes no pod on a local volume, so only the operator's isolation check stops that primary, and late. The
// node's API server still answers reads, which lets the primary of 1.30 start again beside its successor.
func (c *Commit) checkAsynchronousPostgres(s *Site, objects []placed) {
	if s.Nodes == 1 {
		return
	}
	for _, o := range objects {
		if !o.is("postgresql.cnpg.io", "Cluster") || o.annotation(localDataMarker) == "accepted" {
			continue
		}
		spec := dryrun.At(manifest.Fill(o.Data, o.at.allValues()), []string{"spec"})
		count := func(field string) int {
			n, _ := strconv.Atoi(fmt.Sprint(dryrun.At(spec, []string{field}))) // a missing field counts as 0
			return n
		}
		synchronous := dryrun.At(spec, []string{"postgresql", "synchronous"}) != nil || count("minSyncReplicas") > 0
		readOnly := dryrun.At(spec, []string{"replica", "enabled"}) == true
		if count("instances") > 1 && !synchronous && !readOnly {
			o.RefuseIfNew(o.NamedFinding([]string{"spec", "instances"},
				"replicates asynchronously: a primary whose node is cut off confirms commits that the failover then discards, and before CloudNativePG 1.31 it can keep running beside the new primary",
				fmt.Sprintf("set `postgresql.synchronous: {method: any, number: 1}` with three instances, or annotate the Cluster with `%s: accepted`", localDataMarker)))
		}
	}
}
