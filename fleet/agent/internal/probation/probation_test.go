package probation_test

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/fleet/agent/internal/probation"
	"github.com/atollhq/atoll/fleet/agent/internal/records"
	"github.com/atollhq/atoll/fleet/agent/internal/records/recordstest"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/blame"
)

// site plays the activator and the worker for one app, in fake time.
type site struct {
	*testing.T
	probation.Observation
	judge  *probation.Judge
	kv     records.KV
	active wire.App
	phase  probation.Phase
}

func (s *site) boot() {
	s.judge = probation.New(probation.Config{
		KV: s.kv, Times: s.Times, Log: slog.New(slog.DiscardHandler),
		Phase: func(string, bool) probation.Phase { return s.phase },
	})
}

func (s *site) push(version string) {
	before := s.active
	s.active = wire.App{Name: "till", Bundle: wire.Digest(version)}
	change := records.Probation{App: "till", Before: &before, Key: s.active.Key(), Bundle: s.active.Bundle}
	if err := s.judge.Begin(s.Context(), []records.Probation{change}, false); err != nil {
		s.Fatal(err)
	}
}

func (s *site) live(seconds int, state wire.TradeState, cause string) {
	s.Trade = wire.Trade{State: state, Cause: cause}
	for range seconds {
		time.Sleep(time.Second)
		s.judge.Observe(s.Observation)
		back, err := s.judge.Assess(s.Context(), map[string]wire.App{"till": s.active})
		if err != nil {
			s.Fatal(err)
		}
		if before := back["till"]; before != nil {
			s.active = *before
		}
	}
}

func (s *site) sells(seconds int) { s.live(seconds, wire.CanTrade, "") }
func (s *site) fails(seconds int) { s.live(seconds, wire.CannotTrade, "CheckFailed") }
func (s *site) nodeDies()         { s.fails(14); s.Down = []string{"n2"} }

func (s *site) outcome() string {
	p, listed := s.judge.Statuses()["till"]
	switch {
	case p.RolledBack:
		return "back at " + string(s.active.Bundle)
	case listed:
		return "undecided"
	}
	return "runs " + string(s.active.Bundle)
}

func TestVerdictDecides(t *testing.T) {
	for _, row := range []struct {
		name, want string
		story      func(*site)
	}{
		{"checks may not have noticed yet", "undecided", func(s *site) { s.push("2"); s.sells(34) }},
		{"good", "runs 2", func(s *site) { s.push("2"); s.sells(37) }},
		{"closes the shop", "back at 1", func(s *site) { s.push("2"); s.sells(20); s.fails(22) }},
		{"a short outage", "runs 2", func(s *site) { s.push("2"); s.fails(15); s.sells(37) }},
		{"opens and closes by turns", "back at 1", func(s *site) { s.push("2"); s.fails(12); s.sells(20); s.fails(12) }},
		{"no verdict", "undecided", func(s *site) { s.push("2"); s.live(600, wire.TradeUnknown, "NotAssessed") }},
		{"closes the shop minutes later", "back at 1", func(s *site) { s.push("2"); s.sells(200); s.fails(22) }},
		{"an outage after the deadline", "runs 2", func(s *site) { s.push("2"); s.sells(310); s.fails(600) }},
		{"the release before had passed", "back at 2", func(s *site) { s.push("2"); s.sells(40); s.push("3"); s.fails(22) }},
		{"the release before was undecided", "back at 1", func(s *site) { s.push("2"); s.fails(9); s.push("3"); s.fails(22) }},
		{"broken before", "runs 2", func(s *site) { s.fails(60); s.push("2"); s.fails(600) }},
		{"a node dies at once", "runs 2", func(s *site) { s.push("2"); s.nodeDies(); s.fails(90); s.sells(37) }},
		{"a node dies in the bake", "runs 2", func(s *site) { s.push("2"); s.sells(40); s.nodeDies(); s.fails(600) }},
		{"bad beside a dead node", "back at 1", func(s *site) { s.nodeDies(); s.sells(40); s.push("2"); s.fails(22) }},
		{"bad while a node dies", "back at 1", func(s *site) { s.push("2"); s.nodeDies(); s.fails(205) }},
		{"a power cut", "runs 2", func(s *site) { s.push("2"); s.boot(); s.fails(90); s.sells(37) }},
		{"bad across a power cut", "back at 1", func(s *site) { s.push("2"); s.boot(); s.fails(205) }},
		{"maintenance", "undecided", func(s *site) { s.push("2"); s.Disturbed = true; s.fails(900) }},
		{"a volume fails", "undecided", func(s *site) { s.push("2"); s.live(90, wire.CannotTrade, "VolumeUnavailable") }},
		{"a slow restart", "runs 2", func(s *site) {
			s.phase = probation.Starting
			s.push("2")
			s.fails(200)
			s.phase = probation.Started
			s.fails(10)
			s.sells(37)
		}},
	} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSite(t)
				s.sells(60)
				if row.story(s); s.outcome() != row.want {
					t.Errorf("%s, want %s", s.outcome(), row.want)
				}
			})
		})
	}
}

func newSite(t *testing.T) *site {
	s := &site{T: t, kv: recordstest.NewKV(), active: wire.App{Name: "till", Bundle: "1"}, phase: probation.Started}
	s.Times = blame.For(blame.Unit, 0)
	s.boot()
	return s
}

// A shop that is switched on in the morning must not take the night's release for a fix.
func TestReleaseWaitsForABootingSite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		if s.fails(120); !s.judge.MayReopen() {
			t.Error("the site counts as broken two minutes after its boot")
		}
		if s.fails(61); s.judge.MayReopen() {
			t.Error("a fix still waits after three minutes")
		}
	})
}

func TestAChangeOfAnAppThatStayedIsACorrectionOnlyAtAClosedSite(t *testing.T) {
	for _, reopens := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t)
			for _, app := range []string{"db", "policy"} {
				p := records.Probation{App: app, Key: "2", Group: "g", Failure: "closed", Progress: wire.Progress{Hold: app == "db"}}
				if err := p.Write(t.Context(), s.kv, 0); err != nil {
					t.Fatal(err)
				}
			}
			if s.fails(5); reopens {
				s.sells(5)
			}
			err := s.judge.Retry(t.Context(), func(app, _ string) bool { return app == "db" })
			if rejects := s.judge.Rejects("policy", "2"); err != nil || rejects != reopens {
				t.Errorf("the site has reopened: %t, and rejects the policy: %t, %v", reopens, rejects, err)
			}
		})
	}
}
