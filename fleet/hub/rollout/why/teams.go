package why

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/access/teamview"
	"github.com/atollhq/atoll/internal/remedy"
)

// hidePlatform removes the platform's words from the main rollouts, which answer for apps without a current rollout.
func (f *facts) hidePlatform() {
	f.ledger = f.ledger.Clone()
	for _, r := range f.ledger.Active {
		if r.IsMain() {
			r.Spec.Reason, r.Status.Message = "", "the platform's rollout has not ended"
		}
	}
}

// answerTeam answers app by app, because the answer for a whole site names every team's apps and rollouts.
func (s *Service) answerTeam(ctx context.Context, scope access.Scope, f *facts, app string) (out hubapi.Why, err error) {
	f.hidePlatform()
	if f.object, err = teamview.Site(ctx, s.Sites, scope, f.object); err != nil {
		return out, err
	}
	var lines []string
	for _, own := range scope.AppsAt(f.object.Labels) {
		if out, err = s.answer(ctx, f, own); err != nil { // the error may suggest another team's app
			out.Why = "the hub has not made the rollout of this app yet"
		}
		if own == app {
			return out, nil
		}
		lines = append(lines, own+": "+strings.TrimPrefix(out.Why, own+": "))
	}
	if app != "" {
		return out, remedy.Wrap(fmt.Errorf("%w as %q", errNoApp, app), "see atoll fleet app list")
	}
	st, why := &f.object.Status, cmp.Or(strings.Join(lines, "\n"), "your team has no apps yet")
	return hubapi.Why{Site: f.object.Name, Desired: st.Desired, Current: st.Current, Newest: f.ledger.Newest(), Why: why}, nil
}
