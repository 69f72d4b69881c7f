package render

import (
	"github.com/atollhq/atoll/fleet/internal/skew"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// oldest returns the oldest version of Kubernetes that objects must suit: what fleet.yaml says, or an even older one that a site runs.
func oldest(fleet *repo.Fleet, sites []Site) string {
	version := fleet.Kubernetes
	for _, s := range sites {
		m := skew.NewSite(s.Atoll, s.Kubernetes, s.OtherKubernetes).Oldest
		if m != 0 && (version == "" || m < skew.MinorOf(version)) {
			version = m.String()
		}
	}
	return version
}
