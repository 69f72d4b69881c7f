package render

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/atollhq/atoll/fleet/repo"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// placed is an object of an app at a site.
type placed struct {
	*object
	at *onSite
}

// checkLineups checks what depends on the other objects of a site, once for each distinct set of variants.
func (w *work) checkLineups() {
	if w.renderer.Accepted {
		return
	}
	sites := w.sites
	if len(sites) == 0 {
		sites = []*place{w.siteWithoutLabels()}
	}
	pods, ports, certificates := newPodSecurity(w), newPortCheck(w), newCertificateCheck(w)
	w.warnOfExports(sites)
	checked := map[string]bool{}
	for _, s := range sites {
		ports.check(s)
		certificates.check(s)
		key := fmt.Sprint(s.lineup, s.lacksIngress(), s.nodes == 1, s.adopted)
		if checked[key] {
			continue
		}
		checked[key] = true
		w.warnOfProfile(s)
		var objects []placed
		for _, a := range s.apps {
			for _, o := range a.v.objects {
				objects = append(objects, placed{o, a})
			}
		}
		w.warnOfReplicas(objects, func(_, _ *repo.App) bool { return true })
		if s.adopted { // the other warnings are about atoll's own defaults and components
			continue
		}
		if w.fleet.Owner == nil { // checkTeam has the level of a team's namespaces
			pods.check(s, objects)
		}
		w.warnOfIngresses(s, objects)
		w.warnOfLocalData(s, objects)
	}
}

// siteWithoutLabels stands for the first site of a fleet that has none yet.
func (w *work) siteWithoutLabels() *place {
	s := &place{declared: true}
	for _, v := range w.variants {
		if v.app.Wants(nil, nil) && slices.Equal(v.overlays, v.app.OverlaysFor(nil, nil)) {
			a := &onSite{v: v}
			s.setValues(a, w.fleet.ValuesFor(v.app, nil, nil))
			s.apps = append(s.apps, a)
		}
	}
	return s
}

// valuesAt returns the values of an app's variables at a site, with samples where the site has none.
func (w *work) valuesAt(a *onSite) map[string]any {
	values := map[string]any{}
	for name, d := range w.declared(a.v.app) {
		values[name] = sampleValue(d)
		if value, ok := a.values[name]; ok {
			values[name] = value
		}
	}
	return values
}

func (w *work) warnOf(f repo.Finding) { w.warn(f.String()) }

func (o *object) is(group, kind string) bool { return o.kind() == kind && o.id().Group == group }

// warnOfReplicas finds workloads whose number of replicas both the repository and an autoscaler set. counts chooses
// among the pairs of apps.
func (w *work) warnOfReplicas(objects []placed, counts func(a, b *repo.App) bool) {
	for _, scaler := range objects {
		if !scaler.is("autoscaling", "HorizontalPodAutoscaler") && !scaler.is("keda.sh", "ScaledObject") {
			continue
		}
		kind := cmp.Or(textAt(scaler.data, "spec", "scaleTargetRef", "kind"), "Deployment")
		name := textAt(scaler.data, "spec", "scaleTargetRef", "name")
		at := []string{"spec", "replicas"}
		for _, o := range objects {
			if o.kind() != kind || dryrun.At(o.data, at) == nil || !counts(scaler.at.v.app, o.at.v.app) {
				continue
			}
			if i := o.id(); i.Name == name && i.Namespace == scaler.id().Namespace {
				w.warnOf(namedFinding(o.object, at, "sets replicas, although "+scaler.id().String()+" scales it",
					"remove spec.replicas (directly or through patches in "+o.at.v.app.File+"), so that only the autoscaler decides"))
			}
		}
	}
}
