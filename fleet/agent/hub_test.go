package agent_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/agent/agenttest"
	"github.com/atollhq/atoll/fleet/api/wire"
)

func (s *shop) online() bool {
	st := s.boxes[0].Status()
	return st.Channel != nil && st.Channel.Online
}

// A shop was closed for so long that its certificate has expired. Nobody has to do anything.
func TestExpiredCertificateRenewsByItself(t *testing.T) {
	s := openShop(t, 1)
	s.eventually("online", s.online)
	s.boxes[0].stop()
	s.hub.SetClock(400 * 24 * time.Hour)
	s.start(s.boxes[0], 0)
	s.eventually("online again", s.online)
	s.applied(s.hub.Push(t, s.name, nil, judged(s.name, "yes")))
}

func TestHubThatRefusesTheSiteIsATrouble(t *testing.T) {
	s := openShop(t, 1)
	s.eventually("online", s.online)
	if list := s.boxes[0].Troubles(); len(list) > 0 {
		t.Errorf("troubles of a site that is well: %v", list)
	}
	if _, err := s.hub.Enrol.Revoke(t.Context(), s.name, "a box was stolen", false); err != nil {
		t.Fatal(err)
	}
	s.eventually("it says so", func() bool {
		list := s.boxes[0].Troubles()
		return len(list) == 1 && strings.Contains(list[0].Error(), "a box was stolen")
	})
}

// Boxes lose their clock with their battery. That keeps them neither from the hub nor from its releases.
func TestClockADayBehind(t *testing.T) { clockIsWrong(t, 24*time.Hour) }
func TestClockADayAhead(t *testing.T)  { clockIsWrong(t, -24*time.Hour) }

func clockIsWrong(t *testing.T, hubAhead time.Duration) {
	hub := agenttest.Start(t)
	hub.SetClock(hubAhead)
	s := openShopAt(t, 1, hub, hub.Roots)
	s.applied(hub.Push(t, s.name, nil, judged(s.name, "yes")))
	s.applied(hub.Push(t, s.name, nil, judged(s.name, "yes, the next")))
	if s.till() != "yes, the next" {
		t.Errorf("the till says %q", s.till())
	}
}

// What the hub says of the line is kept when a release is fetched.
func TestBudgetOfTheLine(t *testing.T) {
	s := openShop(t, 1)
	s.hub.SetBudget(40 << 10)
	s.applied(s.hub.Push(t, s.name, nil, judged(s.name, "yes")))
	noise := map[string]any{}
	for i := range 3000 {
		noise[fmt.Sprint("k", i)] = string(wire.DigestOf([]byte(fmt.Sprint(i)))) // some 35 bytes each, when compressed
	}
	began := time.Now()
	s.applied(s.hub.Push(t, s.name, nil, bundle("noise", agenttest.ConfigMap(s.name, "noise", noise))))
	if took := time.Since(began); took < time.Second {
		t.Errorf("100 kB at 40 kB/s took %s", took)
	}
}

// A small change comes with the answer to the hello. The hub does not know which values a site has: where they change too, its patch does not fit.
func TestPatchOrFetch(t *testing.T) {
	s := openShop(t, 1)
	for _, step := range []struct {
		text, value string
		fetches     int64
	}{{"yes 1", "a", 1}, {"yes 2", "a", 1}, {"yes 3", "b", 2}, {"yes 4", "b", 2}} {
		b := judged(s.name, step.text+"${value}")
		b.Variables = map[string]wire.Variable{"value": {Type: wire.TypeString, Required: true}}
		s.applied(s.hub.Push(t, s.name, map[string]any{"value": step.value}, b))
		if s.till() != step.text+step.value || s.hub.Fetches() != step.fetches {
			t.Fatalf("%+v: the till says %q after %d fetches", step, s.till(), s.hub.Fetches())
		}
	}
}
