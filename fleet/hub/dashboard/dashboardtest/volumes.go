package dashboardtest

import (
	"time"

	"github.com/atollhq/atoll/fleet/hub/dashboard"
)

// showVolumes gives a site the ledger's volume, with a copy on each node.
func showVolumes(d *dashboard.SiteDetail, s dashboard.Site) {
	v := dashboard.Volume{Claim: "shop/data-ledger-0", State: "healthy", Size: "2Gi", Used: "307.2Mi", LastBackup: new(time.Now().Add(-12 * time.Minute))}
	d.Storage = &dashboard.Storage{BackupSeconds: 3600}
	for _, node := range d.Nodes {
		state := "current"
		if !node.Ready && s.BoxesDown > 0 {
			state, v.State = "unreachable", "degraded"
			d.Storage.Problem = "volume shop/data-ledger-0 is degraded: " + node.Name + " does not answer"
		}
		v.Copies = append(v.Copies, dashboard.VolumeCopy{Node: node.Name, State: state})
	}
	d.Storage.Volumes = []dashboard.Volume{v}
}
