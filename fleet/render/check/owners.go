package check

import (
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/internal/team"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/prose"
)

// ownersCheck checks one owner's commit against the apps of all other owners. The platform's commit gets only warnings,
// so that no team can block it. A team learns no names of objects outside its namespaces.
type ownersCheck struct {
	*Commit // the whole fleet, at the pusher's sites
	// pusher is nil for the platform.
	pusher *repo.Team
	// alone are the shortfalls of the pusher's apps by themselves.
	alone []shortfallAt
}

func (c *ownersCheck) pushes(app *repo.App) bool { return app.Team == c.pusher }

// concerns reports whether the pusher gets the warnings about a team. The platform gets those about all teams.
func (c *ownersCheck) concerns(t *repo.Team) bool {
	return t != nil && (c.pusher == nil || c.pusher == t)
}

// warnOfSharedNamespaces finds an autoscaler of one owner for a workload of another.
func (c *ownersCheck) warnOfSharedNamespaces() {
	checked := map[string]bool{}
	for _, s := range c.Sites {
		if checked[s.Lineup] {
			continue
		}
		checked[s.Lineup] = true
		var objects []placed
		for _, a := range s.Apps {
			for _, o := range a.Variant.Objects {
				if c.pusher == nil || slices.Contains(c.pusher.Spec.Namespaces, o.id().Namespace) {
					objects = append(objects, placed{o, a})
				}
			}
		}
		c.warnOfReplicas(objects, func(a, b *repo.App) bool { return a.Team != b.Team })
	}
}

// warnOfWideAntiAffinity names the sites whose scheduler applies a team's anti-affinity to everybody's pods.
func (c *ownersCheck) warnOfWideAntiAffinity() {
	adopted := slices.DeleteFunc(slices.Clone(c.Sites), func(s *Site) bool { return !s.Adopted })
	for _, v := range c.Variants {
		if len(adopted) == 0 || !c.concerns(v.App.Team) {
			continue
		}
		for _, o := range v.all() {
			for _, p := range team.WideAntiAffinity(&v.App.Team.Team, &unstructured.Unstructured{Object: o.Data}) {
				sites := slices.DeleteFunc(slices.Clone(adopted), func(s *Site) bool {
					return !slices.ContainsFunc(s.Apps, func(a SiteApp) bool { return a.Variant == v })
				})
				if where := inAdopted(sites); where != "" {
					c.warnOf(o.NamedFinding(p.Path, "can keep other owners' pods off a node "+where, "in the team's app "+p.Try))
				}
			}
		}
	}
}

// warnOfJointCapacity reports the shortfalls that the pusher's apps do not have alone.
func (c *ownersCheck) warnOfJointCapacity() {
	for _, s := range c.findShortfalls() {
		known := slices.ContainsFunc(c.alone, func(a shortfallAt) bool {
			return a.afterLoss == s.afterLoss && a.dimension == s.dimension && slices.Equal(a.sites, s.sites)
		})
		switch {
		case known:
		case c.pusher == nil:
			c.warn(s.warning("with the teams' apps, app "+s.app, s.example))
		default:
			c.warn(s.warning("the apps of all owners together", "the nodes have too little "+dimensions()[s.dimension].name))
		}
	}
}

// inAdopted names the adopted clusters among sites, or returns "". They have their own scheduler, load balancer and
// storage, which do not rank owners.
func inAdopted(sites []*Site) string {
	var names []string
	for _, s := range sites {
		if s.Adopted {
			names = append(names, s.Name)
		}
	}
	if len(names) == 0 {
		return ""
	}
	return fmt.Sprintf("in %s (%s)", prose.Count(len(names), "adopted cluster"), some(names))
}

func onSites(sites []*Site) string {
	if sites[0].Name == "" {
		return "on a future site"
	}
	var names []string
	for _, s := range sites {
		names = append(names, s.Name)
	}
	return fmt.Sprintf("on %s (%s)", prose.Count(len(names), "site"), some(names))
}
