package cli

import (
	"bytes"
	"strings"
	"testing"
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
