package render

import "github.com/atollhq/atoll/internal/contract/settings"

// warnOfProfile finds the Services that a hardened site would not create. The finding is only a warning, because a site
// keeps the externalIPs that a Service already has.
func (w *work) warnOfProfile(s *place) {
	var external []*object
	mayBeHardened := false
	for _, a := range s.apps {
		for _, o := range a.v.objects {
			switch {
			case o.is("", "Service") && textAt(o.data, "spec", "externalIPs", "0") != "":
				external = append(external, o)
			case o.is(settings.Group, settings.Kind):
				profile := settings.Profile(textAt(o.data, "spec", "profile"))
				mayBeHardened = profile != "" && profile != settings.ProfileDefault // a variable counts
			}
		}
	}
	if !mayBeHardened {
		return
	}
	for _, o := range external {
		w.warnOf(namedFinding(o, []string{"spec", "externalIPs"},
			"cannot be added at a site with the profile hardened, so the app fails there", "use type LoadBalancer"))
	}
}
