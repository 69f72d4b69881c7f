package sessions

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/contract/session"
	"github.com/atollhq/atoll/internal/contract/survivor"
)

func TestRecoverySessions(t *testing.T) {
	for name, row := range map[string]struct {
		allow, reach string
		refusal      error
		want         string
		begun        int
	}{
		"listed":            {"recover", "admin", nil, `"restarting":true}` + "\n[exit 0]", 1},
		"shell includes it": {"shell", "admin", nil, "[exit 0]", 1},
		"reboot does not":   {"reboot", "admin", nil, "[recover is not on the allow list of node n1]", 0},
		"hub-reach caps it": {"recover", "operator", nil, "needs the role admin", 0},
		"a safety check":    {"recover", "admin", errors.New("n3 is alive"), `{"cause":"n3 is alive"}[exit 1]`, 1},
	} {
		begun := 0
		open := opener(t, func(c *Config) {
			c.Allow, _ = session.ParseAllowList([]string{row.allow})
			c.Reach = row.reach
			c.Recover = func(_ context.Context, r survivor.Request) (survivor.Report, error) {
				if r.Begin {
					begun++
				}
				return survivor.Report{Restarting: r.Begin}, row.refusal
			}
		})
		if got := result(open(session.Request{Kind: session.Recover, Recovery: survivor.Request{Begin: true}})); !strings.Contains(got, row.want) || begun != row.begun {
			t.Errorf("%s: got %q after %d steps", name, got, begun)
		}
	}
}
