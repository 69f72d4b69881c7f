package render

import (
	"cmp"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/skew"
	"github.com/atollhq/atoll/fleet/render/schema"
)

// loadNewest loads the kinds of the newest Kubernetes that fleet.yaml names, a site runs or a ClusterVersion brings.
func (w *work) loadNewest() (err error) {
	newest := skew.MinorOf(w.fleet.Kubernetes)
	for _, s := range w.sites {
		newest = max(newest, s.runs.Newest)
	}
	for _, v := range w.variants {
		if u := v.upgrade; u.Exists() {
			t := u.Target.Fill(u.Declared, nil)
			newest = max(newest, cmp.Or(skew.MinorOf(t.Kubernetes), w.kubernetesOf[t.Atoll]))
		}
	}
	if min(newest, skew.Own()) > skew.MinorOf(w.oldest.Version) {
		w.newest, err = schema.Version(newest.String())
	}
	return err
}

// schemaProblems checks an object against the fleet's oldest Kubernetes and, if it passes, against the newest.
func (w *work) schemaProblems(o wire.Manifest) []schema.Problem {
	problems := w.kinds.Check(o)
	// A custom kind has the same schema in every version.
	if len(problems) > 0 || w.newest == nil || w.oldest.Lookup(textAt(o, "apiVersion"), textAt(o, "kind")) == nil {
		return problems
	}
	problems = w.newest.Check(o)
	for i := range problems {
		problems[i].Text += " (in Kubernetes " + skew.MinorOf(w.newest.Version).String() + ", the newest of the fleet)"
	}
	return problems
}
