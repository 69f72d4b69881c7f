package sim

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/failurelog"
	"github.com/atollhq/atoll/fleet/internal/statustext"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/status"
)

// failure is the reason that a site gives for a failed app.
func (s *Sim) failure(app string) string {
	if !s.cfg.Verdicts {
		return "simulated failure"
	}
	return statustext.TradeFailure + failedCheck(app)
}

func failedCheck(app string) string { return "simulated check fails: " + app + " refuses sales" }

// verdict returns the verdict of a site with these apps, or nil if sites send none.
func (s *Sim) verdict(apps []wire.AppStatus) *wire.Trade {
	if !s.cfg.Verdicts {
		return nil
	}
	for _, a := range apps {
		if a.State != wire.StateDegraded && a.State != wire.StateProgressing {
			continue
		}
		closed := &wire.Trade{
			State: wire.CannotTrade, Cause: string(status.CheckFailed), Text: failedCheck(a.Name), Checks: 1,
			Remedy: "push a release without the text " + s.cfg.Bad,
		}
		if a.State == wire.StateProgressing {
			closed.Search = wire.Searching
		}
		return closed
	}
	return &wire.Trade{State: wire.CanTrade, Text: "simulated check passes", Checks: 1}
}

// stopTrading reports that a failing release runs, and waits until a site would roll that release back. An app that is
// rolled back already does not close the site again.
func (t *site) stopTrading(ctx context.Context, want *wire.Desired) {
	t.mu.Lock()
	apps, closes := t.judge(want, time.Now().UTC().Truncate(time.Second)), false
	for i, a := range apps {
		was, _ := find(t.apps, a.Name)
		if a.State == wire.StateRolledBack && (was.State != a.State || was.Wanted != a.Wanted) {
			apps[i].State, apps[i].Bundle = wire.StateProgressing, a.Wanted
			apps[i].Text, apps[i].Facts = failedCheck(a.Name), wire.AppFacts{Stated: true}
			closes = true
		}
	}
	if closes {
		t.now, t.apps = want, apps
		t.hash, t.trade = wire.StatesHash(apps), t.sim.verdict(apps)
	}
	t.mu.Unlock()
	if !closes {
		return
	}
	// A site rolls back without the hub, so neither a failed report nor a lost connection keeps the site closed.
	err := t.report(ctx, false)
	if err != nil {
		t.sim.note(err)
	}
	retry.Sleep(ctx, t.sim.cfg.ClosedFor)
}

// serveNoCluster answers a request for the site's Kubernetes API. A request for a failure's log gets its reason as an
// excerpt, because the hub takes a site that gives none for an old version.
func serveNoCluster(w http.ResponseWriter, r *http.Request) {
	const reason = "the site is simulated, and runs no containers"
	if !strings.HasSuffix(r.URL.Path, failurelog.HubPath) {
		// During discovery, kubectl shows the server's own words only for a refusal in plain text.
		http.Error(w, reason+"; `sudo make up` starts a real site", http.StatusForbidden)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(failurelog.Excerpt{Missing: reason}) // the hub reports an answer that is cut off
}
