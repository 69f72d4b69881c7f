package render

import (
	"fmt"
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
)

const upgradeRemedy = "upgrade atoll on the site, and the app follows by itself"

// holdBack keeps from a site the apps that its atoll would misapply. Apps that depend on those are held back too: the
// site would let them wait, and a rollout would count that as a failure.
func (w *work) holdBack(s *place) {
	if s.level == nil || *s.level >= wire.Capability {
		return
	}
	cause := map[string]string{} // by held app: the app that needs the higher level
	for _, a := range s.apps {
		if level := a.requires(); level > *s.level {
			cause[a.v.app.Name] = a.v.app.Name
			a.refuse(fmt.Sprintf("the site needs an upgrade (the app needs capability level %d, the site has %d)", level, *s.level),
				byPlatform(a.v.app.Team, upgradeRemedy))
		}
	}
	holdDependents(s, cause)
	for _, a := range s.apps {
		if by := cause[a.v.app.Name]; by != "" {
			w.protectUpgrade(a.v, by)
		}
	}
}

// holdDependents holds back the apps that depend on the held apps in cause, and adds them to it.
func holdDependents(s *place, cause map[string]string) {
	for known := 0; known != len(cause); {
		known = len(cause)
		for _, a := range s.apps {
			app := a.v.app
			i := slices.IndexFunc(app.DependsOn, func(on string) bool { return cause[on] != "" })
			if i >= 0 && cause[app.Name] == "" {
				cause[app.Name] = cause[app.DependsOn[i]]
				a.refuse("the site needs an upgrade (the app depends on "+app.DependsOn[i]+", which is held back)", byPlatform(app.Team, upgradeRemedy))
			}
		}
	}
}

// protectUpgrade refuses a commit that holds back the ClusterVersion, which is the old site's only way to an upgrade.
func (w *work) protectUpgrade(v *variant, cause string) {
	for _, o := range v.objects {
		if !o.is("atoll.dev", "ClusterVersion") {
			continue
		}
		why, try := "it needs a higher capability level", "move the ClusterVersion into an app of plain manifests"
		if cause != v.app.Name {
			why, try = "it depends on "+cause+", which needs a higher capability level", "remove dependsOn from "+v.app.File
		}
		w.add(o.finding(nil, fmt.Sprintf("app %s cannot reach the sites that need an upgrade: %s", v.app.Name, why), try))
	}
}
