package check

import (
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/version"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/skew"
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/prose"
)

// checkTeamsLAN names the teams whose pods reach a site's LAN only until its upgrade, and refuses the commit that orders
// that upgrade. Nothing in a repository shows that a till prints, so the platform has to say what each team needs.
func (c *Commit) checkTeamsLAN() {
	if c.Fleet.Owner != nil {
		return
	}
	for _, t := range c.Fleet.Teams {
		sites := slices.DeleteFunc(slices.Clone(c.Sites), func(s *Site) bool {
			return t.StatesLAN || s.Adopted || s.Capability >= wire.CapabilityClosedLAN || !t.Sites.Matches(labels.Set(s.Labels))
		})
		if len(sites) == 0 {
			continue
		}
		f := repo.Finding{
			File: repo.FleetFile, Line: t.Line, Key: "teams." + t.Name,
			Text: fmt.Sprintf("the team's pods lose the LAN, other private networks and the nodes when %s %s upgraded from %s",
				prose.Count(len(sites), "site"), prose.Pick(len(sites), "is", "are"), wire.OldestRelease),
			Try: `list what they need, as in lan: ["any:9100"] for printers; lan: [any] keeps everything, and lan: [] nothing`,
		}
		orders := upgradesOf(sites)
		for _, o := range orders {
			o.RefuseIfNew(f, []string{"spec", "version"})
		}
		if len(orders) == 0 {
			c.warnOf(f)
		}
	}
}

// upgradesOf returns the ClusterVersions that take one of the sites past wire.OldestRelease.
func upgradesOf(sites []*Site) (orders []*Object) {
	for _, s := range sites {
		for _, a := range s.Apps {
			for _, o := range a.Variant.Objects {
				if _, is := skew.TargetOf(o.Data); !is || slices.Contains(orders, o) {
					continue
				}
				to, _ := skew.TargetOf(manifest.Fill(o.Data, a.allValues()))
				if v, err := version.ParseMajorMinor(to.Atoll); err == nil && v.GreaterThan(version.MustParseMajorMinor(wire.OldestRelease)) {
					orders = append(orders, o)
				}
			}
		}
	}
	return orders
}
