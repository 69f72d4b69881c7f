package credentials_test

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/node/credentials"
	"github.com/atollhq/atoll/pkg/node/layout"
	"github.com/atollhq/atoll/pkg/security/pki"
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

func TestKubeconfigGetsItsModeAndGroup(t *testing.T) {
	dir := t.TempDir()
	p := layout.New(dir)
	cfg := config.Default()
	cfg.DataDir, cfg.Kubeconfig, cfg.KubeconfigMode = dir, filepath.Join(dir, "kubeconfig"), 0o640
	_, err := credentials.Server{Config: cfg, Paths: p, Log: slog.New(slog.DiscardHandler), Clock: &pki.Clock{}}.Shared()
	checktest.NoError(t, err)
	checktest.NoError(t, os.WriteFile(p.Admin, slices.Concat(checktest.Must(os.ReadFile(p.ClientCA.Cert)), checktest.Must(os.ReadFile(p.ClientCA.Key))), 0o600))
	gid := os.Getgid()
	if os.Getuid() == 0 { // only root may give a file to a group of which it is no member
		gid = 4242
	}
	cfg.KubeconfigGroup = strconv.Itoa(gid)
	checktest.NoError(t, credentials.WriteAdminKubeconfig(cfg, p))
	var st syscall.Stat_t
	checktest.NoError(t, syscall.Stat(cfg.Kubeconfig, &st))
	if st.Mode&0o777 != 0o640 || int(st.Gid) != gid {
		t.Errorf("mode %o and group %d, want 640 and %d", st.Mode&0o777, st.Gid, gid)
	}
	cfg.KubeconfigGroup = "no-such-group"
	if err := credentials.WriteAdminKubeconfig(cfg, p); !strings.Contains(remedy.Of(err), "create the group") {
		t.Errorf("an unknown group: %v", err)
	}
}
