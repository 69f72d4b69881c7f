package render

import (
	"fmt"
	"slices"

	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/internal/contract/annotation"
	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
)

// An adopted cluster runs only the fleet agent. Apps that configure atoll itself are not assigned to it. Apps that need
// a component of atoll are held back, like those that need a newer atoll: no rollout waits for them or counts them.

// configuresAtoll reports whether an object is a ClusterVersion, SiteSettings or another setting of atoll's nodes.
func configuresAtoll(o *object) bool { return o.id().Group == "atoll.dev" }

func onlyConfiguresAtoll(v *variant) bool {
	all := v.all()
	return len(all) > 0 && !slices.ContainsFunc(all, func(o *object) bool { return !configuresAtoll(o) })
}

// leftOut reports whether a site lacks an app because it is adopted. Other apps may depend on such an app.
func (w *work) leftOut(s *place, app string) bool {
	return s.adopted && slices.ContainsFunc(w.variants, func(v *variant) bool { return v.app.Name == app && onlyConfiguresAtoll(v) })
}

// missingComponent names what an object needs and an adopted cluster lacks, or returns "".
func missingComponent(o *object) string {
	switch {
	case configuresAtoll(o):
		return "atoll on the nodes"
	case needsVolumesLevel(o):
		return "the StorageClass " + volumeapi.ClassName
	case needsTrafficLevel(o):
		return "the ingress class " + annotation.Class
	case o.id().Group == "multicluster.x-k8s.io":
		return "services between sites"
	case manifest.WantsNetwork(o.data):
		return "a further network"
	case manifest.WantsCertificate(o.data):
		return "a certificate from atoll"
	}
	return ""
}

// fitAdopted removes or holds back the apps that adopted sites cannot run.
func (w *work) fitAdopted() {
	refusals := map[*variant]*refusal{}
	for _, s := range w.sites {
		if !s.adopted {
			continue
		}
		s.apps = slices.DeleteFunc(s.apps, func(a *onSite) bool { return onlyConfiguresAtoll(a.v) })
		for _, a := range s.apps {
			why, known := refusals[a.v]
			if !known {
				why = adoptedRefusal(a.v)
				refusals[a.v] = why
			}
			a.unfit = why
		}
		s.holdBackDependents()
	}
}

func adoptedRefusal(v *variant) *refusal {
	for _, o := range v.all() {
		if missing := missingComponent(o); missing != "" {
			remedy := "change that in an overlay for adopted sites, or leave them out of the app's targets"
			if configuresAtoll(o) {
				remedy = "move that object into an app of its own"
			}
			return &refusal{fmt.Sprintf("the site is an adopted cluster, and %s needs %s", o.id(), missing), remedy}
		}
	}
	for _, rule := range v.app.Health {
		if rule.Metrics != nil && rule.Metrics.Ingress != "" {
			return &refusal{"the site is an adopted cluster, and rule " + rule.Name + " needs atoll's ingress", "leave adopted sites out of the app's targets"}
		}
	}
	return nil
}

// holdBackDependents keeps an app from waiting for one that is held back, which a rollout would count as a failure.
func (s *place) holdBackDependents() {
	for changed := true; changed; {
		changed = false
		for _, a := range s.apps {
			i := slices.IndexFunc(s.apps, func(on *onSite) bool { return on.unfit != nil && slices.Contains(a.v.app.DependsOn, on.v.app.Name) })
			if i >= 0 && a.unfit == nil {
				on := s.apps[i].v.app.Name
				a.refuse("the site is an adopted cluster, and the app depends on "+on+", which is held back", "make "+on+" fit adopted sites")
				changed = true
			}
		}
	}
}
