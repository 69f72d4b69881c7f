package render

import (
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/team"
	"github.com/atollhq/atoll/fleet/repo"
	"github.com/atollhq/atoll/internal/prose"
)

// ownersCheck checks one owner's commit against the apps of all other owners. The platform's commit gets only warnings,
// so that no team can block it. A team learns no names of objects outside its namespaces.
type ownersCheck struct {
	*work // the whole fleet, at the pusher's sites
	// pusher is nil for the platform.
	pusher *repo.Team
	step   *comparison
}

// newOwnersCheck takes over all, the finished rendering of the whole fleet. The pusher's variants come from own, because
// only those know their files and lines.
func newOwnersCheck(own, all *work, result *Result, previous Index) *ownersCheck {
	c := &ownersCheck{all, own.fleet.Owner, &comparison{r: result, previous: previous, decoded: map[wire.Digest]*contents{}}}
	c.renderer, c.findings, c.warnings = own.renderer, nil, nil
	written := map[*variant]*variant{}
	for _, v := range c.variants {
		written[v] = v
		if i := slices.IndexFunc(own.variants, func(o *variant) bool { return o.app == v.app && slices.Equal(o.overlays, v.overlays) }); i >= 0 {
			written[v] = own.variants[i]
			continue
		}
		for _, o := range v.all() {
			*o = object{data: o.data, file: "app " + v.app.Name + " of " + ownerOf(v.app)}
		}
	}
	c.variants = append(slices.DeleteFunc(c.variants, func(v *variant) bool { return c.pushes(v.app) }), own.variants...)
	c.sites = slices.DeleteFunc(c.sites, func(s *place) bool { return c.pusher != nil && !c.pusher.Sites.Matches(labels.Set(s.labels)) })
	for _, s := range c.sites {
		for _, a := range s.apps {
			a.v = written[a.v]
		}
	}
	if len(c.sites) == 0 {
		c.assumeFirstSite()
	}
	return c
}

// assumeFirstSite lets a fleet without sites be checked, as checkLineups does. The site has no name.
func (c *ownersCheck) assumeFirstSite() {
	s := c.siteWithoutLabels()
	r := &Result{Bundles: map[wire.Digest][]byte{}, Sites: map[string][]AppAt{}}
	for _, a := range s.apps {
		data, digest, err := c.bundle(a.v)
		if err == nil { // a bundle that is too large is reported once a site needs it
			r.Bundles[digest] = data
			r.Sites[s.name] = append(r.Sites[s.name], AppAt{App: a.v.app.Name, Digest: digest, Variables: a.values})
		}
	}
	c.sites, c.step.r = []*place{s}, r
}

func ownerOf(app *repo.App) string {
	if app.Team == nil {
		return "the platform"
	}
	return "team " + app.Team.Name
}

func (c *ownersCheck) pushes(app *repo.App) bool { return app.Team == c.pusher }

// concerns reports whether the pusher is told about a team. The platform is told about all.
func (c *ownersCheck) concerns(t *repo.Team) bool {
	return t != nil && (c.pusher == nil || c.pusher == t)
}

// changes reports whether the commit gives a site another bundle or other values for an app.
func (c *ownersCheck) changes(site string, a AppAt) bool {
	if a.Digest != c.step.previous.Sites[site][a.App] {
		return true
	}
	old, known := c.step.previous.valuesAt(site, a.App)
	return known && !c.step.compared.same(old, a.Variables)
}

// run leaves its results in findings and warnings. ownPrevious is the previous release with only the pusher's apps.
func (c *ownersCheck) run(own *work, ownPrevious Index) {
	references := *c.step
	references.previous = ownPrevious
	c.warnings = references.referenceWarnings()
	c.checkConflicts()
	for _, t := range c.fleet.Teams {
		if c.concerns(t) && len(t.Spec.Quota) > 0 {
			c.warnOfQuota(t)
		}
	}
	c.warnOfSharedNamespaces()
	c.warnOfWideAntiAffinity()
	c.warnOfJointCapacity(own.shortfalls)
}

// warnOfSharedNamespaces finds an autoscaler of one owner for a workload of another.
func (c *ownersCheck) warnOfSharedNamespaces() {
	checked := map[string]bool{}
	for _, s := range c.sites {
		if checked[s.lineup] {
			continue
		}
		checked[s.lineup] = true
		var objects []placed
		for _, a := range s.apps {
			for _, o := range a.v.objects {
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
	unranked := slices.DeleteFunc(slices.Clone(c.sites), (*place).ranksOwners)
	for _, v := range c.variants {
		if len(unranked) == 0 || !c.concerns(v.app.Team) {
			continue
		}
		for _, o := range v.all() {
			for _, p := range team.WideAntiAffinity(&v.app.Team.Team, &unstructured.Unstructured{Object: o.data}) {
				sites := slices.DeleteFunc(slices.Clone(unranked), func(s *place) bool {
					return !slices.ContainsFunc(s.apps, func(a *onSite) bool { return a.v == v })
				})
				if where := atUnranked(sites); where != "" {
					c.warnOf(namedFinding(o, p.Path, "can keep other owners' pods off a node "+where,
						"upgrade the older sites, or in the team's app "+p.Try))
				}
			}
		}
	}
}

// warnOfJointCapacity reports the shortfalls that the pusher's apps do not have alone.
func (c *ownersCheck) warnOfJointCapacity(alone []shortfallAt) {
	for _, s := range c.findShortfalls() {
		known := slices.ContainsFunc(alone, func(a shortfallAt) bool {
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

// ranksOwners reports whether a site does what wire.CapabilityOwners describes. An adopted cluster has its own
// scheduler, load balancer and storage.
func (s *place) ranksOwners() bool {
	return !s.adopted && (s.level == nil || *s.level >= wire.CapabilityOwners)
}

// atUnranked names those of the sites that do not rank owners, or returns "". Sites without teams' apps do not count.
func atUnranked(sites []*place) string {
	var names []string
	for _, s := range sites {
		if !s.ranksOwners() && (s.level == nil || *s.level >= wire.CapabilityTeams) {
			names = append(names, s.name)
		}
	}
	if len(names) == 0 {
		return ""
	}
	return fmt.Sprintf("at %s of version 0.4 or in an adopted cluster (%s)", prose.Count(len(names), "site"), someOf(names))
}

func onSites(sites []*place) string {
	if sites[0].name == "" {
		return "on a future site"
	}
	var names []string
	for _, s := range sites {
		names = append(names, s.name)
	}
	return fmt.Sprintf("on %s (%s)", prose.Count(len(names), "site"), someOf(names))
}
