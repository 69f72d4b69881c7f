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
}
