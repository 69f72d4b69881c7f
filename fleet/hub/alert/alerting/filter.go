package alerting

import (
	"cmp"
	"context"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/alert"
)

// filter takes the problems that a scope shows at the sites of a selector. Problems without a site, such as those of
// rollouts, need an empty selector.
func (s *Service) filter(scope access.Scope, selector labels.Selector) alert.Filter {
	filter := alert.Filter{Rollouts: selector.Empty() && !scope.TeamOnly()}
	if limited := scope.Bounded() && !scope.Everywhere(access.View); limited || !selector.Empty() {
		filter.Sites = func(set map[string]string) bool {
			return (!limited || scope.Allows(access.View, set)) && selector.Matches(labels.Set(set))
		}
	}
	if len(scope.Teams()) == 0 {
		return filter
	}
	own := map[string]bool{}
	rollouts, _ := s.cfg.Rollouts() // no alert fires before they have been read
	for _, r := range rollouts {
		own[r.Name] = scope.InTeam(r.Labels[api.LabelTeam])
	}
	filter.Also = func(key alert.Key, set map[string]string) bool {
		switch key.Type {
		case alertapi.AppFailing, alertapi.AppWarning:
			return scope.SeesApp(set, key.Subject) && selector.Matches(labels.Set(set))
		case alertapi.RolloutHalted, alertapi.RolloutAwaitingApproval:
			return selector.Empty() && own[key.Subject]
		case alertapi.SourceFailing:
			return selector.Empty() && scope.InTeam(key.Subject)
		}
		return false
	}
	return filter
}

// readerFilter takes the problems that a user may see and that a query selects.
func (s *Service) readerFilter(scope access.Scope, query alertapi.Query) (alert.Filter, error) {
	selector, err := query.Check()
	if err != nil {
		return alert.Filter{}, err
	}
	filter := s.filter(scope, selector)
	filter.Site = query.Site
	return filter, nil
}

func (s *Service) receiverFilter(r *api.Receiver) alert.Filter {
	scope, sites := access.Everything(), cmp.Or(r.Spec.Selector.DeepCopy(), &metav1.LabelSelector{})
	if r.Spec.Team != "" {
		scope = s.cfg.Rules.OfTeam(r.Spec.Team)
		delete(sites.MatchLabels, api.LabelTeam) // admission adds it for hubs of older versions
	}
	selector, err := metav1.LabelSelectorAsSelector(sites)
	if err != nil { // admission refuses it, and the sender reports one that a restore has brought
		selector = labels.Nothing()
	}
	filter := s.filter(scope, selector)
	filter.Types = r.Spec.Alerts
	return filter
}

// Reader answers the dashboard for one user who is in a team. Its methods ignore the dashboard's own filter of sites.
type Reader struct {
	Service *Service
	Scope   access.Scope
}

// List implements dashboard.Alerts.
func (r Reader) List(ctx context.Context, _ func(map[string]string) bool) (alertapi.List, error) {
	return r.Service.list(ctx, r.Service.filter(r.Scope, labels.Everything()), r.Scope)
}

// Summary is a dashboard.AlertSummary.
func (r Reader) Summary(func(map[string]string) bool) alertapi.Summary {
	alerts, _ := r.Service.firing(r.Service.filter(r.Scope, labels.Everything()), 1)
	return alertapi.Summarize(alerts)
}
