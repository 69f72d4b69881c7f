package render

import (
	"fmt"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/skew"
	"github.com/atollhq/atoll/fleet/render/schema"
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

// clusterVersionProblems checks the annotation, which is easily forgotten when the version is raised.
func (w *work) clusterVersionProblems(o *object, filled wire.Manifest, g guesses) []schema.Problem {
	t, ok := skew.TargetOf(filled)
	if !ok {
		return nil
	}
	p := schema.Problem{Path: []string{"metadata", "annotations", skew.Annotation}}
	stated, known := skew.MinorOf(t.Kubernetes), w.kubernetesOf[t.Atoll]
	p.Try = `set it to the minor version of k8s.io/kubernetes in that binary's "atoll version", such as "1.37"`
	if known != 0 {
		p.Try = fmt.Sprintf("set it to %q", known)
	}
	switch {
	case g.at(p):
		return nil
	case t.Kubernetes == "":
		w.warnOf(o.finding(p.Path, "is missing, and the hub needs it to keep sites from skipping a Kubernetes minor version", p.Try))
		return nil
	case stated == 0:
		p.Text = fmt.Sprintf("%q is not a Kubernetes version", t.Kubernetes)
	case known != 0 && known != stated:
		p.Text = fmt.Sprintf("is %s, but atoll %s has Kubernetes %s", stated, t.Atoll, known)
	case known == 0 && stated > skew.Own()+1:
		w.warnOf(o.finding(p.Path, fmt.Sprintf("is %s, far ahead of this atoll's %s", stated, skew.Own()), p.Try))
		return nil
	default:
		return nil
	}
	return []schema.Problem{p}
}
