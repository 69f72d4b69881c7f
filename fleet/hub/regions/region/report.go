package region

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/hub/alert"
	"github.com/atollhq/atoll/fleet/internal/kinds"
)

const (
	slowEvery = 5 * time.Second
	// maxFindings keeps a report within regionapi.MaxMessageBytes when everything fails.
	maxFindings = 50_000
)

var errStarting = errors.New("the region's hub is starting")

// slowFacts take too long to gather for every sync. Only the link's calls use them.
type slowFacts struct {
	at       time.Time
	apps     map[string]api.AppCounts
	teamKeys map[string]string
	findings []byte
}

// activeRollout is one of assignment.Ledger.Active.
type activeRollout struct {
	object *api.Rollout
	regionapi.Rollout
}

// active returns the newest release that has rollouts, and the active rollouts. It returns none while the cache lacks one.
func (r *Region) active() (regionapi.Release, []activeRollout, error) {
	ledger := r.cfg.Ledger()
	cached, ok := r.cfg.Rollouts()
	if ledger.Loading || !ok {
		return regionapi.Release{}, nil, errStarting
	}
	release := regionapi.Release{Name: ledger.Newest(), Commit: r.cfg.Catalog.Get(ledger.Newest()).Commit}
	var all []activeRollout
	for _, one := range ledger.Active {
		i := slices.IndexFunc(cached, func(o *api.Rollout) bool { return o.Name == one.Name })
		if i < 0 {
			return release, nil, nil
		}
		apps := one.Apps
		if one.IsConvertedCatchAll() {
			// A catch-all that was undone is converted with all apps, changed or not. The parent would wait for it in
			// the rollouts of every app, so only the changed ones are reported.
			apps = slices.DeleteFunc(slices.Clone(apps), func(app string) bool { return !one.Changed[app] })
			if len(apps) == 0 && one.Spec.Release != release.Name {
				continue
			}
		}
		described := describe(cached[i], apps)
		if described.StoppedBy == regionapi.ByParent && stoppedBefore(cached[i], release.Name) {
			described.StoppedBy = regionapi.ByEarlier
		}
		all = append(all, activeRollout{cached[i], described})
	}
	return release, all, nil
}

// describe goes by the spec where the status lags behind it, or the parent would take an old state for the answer to
// its order. apps are those that the rollout owns.
func describe(o *api.Rollout, apps []string) regionapi.Rollout {
	st := &o.Status
	out := regionapi.Rollout{
		Name: o.Name, Release: o.Spec.Release, Apps: apps, CatchAll: len(apps) == 0,
		State: st.State, Message: st.Message, Counts: st.Totals, FailedEverywhere: st.FailedEverywhere(),
	}
	wasStopped := st.State == api.RolloutHeld || st.State == api.RolloutHalted || st.State == api.RolloutUndone
	if st.State == "" || stopped(o) != wasStopped {
		out.State, out.Message = api.RolloutRunning, "its rollout is being updated"
		return out
	}
	out.FailedApps = st.FailedApps
	switch {
	case !wasStopped:
	case o.Annotations[annotationStop] != "":
		out.StoppedBy = regionapi.ByParent
	case repeatsStop(o):
		out.StoppedBy = regionapi.ByEarlier
	default:
		out.StoppedBy = regionapi.ByRegion
	}
	return out
}

// State implements regionlink.Source.
func (r *Region) State(ctx context.Context) (*regionapi.State, error) {
	release, rollouts, err := r.active()
	if err != nil {
		return nil, err
	}
	if time.Since(r.slow.at) > slowEvery {
		r.slow.at = time.Now()
		if err := r.gather(ctx); err != nil {
			r.cfg.Log.Debug("the parent gets earlier alerts and counts of apps", "err", err)
		}
	}
	state := &regionapi.State{Hub: r.cfg.Hub, Release: release, Apps: r.slow.apps, TeamRecipients: r.slow.teamKeys}
	for _, one := range rollouts {
		state.Rollouts = append(state.Rollouts, one.Rollout)
	}
	if refused := r.refusal.Load(); refused != nil {
		state.Refused, state.Refusal = refused.release.Name, refused.text
	}
	return state, nil
}

func (r *Region) gather(ctx context.Context) error {
	apps, err := kinds.List[api.App](ctx, r.cfg.Objects, metav1.ListOptions{ResourceVersion: "0"})
	if err != nil {
		return err
	}
	r.slow.apps = make(map[string]api.AppCounts, len(apps))
	for i := range apps {
		r.slow.apps[apps[i].Name] = apps[i].Status.Sites
	}
	teams, err := kinds.List[api.Team](ctx, r.cfg.Objects, metav1.ListOptions{ResourceVersion: "0"})
	if err != nil {
		return err
	}
	r.slow.teamKeys = make(map[string]string, len(teams))
	for i := range teams {
		r.slow.teamKeys[teams[i].Name] = r.cfg.Keys.ForTeam(teams[i].Name).Recipient()
	}
	found, err := r.cfg.Findings(ctx)
	if err != nil {
		return err
	}
	r.slow.findings, err = json.Marshal(forParent(found))
	return err
}

// forParent drops the findings about rollouts and the link, of which the parent has its own. It sorts the others,
// critical ones first.
func forParent(found []alert.Finding) []alert.Finding {
	out := []alert.Finding{}
	for _, f := range found {
		if f.Type != alertapi.RolloutHalted && f.Type != alertapi.RolloutAwaitingApproval && f.Type != alertapi.RegionLost {
			f.Labels = nil // the site's row has them
			out = append(out, f)
		}
	}
	rank := map[bool]int{true: 0, false: 1}
	slices.SortFunc(out, func(a, b alert.Finding) int {
		return cmp.Or(rank[a.Critical]-rank[b.Critical], cmp.Compare(a.Site, b.Site), cmp.Compare(a.Type, b.Type), cmp.Compare(a.Subject, b.Subject))
	})
	return out[:min(len(out), maxFindings)]
}

// Findings implements regionlink.Source.
func (r *Region) Findings(context.Context) []byte { return r.slow.findings }

// Sites implements regionlink.Source.
func (r *Region) Sites() ([]*api.Site, int64) { return r.cfg.Sites.AllRemembered() }
