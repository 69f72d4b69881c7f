package cli_test

import (
	"encoding/json"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/atollhq/atoll/fleet/api/hubapi/ssoapi"
)

// The client's side only: TestSingleSignOn in tests/dashboard logs out of a real hub.
func TestLoginAndLogout(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("XDG_CONFIG_HOME", home)
	var down atomic.Bool
	var ended atomic.Int32
	hub := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var grant ssoapi.Grant
		switch {
		case down.Load():
			w.WriteHeader(http.StatusServiceUnavailable)
		case r.URL.Path == ssoapi.PathLogout && json.NewDecoder(r.Body).Decode(&grant) == nil && grant.Token == "atolls_good":
			ended.Add(1)
		case strings.HasSuffix(r.Header.Get("Authorization"), "_good"):
			_, _ = w.Write([]byte(`{"user":"ann"}`))
		default:
			w.WriteHeader(http.StatusUnauthorized)
		}
	}))
	defer hub.Close()
	ca := filepath.Join(home, "ca.crt")
	if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: hub.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	login := func(token string) []string { return []string{"login", "--ca-file", ca, "--token", token, hub.URL} }
	for i, step := range []struct {
		args        []string
		down        bool
		code        int
		says, saved string
		ended       int32
	}{
		{args: []string{"logout"}, says: "not logged in"},
		{args: login("atollu_good"), says: "as ann", saved: "atollu_good"},
		{args: login("atollu_mistyped"), code: 1, says: "401", saved: "atollu_good"},
		{args: []string{"logout"}, says: "stays valid"},
		{args: login("atolls_good"), saved: "atolls_good"},
		{args: []string{"logout"}, down: true, code: 1, says: "--local", saved: "atolls_good"},
		{args: []string{"logout", "--local"}, down: true, says: "stays valid"},
		{args: login("atolls_good"), saved: "atolls_good"},
		{args: []string{"logout"}, says: "the hub has ended", ended: 1},
		{args: login("atollu_good"), saved: "atollu_good", ended: 1},
		{args: append(login("atolls_good"), "--additional"), saved: "atollu_good", ended: 1},
		{args: []string{"logout", "--additional", hub.URL}, says: "the hub has ended", saved: "atollu_good", ended: 2},
	} {
		down.Store(step.down)
		code, _, said := call(t, append([]string{"fleet"}, step.args...)...)
		dir, _ := os.UserConfigDir()
		saved, _ := os.ReadFile(filepath.Join(dir, "atoll", "hub.token"))
		_, missing := os.Stat(filepath.Join(dir, "atoll", "hub.kubeconfig"))
		if code != step.code || !strings.Contains(said, step.says) || string(saved) != step.saved || (missing == nil) != (step.saved != "") || ended.Load() != step.ended {
			t.Fatalf("step %d: exit code %d, saved token %q, kubeconfig: %v, %d tokens ended\n%s", i, code, saved, missing, ended.Load(), said)
		}
	}
}
