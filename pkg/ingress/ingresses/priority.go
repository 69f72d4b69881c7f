package ingresses

import (
	"cmp"
	"slices"

	"github.com/atollhq/atoll/pkg/ingress/route"
)

// priorityOf returns the priority that Traefik 3.7 gives a path: that of the annotation, or else the length of the rule
// that Traefik writes for the host and the path.
func priorityOf(host route.Host, e entry) int {
	matcher := "PathPrefix"
	switch e.rule.Match.Path.Type {
	case route.PathExact:
		matcher = "Path"
	case route.PathRegex:
		matcher = "PathRegexp"
	}
	rule := matcher + "(`" + e.path + "`)"
	if host != route.AnyHost {
		rule += " && Host(`" + string(host) + "`)"
	}
	return cmp.Or(e.owner.options.Priority, len(rule))
}

func (e entry) statesPriority() bool { return e.owner.options.Priority != 0 }

// sortByPriority reorders entries that are in the order of the Ingress API. Paths without the annotation keep that
// order unless a stated priority lies between theirs. Sorting all by length, as Traefik does, would let one annotated
// Ingress put every Prefix path before the same Exact path.
func sortByPriority(entries []entry) {
	var stated []int
	for i, e := range entries {
		entries[i].position = i
		if e.statesPriority() {
			stated = append(stated, e.priority)
		}
	}
	if len(stated) == 0 {
		return
	}
	slices.Sort(stated)
	rank := func(e entry) int {
		below, tied := slices.BinarySearch(stated, e.priority)
		if tied {
			return 2*below + 1
		}
		return 2 * below
	}
	slices.SortStableFunc(entries, func(a, b entry) int { return cmp.Compare(rank(b), rank(a)) })
	restorePlatform(entries)
	reportHidden(entries)
}

// restorePlatform moves each path of the platform back in front of a team's path that has overtaken it and would take
// its requests.
func restorePlatform(entries []entry) {
	for i, e := range entries {
		first := slices.IndexFunc(entries[:i], func(other entry) bool {
			same := other.position > e.position && other.rule.Match.Path == e.rule.Match.Path
			return other.owner.ofTeam && !e.owner.ofTeam && (same || other.hides(e))
		})
		if first >= 0 {
			copy(entries[first+1:], entries[first:i])
			entries[first] = e
		}
	}
}

// reportHidden warns of paths that get no request because of a priority. A path that restricts access moves back in
// front, because the wider path usually leads to the same pods.
func reportHidden(entries []entry) {
	for i, e := range entries {
		first := slices.IndexFunc(entries[:i], func(other entry) bool { return other.hides(e) })
		if first < 0 {
			continue
		}
		wider, o, outcome := entries[first], e.owner.options, "gets no request"
		if e.owner.blocked || o.Auth.Enabled() || e.rule.ClientCert != nil || len(o.AllowSources)+len(o.DenySources) > 0 {
			outcome = "is tried first only because it restricts access"
			copy(entries[first+1:], entries[first:i])
			entries[first] = e
		}
		e.owner.warn("PathHidden", "%s%s %s: its priority is %d, and %s of %s has %d; set router.priority above that",
			e.host, e.path, outcome, e.priority, wider.path, wider.owner.name(), wider.priority)
	}
}

// hides reports whether e, having overtaken another path, takes all of that path's requests.
func (e entry) hides(other entry) bool {
	own, theirs := e.rule.Match.Path, other.rule.Match.Path
	conflict := e.host == other.host && own == theirs // claim reports that
	return e.position > other.position && !conflict && sharePort(e.owner.options, other.owner.options) &&
		matches(own, other.path) && (theirs.Type == route.PathExact || matches(own, other.path+"/x"))
}
