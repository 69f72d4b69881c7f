package alerting

import (
	"context"
	"maps"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/access"
	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/internal/alert"
	"github.com/atollhq/atoll/fleet/internal/alertapi"
)

// withTeams widens a filter by the problems of a scope's teams: those of their apps at the sites that selector takes
// and, if selector is empty, those of their rollouts and sources.
func (s *Service) withTeams(filter alert.Filter, scope access.Scope, selector labels.Selector) alert.Filter {
	if scope.TeamOnly() {
		filter.Sites, filter.Rollouts = func(map[string]string) bool { return false }, false
	}
	if len(scope.Teams()) == 0 {
		return filter
	}
	own := map[string]bool{}
	rollouts, _ := s.cfg.Rollouts() // no alert fires before they have been read
	for _, r := range rollouts {
		own[r.Name] = scope.TeamRole(r.Labels[api.LabelTeam]) > access.None
	}
	filter.Also = func(key alert.Key, set map[string]string) bool {
		switch key.Type {
		case alertapi.AppFailing, alertapi.AppWarning:
			return scope.SeesApp(set, key.Subject) && selector.Matches(labels.Set(set))
		case alertapi.RolloutHalted, alertapi.RolloutAwaitingApproval:
			return selector.Empty() && own[key.Subject]
		case alertapi.SourceFailing:
			return selector.Empty() && scope.TeamRole(key.Subject) > access.None
		}
		return false
	}
	return filter
}

// receiverFilter is filterOf, with a Receiver's team.
func (s *Service) receiverFilter(r *api.Receiver) alert.Filter {
	if r.Spec.Team == "" {
		return filterOf(r)
	}
	var sites metav1.LabelSelector
	if r.Spec.Selector != nil {
		sites = *r.Spec.Selector
		sites.MatchLabels = maps.Clone(sites.MatchLabels)
		delete(sites.MatchLabels, api.LabelTeam) // admission adds it for hubs of older versions
	}
	selector, err := metav1.LabelSelectorAsSelector(&sites)
	if err != nil { // as in filterOf
		selector = labels.Nothing()
	}
	return s.withTeams(alert.Filter{Types: r.Spec.Alerts}, s.cfg.Rules.OfTeam(r.Spec.Team), selector)
}

// Reader answers the dashboard for one user who is in a team. Its methods ignore the dashboard's own filter of sites.
type Reader struct {
	Service *Service
	Scope   access.Scope
}

func (r Reader) filter() alert.Filter {
	sees := func(set map[string]string) bool { return r.Scope.Allows(access.View, set) }
	return r.Service.withTeams(alert.Filter{Sites: sees, Rollouts: true}, r.Scope, labels.Everything())
}

// List implements dashboard.Alerts.
func (r Reader) List(ctx context.Context, _ func(map[string]string) bool) (alertapi.List, error) {
	return r.Service.listFor(ctx, r.filter(), r.Scope)
}

// Summary is a dashboard.AlertSummary.
func (r Reader) Summary(func(map[string]string) bool) alertapi.Summary {
	alerts, _ := r.Service.firing(r.filter(), 1)
	return alertapi.Summarize(alerts)
}

// listFor is list, and counts for a team's user only the team's Receivers.
func (s *Service) listFor(ctx context.Context, filter alert.Filter, scope access.Scope) (alertapi.List, error) {
	list, err := s.list(ctx, filter)
	if scope.TeamOnly() {
		receivers, _, _ := s.receivers.get()
		list.Receivers = 0
		for _, r := range receivers {
			if scope.SeesTeam(r.Spec.Team) {
				list.Receivers++
			}
		}
	}
	return list, err
}
