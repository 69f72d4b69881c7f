package assignment

import (
	"errors"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// retryFleet is threeSites a day after all have rolled back, when a user asks for a retry.
type retryFleet struct {
	t     *testing.T
	l     *Ledger
	r     *Rollout
	seats []*sites.Seat
	now   time.Time
}

func newRetryFleet(t *testing.T) *retryFleet {
	f := &retryFleet{t: t, now: givenAt.Add(24 * time.Hour)}
	f.l, f.r, f.seats = threeSites(rollout.Done)
	f.r.Status.Since, f.r.Spec.Retries = givenAt.Add(time.Hour), map[string]metav1.Time{}
	for _, s := range f.seats {
		s.States[0].State, f.r.Spec.Retries[s.Site] = wire.StateRolledBack, metav1.NewTime(f.now)
	}
	return f
}

// step expects some sites to get their turn, and sends them the request.
func (f *retryFleet) step(want, note string) {
	f.t.Helper()
	got := stepAt(f.l, f.seats, f.now)
	if strings.Join(got.Retry, "") != want || !strings.Contains(got.RetryNote, note) {
		f.t.Fatalf("%v retry (%s), want %q (%s)", got.Retry, got.RetryNote, want, note)
	}
	for _, s := range f.seats {
		if terms, due := f.l.RetryTerms(s, f.r, f.now); due && strings.Contains(want, s.Site) {
			s.Terms, s.AppsGeneration, s.Generation = terms, 7, s.Generation+1
		}
	}
}

func (f *retryFleet) report(site int, state wire.State) {
	s := f.seats[site]
	s.Phase, s.Accepted, s.States[0].State = api.PhaseConnected, s.Generation, state
}

func TestARetryKeepsToWavesAndSlots(t *testing.T) {
	f := newRetryFleet(t)
	f.r.Policy.Waves[0].AtOnce = 1
	f.step("a", "2 waiting")
	f.step("", "1 trying")
	f.report(0, wire.StateProgressing)
	f.step("", "1 trying")
	f.report(0, wire.StateHealthy)
	f.step("b", "1 healthy")
	f.report(1, wire.StateRolledBack)
	f.step("", "1 failed again, 1 stopped")
	f.r.Spec.Retries["c"] = metav1.NewTime(f.now.Add(time.Second))
	f.step("c", "1 trying")
}

func TestARetryWaitsForTheWindowAndTheSite(t *testing.T) {
	f := newRetryFleet(t)
	f.l.Windows, f.seats[0].Phase = nightly().Windows, api.PhaseAway
	f.step("", "3 waiting")
	f.now = f.now.Add(15 * time.Hour)
	f.step("b", "2 waiting")
	f.report(1, wire.StateHealthy)
	f.step("c", "1 waiting")
	f.report(0, wire.StateRolledBack)
	f.step("a", "2 trying")
}

func TestAHaltDoesNotWithholdARetry(t *testing.T) {
	for override, want := range map[bool]wire.Activation{false: wire.ActivateInWindow, true: wire.ActivateNow} {
		f := newRetryFleet(t)
		f.r.Status.State, f.r.Policy.Hold, f.r.Spec.Override = rollout.Halted, true, override
		f.step("ab", "2 trying")
		f.report(0, wire.StatePending)
		s := f.seats[0]
		s.States[0].Wait = wire.WaitStaging
		if got := f.l.Terms(s); got.Gates["pos"].Activation != want || got.Retries["pos"].RequestedAt != f.now.Unix() {
			t.Errorf("override %t: %+v", override, got)
		}
		f.r.Spec.Retries = nil
		if got := f.l.Terms(s); got.Gates["pos"].Activation != wire.ActivateWithheld || len(got.Retries) > 0 {
			t.Errorf("override %t, after a hold: %+v", override, got)
		}
	}
}

func TestCheckRetry(t *testing.T) {
	for name, row := range map[string]struct {
		edit func(*sites.Seat)
		want error
	}{
		"rolled back":       {func(*sites.Seat) {}, nil},
		"outdated":          {func(s *sites.Seat) { s.Outdated = true }, ErrTooOldToRetry},
		"suspended":         {func(s *sites.Seat) { s.Suspend = true }, errNotEligible},
		"in a later wave":   {func(s *sites.Seat) { s.Release = "r-000001" }, ErrNotAssigned},
		"on its first try":  {func(s *sites.Seat) { s.States[0].State = wire.StateProgressing }, errNotRolledBack},
		"cut off meanwhile": {func(s *sites.Seat) { s.States[0].State, s.Phase = wire.StateProgressing, api.PhaseAway }, nil},
	} {
		f := newRetryFleet(t)
		row.edit(f.seats[0])
		if got := f.r.CheckRetry(f.seats[0], false); !errors.Is(got, row.want) {
			t.Errorf("a site %s: %v, want %v", name, got, row.want)
		}
	}
}
