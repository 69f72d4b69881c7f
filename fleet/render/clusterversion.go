package render

import (
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/skew"
	"github.com/atollhq/atoll/pkg/version"
)

// clusterVersion is a variant's ClusterVersion, with its variables still open.
type clusterVersion struct {
	target   skew.Target
	declared map[string]wire.Variable
}

func (w *work) findClusterVersions(sites []Site) {
	for _, v := range w.variants {
		for _, o := range v.objects {
			if target, ok := skew.TargetOf(o.data); ok {
				w.warnOfEarlyConfirmation(v, o, skew.MinorOf(target.Kubernetes), sites)
				v.upgrade = &clusterVersion{target, map[string]wire.Variable{}}
				for name, d := range w.declared(v.app) {
					v.upgrade.declared[name] = d.Variable
				}
			}
		}
	}
}

// holdSkippingUpgrade keeps from a site a ClusterVersion that is more than one Kubernetes minor version away.
func holdSkippingUpgrade(s *place) {
	for _, a := range s.apps {
		u := a.v.upgrade
		if u == nil || a.unfit != nil {
			continue
		}
		if why, remedy := u.target.Fill(u.declared, a.values).Hold(s.runs); why != "" {
			a.refuse(why, remedy)
			holdDependents(s, map[string]string{a.v.app.Name: a.v.app.Name})
		}
	}
}

// kubernetesByAtoll maps the versions of atoll that this binary and the sites run to their Kubernetes.
func kubernetesByAtoll(sites []Site) map[string]skew.Minor {
	known := map[string]skew.Minor{}
	for i := range sites {
		if s := &sites[i]; !s.Adopted && s.Atoll != "" && s.Kubernetes != "" {
			known[s.Atoll] = skew.MinorOf(s.Kubernetes)
		}
	}
	known[version.Version] = skew.Own()
	return known
}
