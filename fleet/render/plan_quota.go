package render

import (
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/podneeds"
	"github.com/atollhq/atoll/fleet/internal/team"
	"github.com/atollhq/atoll/fleet/repo"
)

// quotaCheck compares one team's quota with the workloads in the team's namespaces.
type quotaCheck struct {
	*comparison
	team    *repo.Team
	sizings map[wire.Digest][]sizing
}

// quotaWarnings covers the sites where the commit changes a team's bounds, or an app in the team's namespaces.
func (c *comparison) quotaWarnings(fleet *repo.Fleet, t *repo.Team) []string {
	q := quotaCheck{c, t, map[wire.Digest][]sizing{}}
	counts := map[string]bool{}
	for _, app := range fleet.Apps {
		counts[app.Name] = app.TeamName() == t.Name || app.GuardOf == t || slices.Contains(t.Spec.Namespaces, app.Namespace)
	}
	warnings, known := siteWarnings{}, map[string][]siteWarning{}
	for site, all := range c.r.Sites {
		if !slices.ContainsFunc(all, func(a AppAt) bool { return counts[a.App] && a.Digest != c.previous.Sites[site][a.App] }) {
			continue
		}
		apps := slices.DeleteFunc(slices.Clone(all), func(a AppAt) bool { return !counts[a.App] })
		key := q.caseOf(site, apps)
		if _, done := known[key]; !done {
			known[key] = q.check(site, apps)
		}
		for _, w := range known[key] {
			warnings[w]++
		}
	}
	return warnings.texts()
}

// caseOf is equal for sites with the same bundles, and the same values in resources and replicas.
func (q quotaCheck) caseOf(site string, apps []AppAt) string {
	var key []byte
	for _, a := range apps {
		digest := q.bundleAt(site, a)
		key = fmt.Append(key, q.previous.Sites[site][a.App], ">", digest, ";")
		for _, s := range q.sizingsIn(digest) {
			for _, name := range s.variables {
				key = fmt.Appendf(key, "%v\x00", a.Variables[name])
			}
		}
	}
	return string(key)
}

func (q quotaCheck) sizingsIn(digest wire.Digest) []sizing {
	if _, known := q.sizings[digest]; !known {
		q.sizings[digest] = sizingsOf(&variant{objects: slices.Collect(maps.Values(q.contents(digest).objects))})
	}
	return q.sizings[digest]
}

// podShares are what each pod of a workload counts against a quota: as the pod runs, and once it is replaced.
type podShares struct {
	replicas          int64
	running, replaced corev1.ResourceList
}

func (q quotaCheck) check(site string, apps []AppAt) (warnings []siteWarning) {
	guard := slices.IndexFunc(apps, func(a AppAt) bool { return a.App == team.GuardApp(q.team.Name) })
	if guard < 0 {
		return nil
	}
	for _, namespace := range q.team.Spec.Namespaces {
		hard, defaults := q.bounds(q.bundleAt(site, apps[guard]), namespace)
		_, earlier := q.bounds(q.previous.Sites[site][apps[guard].App], namespace)
		var pods []podShares
		for _, a := range apps {
			digest, started := q.bundleAt(site, a), defaults
			if digest == q.previous.Sites[site][a.App] {
				started = earlier
			}
			for _, s := range q.sizingsIn(digest) {
				replicas, spec := s.read(valuesIn(q.contents(digest).bundle, a.Variables))
				if replicas > 0 && s.id().Namespace == namespace {
					pods = append(pods, podShares{replicas, podneeds.Share(spec, started...), podneeds.Share(spec, defaults...)})
				}
			}
		}
		for name, limit := range hard {
			text := fmt.Sprintf("team %s has a quota of %s for %s, and the pods in namespace %s ", q.team.Name, &limit, name, namespace)
			try := fmt.Sprintf("raise teams.%s.quota in the platform's %s, or first ", q.team.Name, repo.FleetFile)
			switch all, one := afterReplacing(pods, name); {
			case all.Cmp(limit) > 0:
				warnings = append(warnings, siteWarning{text + "need " + all.String(), try + "lower resources or replicas"})
			case one.Cmp(limit) > 0:
				warnings = append(warnings, siteWarning{
					text + "run with the former quota's defaults, so that replacing one needs " + one.String(),
					try + "release the workloads with resources of their own",
				})
			}
		}
	}
	return warnings
}

// afterReplacing returns the use of a resource once all pods are replaced, and the highest use once a single one is.
func afterReplacing(pods []podShares, name corev1.ResourceName) (all, one resource.Quantity) {
	var running resource.Quantity
	for _, p := range pods {
		for range p.replicas {
			all.Add(p.replaced[name])
			running.Add(p.running[name])
		}
	}
	for _, p := range pods {
		use := running.DeepCopy()
		use.Sub(p.running[name])
		use.Add(p.replaced[name])
		if use.Cmp(one) > 0 {
			one = use
		}
	}
	return all, one
}

// bounds returns what a guard sets for a namespace, which is nothing if the team does not have the namespace.
func (q quotaCheck) bounds(guard wire.Digest, namespace string) (corev1.ResourceList, []corev1.LimitRangeItem) {
	read := func(kind string, into any) {
		if o := q.contents(guard).objects[id{Kind: kind, Namespace: namespace, Name: team.ObjectName}]; o != nil {
			convert(o.data, into) // generated from the same type
		}
	}
	var quota corev1.ResourceQuota
	var limits corev1.LimitRange
	read("ResourceQuota", &quota)
	read("LimitRange", &limits)
	return quota.Spec.Hard, limits.Spec.Limits
}
