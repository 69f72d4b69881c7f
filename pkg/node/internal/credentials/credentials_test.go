package credentials_test

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/node/internal/credentials"
	"github.com/atollhq/atoll/pkg/node/internal/layout"
	"github.com/atollhq/atoll/pkg/pki"
	"github.com/atollhq/atoll/pkg/remedy"
)

// A configuration written years ago names the site's first token. Rotating it must not stop the server from starting.
func TestConfiguredTokenWasRotated(t *testing.T) {
	const first = "the-first-secret"
	server := func(dir string, given string) credentials.Server {
		return credentials.Server{
			Config: config.Config{DataDir: dir, Token: config.NewSecret(given), AgentToken: config.NewSecret(given)},
			Paths:  layout.New(dir), Log: slog.New(slog.DiscardHandler), Clock: &pki.Clock{},
		}
	}
	start := func(t *testing.T, s credentials.Server) (notes []string) {
		t.Helper()
		hash, err := pki.CAHash(s.Config.DataDir)
		checktest.NoError(t, err)
		s.Note = func(err error) { notes = append(notes, err.Error()+" | "+remedy.Of(err)) }
		checktest.NoError(t, s.EnsureTokens(hash))
		return notes
	}
	dir := t.TempDir()
	old := server(dir, first)
	if _, err := old.Shared(); err != nil {
		t.Fatal(err)
	}
	if notes := start(t, old); len(notes) > 0 {
		t.Errorf("at first: %q", notes)
	}
	next, err := pki.RotateToken(dir, pki.UserServer, first, "")
	checktest.NoError(t, err)
	if notes := start(t, server(dir, first)); len(notes) != 2 || !strings.Contains(notes[0], "server token of before") || !strings.Contains(notes[1], old.Paths.AgentToken) {
		t.Errorf("after the rotation: %q", notes)
	}

	// A server of the site on a new disk has the same old settings, and takes the rest over from the others.
	shared, err := server(dir, first).Shared()
	checktest.NoError(t, err)
	replaced := server(t.TempDir(), first)
	checktest.NoError(t, replaced.InstallShared(shared))
	if notes := start(t, replaced); len(notes) != 2 {
		t.Errorf("on a new disk: %q", notes)
	}
	if kept, err := pki.ReadToken(replaced.Paths.ServerToken); err != nil || !kept.Matches(next.Secret()) {
		t.Errorf("on a new disk another token counts: %v", err)
	}
	if err := server(dir, "that-of-another-site").EnsureTokens(next.CAHash()); err == nil || remedy.Of(err) == "" {
		t.Errorf("the token of another site: %v", err)
	}
}
