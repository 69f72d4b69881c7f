package check

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/team"
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// quotaCheck compares one team's quota with the workloads, claims and snapshots in the team's namespaces.
type quotaCheck struct {
	*Step
	team    *repo.Team
	charged map[wire.Digest]*charged
}

// charged is what counts against a quota in one bundle.
type charged struct {
	workloads []sizing
	storage   []*Object
	variables []string // on which the amounts depend
}

// excess is one way in which a quota is too small.
type excess struct {
	text, try string
	snapshots bool // the quota would do if snapshots did not count
}

func (c *ownersCheck) warnOfQuotas() {
	for _, t := range c.Fleet.Teams {
		if c.concerns(t) && len(t.Spec.Quota) > 0 {
			c.warnOfQuota(t)
		}
	}
}

// warnOfQuota covers the sites where the commit changes a team's bounds, or an app in the team's namespaces.
func (c *ownersCheck) warnOfQuota(t *repo.Team) {
	q := quotaCheck{c.Step, t, map[wire.Digest]*charged{}}
	counts := map[string]bool{}
	for _, app := range c.Fleet.Apps {
		counts[app.Name] = app.Team == t || app.GuardOf == t || slices.Contains(t.Spec.Namespaces, app.Namespace)
	}
	sites, known := map[excess][]*Site{}, map[string][]excess{}
	for _, s := range c.Sites {
		if !q.changesAny(s.Name, func(app string) bool { return counts[app] }) {
			continue
		}
		apps := slices.DeleteFunc(slices.Collect(q.After(s.Name)), func(a AppAt) bool { return !counts[a.App] })
		key := q.caseOf(s, apps)
		if _, done := known[key]; !done {
			known[key] = q.check(s, apps)
		}
		for _, e := range known[key] {
			sites[e] = append(sites[e], s)
		}
	}
	for _, e := range slices.SortedFunc(maps.Keys(sites), func(a, b excess) int { return cmp.Compare(a.text, b.text) }) {
		text := onSites(sites[e]) + ", " + e.text
		if adopted := inAdopted(sites[e]); adopted != "" && e.snapshots {
			text += "; snapshots do not count " + adopted
		}
		c.warn(fmt.Sprintf("%s\n  try: %s, or raise teams.%s.quota in the platform's %s", text, e.try, t.Name, repo.FleetFile))
	}
}

// caseOf is equal for sites with the same bundles, number of nodes, and values in what counts.
func (q quotaCheck) caseOf(s *Site, apps []AppAt) string {
	key := fmt.Append(nil, s.Nodes)
	for _, a := range apps {
		for _, at := range []AppAt{q.before(s, a), q.after(s, a)} {
			key = fmt.Append(key, ";", at.Digest)
			for _, name := range q.chargedIn(at.Digest).variables {
				key = fmt.Appendf(key, "%v\x00", at.Variables[name])
			}
		}
	}
	return string(key)
}

// before returns an app as the site was assigned it before the commit.
func (q quotaCheck) before(s *Site, a AppAt) AppAt {
	a.Digest = q.Before[s.Name][a.App]
	if old, known := q.ValuesBefore(s.Name, a.App); known {
		a.Variables = old
	}
	return a
}

func (q quotaCheck) after(s *Site, a AppAt) AppAt {
	if a.Unfit {
		return q.before(s, a)
	}
	return a
}

func (q quotaCheck) filled(a AppAt) manifest.Values {
	return manifest.ValuesIn(q.Bundle(a.Digest), a.Variables)
}

func (q quotaCheck) chargedIn(digest wire.Digest) *charged {
	if known := q.charged[digest]; known != nil {
		return known
	}
	c, v := &charged{}, q.variantOf(digest)
	for i, o := range v.all() {
		if s, ok := sizingOf(v, o); ok {
			s.brief = s.brief || i >= len(v.Objects)
			c.workloads = append(c.workloads, s)
			c.variables = slices.Concat(c.variables, s.variables, variablesAt(o, "spec", "strategy"), variablesAt(o, "spec", "updateStrategy"),
				variablesAt(o, "spec", "volumeClaimTemplates"))
		} else if o.is("", "PersistentVolumeClaim") || wire.Object(o.id()).IsSnapshot() {
			c.storage, c.variables = append(c.storage, o), append(c.variables, variablesAt(o, "spec")...)
		}
	}
	q.charged[digest] = c
	return c
}

func (q quotaCheck) check(s *Site, apps []AppAt) (all []excess) {
	guard := slices.IndexFunc(apps, func(a AppAt) bool { return a.App == team.GuardApp(q.team.Name) })
	if guard < 0 {
		return nil
	}
	for _, namespace := range q.team.Spec.Namespaces {
		hard, defaults := q.bounds(q.after(s, apps[guard]).Digest, namespace)
		_, earlier := q.bounds(q.before(s, apps[guard]).Digest, namespace)
		var pods []podShares
		for _, a := range apps {
			pods = append(pods, q.podsOf(s, a, namespace, earlier, defaults)...)
		}
		stored := q.storageOf(s, apps, namespace)
		for name, limit := range hard {
			for _, e := range append(podExcesses(pods, namespace, name, limit), stored.excesses(namespace, name, limit)...) {
				e.text = fmt.Sprintf("team %s has a quota of %s for %s, and %s", q.team.Name, &limit, name, e.text)
				all = append(all, e)
			}
		}
	}
	return all
}

// bounds returns what a guard sets for a namespace, which is nothing if the team does not have the namespace.
func (q quotaCheck) bounds(guard wire.Digest, namespace string) (corev1.ResourceList, []corev1.LimitRangeItem) {
	read := func(kind string, into any) {
		if m := q.Object(guard, manifest.ID{Kind: kind, Namespace: namespace, Name: team.ObjectName}); m != nil {
			manifest.Convert(m, into) // generated from the same type
		}
	}
	var quota corev1.ResourceQuota
	var limits corev1.LimitRange
	read("ResourceQuota", &quota)
	read("LimitRange", &limits)
	return quota.Spec.Hard, limits.Spec.Limits
}
