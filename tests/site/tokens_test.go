package site_test

import (
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/formation/sitetoken"
	"github.com/atollhq/atoll/tests/lab"
)

// runServer returns the output of a server that is expected to refuse its token and exit.
func runServer(t *testing.T, n *lab.Node, token string) string {
	t.Helper()
	return try(t, n, "timeout", "20", "atoll", "server", "--token", token)
}

// startWithToken starts a node with the given token once. The next start has the node's usual arguments again.
func (s *shop) startWithToken(t *testing.T, n *lab.Node, token string) {
	t.Helper()
	var usual []string
	must(t, n.Configure(func(c *lab.Config) { usual, c.Args = c.Args, []string{"--token", token} }))
	s.start(t, n)
	must(t, n.Configure(func(c *lab.Config) { c.Args = usual }))
}

// refuseInvalidTokens tries tokens that no site accepts on a blank node, and leaves the node blank and off.
func (s *shop) refuseInvalidTokens(t *testing.T, n *lab.Node) {
	must(t, n.PowerOn(within(t, 30*time.Second, "power")))
	t.Run("a typing error", func(t *testing.T) {
		out := runServer(t, n, strings.Replace(s.token, "3.0.", "3.0.z", 1))
		if !strings.Contains(out, "damaged") || !strings.Contains(out, "Try:") || strings.Contains(out, s.token[20:40]) {
			t.Errorf("the server says: %s", out)
		}
	})
	t.Run("an even number of servers", func(t *testing.T) {
		out := try(t, n, "atoll", "token", "generate", "--site", "shop", "--servers", "4")
		if !strings.Contains(out, "use 3 or 5") {
			t.Errorf("the command says: %s", out)
		}
	})
	t.Run("a token that has expired", func(t *testing.T) {
		expired, err := sitetoken.Generate("shop", 3, time.Now().Add(-time.Hour))
		must(t, err)
		s.startWithToken(t, n, expired.Full())
		wantStatus(t, 20*time.Second, n, "the site token has expired: it was good until")
	})
	must(t, n.Blank(within(t, 60*time.Second, "a new disk")))
}

// refuseForeignToken checks that a member does not start with the token of another site, and returns with its own.
func (s *shop) refuseForeignToken(t *testing.T, member *lab.Node, foreign string) {
	must(t, member.Stop(within(t, 60*time.Second, "the stop")))
	out := runServer(t, member, foreign)
	if !strings.Contains(out, "not that of the site to which this server belongs") {
		t.Errorf("the server says: %s", out)
	}
	s.start(t, member)
	s.awaitReady(t, 90*time.Second, member)
}
