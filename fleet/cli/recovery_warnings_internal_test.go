package cli

import (
	"io"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api/hubapi"
)

func TestPlainDisksAreConfirmedOnce(t *testing.T) {
	r := hubapi.Recovery{PlainServers: []string{"n1"}}
	for answer, confirmed := range map[string]bool{"y\n": true, "\n": false, "": false} {
		f := &follower{log: io.Discard, terminal: strings.NewReader(answer)}
		for range 2 {
			if err := f.confirmPlainDisks(r); (err == nil) != confirmed {
				t.Errorf("%q: %v", answer, err)
			}
		}
	}
}
