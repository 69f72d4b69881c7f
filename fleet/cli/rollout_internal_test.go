package cli

import (
	"bytes"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api"
)

// On a terminal a person is asked for the reason that he did not give.
func TestReasonFrom(t *testing.T) {
	for _, row := range []struct {
		name, given, typed, want string
		terminal, asked          bool
	}{
		{"given", " stocktaking ", "", "stocktaking", true, false},
		{"typed", "", "stocktaking\n", "stocktaking", true, true},
		{"typed nothing", "", "\n", "", true, true},
		{"the terminal is closed", "", "", "", true, true},
		{"a script", "", "stocktaking\n", "", false, false},
	} {
		t.Run(row.name, func(t *testing.T) {
			var said bytes.Buffer
			got, err := reasonFrom(Streams{In: strings.NewReader(row.typed), Err: &said}, row.given, row.terminal)
			if got != row.want || (err == nil) != (row.want != "") || (said.Len() > 0) != row.asked {
				t.Errorf("%q, %v; asked %q", got, err, said.String())
			}
		})
	}
}

func TestUndoNamesWhatItSkips(t *testing.T) {
	r := &api.Rollout{Status: api.RolloutStatus{Previous: "r-3", UndoTarget: "r-2", UndoNote: "skips r-3"}}
	for to, want := range map[string]string{"": "all sites roll back to r-2; skips r-3", "r-1": "all sites roll back to r-1"} {
		if steering, said, err := undoOf(r, to); err != nil || said != want || !strings.Contains(said, "to "+*steering.Undo) {
			t.Errorf("--to %q: %q, %v", to, said, err)
		}
	}
	all := []api.Rollout{
		{Spec: api.RolloutSpec{Release: "r-3", Apps: []string{"till"}}, Status: api.RolloutStatus{State: api.RolloutDone, Failures: 2}},
		{Spec: api.RolloutSpec{Release: "r-3"}, Status: api.RolloutStatus{State: api.RolloutDone}},
	}
	for app, want := range map[string]string{"till": "failed at 2 sites and was healthy at none", "db": ""} {
		var said bytes.Buffer
		target := rolloutOfSameApps(all, "r-3", &api.Rollout{Spec: api.RolloutSpec{Apps: []string{app}}})
		err := confirmUnapproved(Streams{Err: &said}, target, false)
		if err != nil || !strings.Contains(said.String(), want) || (said.Len() == 0) != (want == "") {
			t.Errorf("undo of %s --to r-3: %q, %v", app, said.String(), err)
		}
	}
}

func TestConfirmUnapproved(t *testing.T) {
	for _, row := range []struct {
		name, state, typed, warning string
		spec                        api.RolloutSpec
		terminal, goesOn            bool
	}{
		{name: "approved", state: api.RolloutDone, terminal: true, goesOn: true},
		{name: "confirmed", state: api.RolloutSuperseded, typed: "Y\n", warning: "did not finish", terminal: true, goesOn: true},
		{name: "only Enter", state: api.RolloutUndone, spec: api.RolloutSpec{Undo: "r-1"}, typed: "\n", warning: "was undone", terminal: true},
		{name: "a closed terminal", state: api.RolloutDone, spec: api.RolloutSpec{Hold: true}, warning: "was held", terminal: true},
		{name: "a script", state: api.RolloutSuperseded, spec: api.RolloutSpec{Hold: true}, warning: "was held", goesOn: true},
	} {
		t.Run(row.name, func(t *testing.T) {
			var said bytes.Buffer
			target := &api.Rollout{Spec: row.spec, Status: api.RolloutStatus{State: row.state}}
			err := confirmUnapproved(Streams{In: strings.NewReader(row.typed), Err: &said}, target, row.terminal)
			if (err == nil) != row.goesOn || (said.Len() == 0) != (row.warning == "") || !strings.Contains(said.String(), row.warning) {
				t.Errorf("%v; the command says %q", err, said.String())
			}
		})
	}
}
