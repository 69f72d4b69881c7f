package node

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/node/internal/layout"
	"github.com/atollhq/atoll/pkg/pki"
	"github.com/atollhq/atoll/pkg/remedy"
)

// Settings that an installer wrote years ago name the first token of the site. Rotating it must not keep the server from starting.
func TestSettingsHoldTheTokenOfBefore(t *testing.T) {
	const first = "the-first-secret"
	server := func(dir string, given string) *Node {
		return &Node{cfg: config.Config{DataDir: dir, Token: config.NewSecret(given), AgentToken: config.NewSecret(given)}, paths: layout.New(dir), log: slog.New(slog.DiscardHandler), clock: &pki.Clock{}}
	}
	start := func(t *testing.T, n *Node) (notes []string) {
		t.Helper()
		hash, err := pki.CAHash(n.cfg.DataDir)
		if err != nil {
			t.Fatal(err)
		}
		if err := n.ensureTokens(hash); err != nil {
			t.Fatal(err)
		}
		for _, p := range n.health.Problems(nil) {
			notes = append(notes, p.Text+" | "+p.Remedy)
		}
		return notes
	}
	dir := t.TempDir()
	old := server(dir, first)
	if _, err := old.shared(); err != nil {
		t.Fatal(err)
	}
	if notes := start(t, old); len(notes) > 0 {
		t.Errorf("at first: %q", notes)
	}
	next, err := pki.RotateToken(dir, pki.UserServer, first, "")
	if err != nil {
		t.Fatal(err)
	}
	if notes := start(t, server(dir, first)); len(notes) != 2 || !strings.Contains(notes[0], "server token of before") || !strings.Contains(notes[1], old.paths.AgentToken) {
		t.Errorf("after the rotation: %q", notes)
	}

	// A server of the site on a new disk has the same old settings, and takes the rest over from the others.
	shared, err := server(dir, first).shared()
	if err != nil {
		t.Fatal(err)
	}
	replaced := server(t.TempDir(), first)
	if err := replaced.installShared(shared); err != nil {
		t.Fatal(err)
	}
	if notes := start(t, replaced); len(notes) != 2 {
		t.Errorf("on a new disk: %q", notes)
	}
	if kept, err := pki.ReadToken(replaced.paths.ServerToken); err != nil || !kept.Matches(next.Secret()) {
		t.Errorf("on a new disk another token counts: %v", err)
	}
	if err := server(dir, "that-of-another-site").ensureTokens(next.CAHash()); err == nil || remedy.Of(err) == "" {
		t.Errorf("the token of another site: %v", err)
	}
}
