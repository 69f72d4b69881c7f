package render

import (
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/skew"
	"github.com/atollhq/atoll/pkg/version"
)

func (w *work) findClusterVersions(sites []Site) {
	for _, v := range w.variants {
		for _, o := range v.objects {
			if target, ok := skew.TargetOf(o.data); ok {
				w.warnOfEarlyConfirmation(v, o, skew.MinorOf(target.Kubernetes), sites)
				v.upgrade = skew.Upgrade{Target: target, Declared: map[string]wire.Variable{}}
				for name, d := range w.declared(v.app) {
					v.upgrade.Declared[name] = d.Variable
				}
			}
		}
	}
}

// holdSkippingUpgrade keeps from a site a ClusterVersion that is more than one Kubernetes minor version away.
func holdSkippingUpgrade(s *place) {
	for _, a := range s.apps {
		if why, remedy := a.v.upgrade.Hold(s.runs, a.values); why != "" && a.unfit == nil {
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
