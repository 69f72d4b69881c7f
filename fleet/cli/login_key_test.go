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

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/cli"
	"github.com/atollhq/atoll/fleet/cli/loginkey"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/internal/checktest"
)

// An impostor can serve the hub's public CA, but has no certificate from that CA.
func TestLoginKeySendsTheTokenOnlyToThePinnedHub(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	t.Setenv("ATOLL_FLEET_KUBECONFIG", "")
	var roots atomic.Value
	var gotToken atomic.Bool
	hub := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			gotToken.Store(true)
		}
		if err := json.NewEncoder(w).Encode(wire.Enrolled{Roots: roots.Load().([]byte)}); err != nil {
			t.Error(err)
		}
	}))
	defer hub.Close()
	authority, _, err := enrol.NewAuthority()
	checktest.NoError(t, err)
	own := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: hub.Certificate().Raw})
	other := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: authority.Certificate().Raw})
	for _, row := range []struct {
		served, pinned []byte
		want           string
	}{{own, other, "is not the hub"}, {other, other, "unknown authority"}, {own, own, "logged in"}} {
		roots.Store(row.served)
		var out strings.Builder
		key := loginkey.Key{Hub: hub.URL, Token: "atollu_a_tulip", Pin: enrol.Pin(row.pinned)}
		code := cli.Main(t.Context(), cli.Streams{In: strings.NewReader(key.Text()), Out: &out, Err: &out}, []string{"atoll", "fleet", "login"})
		if !strings.Contains(out.String(), row.want) || strings.Contains(out.String(), "tulip") || gotToken.Load() != (code == 0) {
			t.Fatalf("want %q; exit code %d, token sent: %t\n%s", row.want, code, gotToken.Load(), &out)
		}
	}

	dir := filepath.Join(t.TempDir(), "my fleet")
	for _, row := range []struct {
		args []string
		code int
		want string
	}{
		{[]string{"login"}, 2, "no login key"},
		{[]string{"login", loginkey.Prefix + "tulip"}, 2, "standard input"},
		{[]string{"init", dir}, 0, "again with --connect"},
		{[]string{"init", dir + " of a script"}, 0, "Next"},
		{[]string{"clone", dir}, 1, "is not empty"},
		{[]string{"init", "--connect", dir}, 0, hub.URL + "/git/fleet"},
		{[]string{"init", "--connect", "--team", "loyalty", filepath.Join(dir, "below")}, 1, "inside another Git working copy"},
		{[]string{"init", "--connect", "--team", "loyalty", dir + "2"}, 0, hub.URL + "/git/loyalty"},
	} {
		code, _, said := call(t, append([]string{"fleet"}, row.args...)...)
		if code != row.code || !strings.Contains(said, row.want) || strings.Contains(said, "tulip") {
			t.Errorf("%v: exit code %d\n%s", row.args, code, said)
		}
	}
	// Released scripts go on with their own `git init` and `git remote add hub`.
	_, err = os.Stat(filepath.Join(dir+" of a script", ".git"))
	if !os.IsNotExist(err) {
		t.Errorf("init has run Git without --connect: %v", err)
	}
	config := string(checktest.Must(os.ReadFile(filepath.Join(dir, ".git", "config"))))
	if strings.Contains(config, "tulip") || !strings.Contains(config, "hub-ca.crt") {
		t.Errorf("Git's configuration has the token, or lacks the CA:\n%s", config)
	}
}
