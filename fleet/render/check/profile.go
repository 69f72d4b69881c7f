package check

import (
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/internal/contract/settings"
)

// warnOfProfile finds the Services that a hardened site would not create. The finding is only a warning, because a site
// keeps the externalIPs that a Service already has.
func (c *Commit) warnOfProfile(s *Site, _ []placed) {
	var external []*Object
	mayBeHardened := false
	for _, a := range s.Apps {
		for _, o := range a.Variant.Objects {
			switch {
			case o.is("", "Service") && manifest.Text(o.Data, "spec", "externalIPs", "0") != "":
				external = append(external, o)
			case o.is(settings.Group, settings.Kind):
				profile := settings.Profile(manifest.Text(o.Data, "spec", "profile"))
				mayBeHardened = profile != "" && profile != settings.ProfileDefault // a variable counts
			}
		}
	}
	if !mayBeHardened {
		return
	}
	for _, o := range external {
		c.warnOf(o.NamedFinding([]string{"spec", "externalIPs"},
			"cannot be added at a site with the profile hardened, so the app fails there", "use type LoadBalancer"))
	}
}
