package cli_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestAppImport(t *testing.T) {
	const shop = "compose/testdata/shop"
	root := t.TempDir()
	dir := filepath.Join(root, "apps", "shop")
	key := checktest.Must(secrets.ParseKeyring(checktest.Must(secrets.NewKey()))).Recipient()
	expect := func(code int, want string, args ...string) {
		t.Helper()
		got, out, errs := call(t, append([]string{"fleet"}, args...)...)
		if got != code || !strings.Contains(out+errs, want) {
			t.Fatalf("%v: exit code %d, want %d and %q\n%s%s", args, got, code, want, out, errs)
		}
	}
	withToken := filepath.Join(t.TempDir(), "compose.yaml")
	text := "services: {a: {image: a:1, environment: {GH: ghp_" + strings.Repeat("a", 36) + "}}}"
	checktest.NoError(t, os.WriteFile(withToken, []byte(text), 0o600))

	expect(0, "", "init", root)
	expect(2, "name a Compose file", "app", "import")
	expect(2, "at least 16Mi", "app", "import", shop, "--volume-size", "512m")
	expect(1, "--hub-recipient", "app", "import", shop, "--dir", dir, "--kubeconfig", filepath.Join(root, "missing"))
	expect(3, "services.debug.ulimits", "app", "import", shop, "--dir", dir, "--profile", "debug")
	expect(3, "a token of GitHub", "app", "import", withToken, "--dir", dir)
	if entries := checktest.Must(os.ReadDir(filepath.Dir(dir))); len(entries) != 2 {
		t.Fatalf("refused imports have left files beside the apps of init: %v", entries)
	}
	expect(0, "service-app.yaml", "app", "import", shop, "--dir", dir, "--hub-recipient", key)
	expect(0, "No problems found", "plan", root)
	expect(1, "already exists", "app", "import", withToken, "--dir", dir)
	expect(0, "No problems found", "plan", root)
}
