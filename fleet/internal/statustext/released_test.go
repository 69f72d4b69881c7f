package statustext_test

import (
	"encoding/json"
	"os"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/statustext"
)

// sentences are what released versions write, with the meaning of each.
type sentences struct {
	Apps []struct {
		Text, Wait, Rollback, Reason, Now, Warning string
		State                                      wire.State
		Metrics                                    wire.MetricsVerdict
		StoppedTrade                               bool
	}
	Halts []struct {
		Text, Where, Detail string
		InRegion            bool
	}
	Vouches []struct {
		Text string
		statustext.Vouch
	}
}

func released(t testing.TB) (s sentences) {
	t.Helper()
	data, err := os.ReadFile("../../../tests/compat/testdata/sentences.json")
	if err == nil {
		err = json.Unmarshal(data, &s)
	}
	if err != nil || len(s.Apps) == 0 || len(s.Halts) == 0 || len(s.Vouches) == 0 {
		t.Fatalf("read the released sentences: %v", err)
	}
	return s
}

func expect[T comparable](t *testing.T, of string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%q: got %#v, want %#v", of, got, want)
	}
}

func TestAppTextsOfReleases(t *testing.T) {
	stages := map[string]wire.Rollback{
		"begun": wire.RollingBack, "done": wire.RolledBackFully, "held": wire.NotRolledBack,
	}
	for _, s := range released(t).Apps {
		want := statustext.App{Rollback: stages[s.Rollback], Reason: s.Reason, Now: s.Now, Warning: s.Warning}
		got := statustext.Parse(s.Text).Activated()
		expect(t, s.Text, got, want)
		expect(t, s.Text, got.StoppedTrade(), s.StoppedTrade)
		expect(t, s.Text, got.Metrics(), s.Metrics)
		expect(t, s.Text, got.Rollback.Happens(), s.Rollback == "begun" || s.Rollback == "done")
		facts := statustext.WithFacts(wire.AppStatus{Text: s.Text}).Facts
		expect(t, s.Text, facts, wire.AppFacts{Rollback: want.Rollback, StoppedTrade: s.StoppedTrade, Warning: s.Warning, Metrics: facts.Metrics, Suspect: facts.Suspect})
		stated := wire.AppStatus{Text: s.Text, Facts: wire.AppFacts{Stated: true}}
		expect(t, s.Text, statustext.WithFacts(stated), stated)
		text := want.Format()
		if s.Wait != "" {
			text = statustext.Meanwhile(s.Wait, wire.AppStatus{State: s.State, Text: text})
		}
		expect(t, "Format", text, s.Text)
	}
}

func TestHaltsOfReleases(t *testing.T) {
	for _, s := range released(t).Halts {
		got, byHub := statustext.HubHalt(s.Text, "")
		expect(t, s.Text, byHub, true)
		expect(t, s.Text, got, statustext.Halt{Where: s.Where, Detail: s.Detail})
		expect(t, s.Text, got.InRegion(), s.InRegion)
		expect(t, "Format", got.Format(), s.Text)
		if s.InRegion {
			written := statustext.RegionHalt("east", "r-000002", "halted in wave canary: 1 of 1 site that answered failed")
			expect(t, s.Text, written, statustext.Halt{Where: s.Where})
		}
	}
}

func TestVouchesOfReleases(t *testing.T) {
	for _, s := range released(t).Vouches {
		expect(t, s.Text, statustext.IsVouch(s.Text), true)
		expect(t, "Format", s.Format(), s.Text)
	}
}
