package alert

import (
	"cmp"
	"hash/fnv"
	"maps"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/internal/printable"
)

// Filter is what one reader or receiver gets to know. The zero value is everything.
type Filter struct {
	// Sites takes a site's labels. If it is set, alerts about the hub are left out, and those about rollouts unless
	// Rollouts is set.
	Sites    func(labels map[string]string) bool
	Rollouts bool
	Types    []string // all when empty
	Site     string   // if set, only the problems of this site
	// Also takes further problems, whatever Sites and Rollouts say. labels are those of the problem's site. It may be nil.
	Also func(key Key, labels map[string]string) bool
}

func (f Filter) takes(m *Member) bool {
	switch {
	case f.Site != "" && f.Site != m.Site:
		return false
	case f.Sites == nil, f.Also != nil && (m.Site == "" || !m.seen.IsZero()) && f.Also(m.Key, m.labels):
		return true
	case m.Site == "" && m.Type != alertapi.RegionLost && m.Type != alertapi.RegionFailing: // those have the region's label
		return f.Rollouts && (m.Type == alertapi.RolloutHalted || m.Type == alertapi.RolloutAwaitingApproval)
	}
	return !m.seen.IsZero() && f.Sites(m.labels) // labels are not stored
}

// View is an alert as far as a filter takes its problems. Counts and texts tell nothing of the others.
type View struct {
	alertapi.Alert
	// Digest changes when a problem joins or leaves.
	Digest uint64 `json:"digest,string"`
}

// Views returns the firing alerts, critical ones first and then the newest. Each lists at most maxProblems.
func (s *State) Views(filter Filter, maxProblems int) []View {
	var views []View
	for _, g := range s.Groups {
		if len(filter.Types) > 0 && !slices.Contains(filter.Types, g.Scope.Type) {
			continue
		}
		if v := g.view(filter, max(maxProblems, 1)); v.Count > 0 {
			views = append(views, v)
		}
	}
	slices.SortStableFunc(views, func(a, b View) int {
		return cmp.Or(strings.Compare(a.Severity, b.Severity), b.Since.Compare(a.Since)) // "critical" sorts before "warning"
	})
	return views
}

func (g *Group) view(filter Filter, maxProblems int) View {
	v := View{Alert: alertapi.Alert{ID: g.ID, Type: g.Scope.Type, Severity: alertapi.Warning}}
	digest, lastSite := fnv.New64a(), ""
	var line []byte
	var ownRemedy string
	var locked, newestAck, acknowledged int
	for _, m := range g.Members {
		if !filter.takes(m) {
			continue
		}
		if v.Count++; v.Count <= maxProblems {
			v.Problems = append(v.Problems, alertapi.Problem{Site: m.Site, Subject: printable.Line(m.Subject), Text: printable.Line(m.Text), Since: m.Since, Recovering: !m.gone.IsZero()})
		}
		if ownRemedy = m.Remedy; ownRemedy == lockedRemedy {
			locked++
		}
		if m.Ack != 0 {
			newestAck, acknowledged = max(newestAck, m.Ack), acknowledged+1
		}
		if m.Critical {
			v.Severity = alertapi.Critical
		}
		if v.Since.IsZero() || (!m.Since.IsZero() && m.Since.Before(v.Since)) {
			v.Since = m.Since
		}
		if m.Site != lastSite {
			if v.Sites, lastSite = v.Sites+1, m.Site; v.Sites == 1 {
				v.SiteLabels = maps.Clone(m.labels)
			}
			maps.DeleteFunc(v.SiteLabels, func(key, value string) bool { return m.labels[key] != value })
		}
		line = append(append(append(append(line[:0], m.Site...), 0), m.Subject...), 0)
		_, _ = digest.Write(line) // a hash takes every write
	}
	if v.Count == 0 {
		return v
	}
	v.Digest, v.Site = digest.Sum64(), g.Scope.Site
	if acknowledged == v.Count {
		ack := g.Acks[newestAck]
		ack.By, ack.Reason = printable.Line(ack.By), printable.Line(ack.Reason)
		v.Acknowledged = &ack
	}
	if IsHalt(v.Type) {
		describeHalt(&v.Alert, printable.Line(g.Scope.Cause))
		return v
	}
	if g.Scope.By == alone {
		v.Subject = v.Problems[0].Subject
	}
	v.Summary, v.Remedy, v.Path = printable.Line(summary(&v.Alert, g.Scope)), remedy(&v.Alert), path(&v.Alert)
	if (v.Count == 1 && ownRemedy != "") || locked == v.Count {
		v.Remedy = printable.Line(ownRemedy)
	} else if locked > 0 {
		v.Remedy = lockedRemedy + " For the others: " + v.Remedy
	}
	return v
}
