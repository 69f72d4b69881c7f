package cli_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
)

func TestVolumeMigrateWritesAnApp(t *testing.T) {
	dir := t.TempDir()
	expect := func(code int, want string, args ...string) {
		t.Helper()
		got, out, errs := call(t, append([]string{"fleet"}, args...)...)
		if got != code || !strings.Contains(out+errs, want) || strings.Contains(out+errs, "warning") {
			t.Fatalf("%v: exit code %d, want %d and %q\n%s%s", args, got, code, want, out, errs)
		}
	}
	expect(2, "add --yes", "volume", "migrate")
	expect(1, "fleet.yaml", "volume", "migrate", dir)
	checktest.NoError(t, os.Mkdir(filepath.Join(dir, "sites"), 0o700))
	checktest.NoError(t, os.WriteFile(filepath.Join(dir, "sites", "shop.yaml"), []byte("site: shop\n"), 0o600))
	checktest.NoError(t, os.WriteFile(filepath.Join(dir, "fleet.yaml"), []byte("fleet: 1\nstrategy: {waves: [{name: canary, count: 1}]}\n"), 0o600))
	expect(0, "Commit and push", "volume", "migrate", dir)
	expect(0, "volume-migration", "plan", dir)

	const narrowed = "targets: [{sites: region=south}]\n"
	app := filepath.Join(dir, "apps", "volume-migration", "app.yaml")
	checktest.NoError(t, os.WriteFile(app, []byte(narrowed), 0o600))
	expect(0, "Commit and push", "volume", "migrate", dir)
	if got := string(checktest.Must(os.ReadFile(app))); got != narrowed {
		t.Errorf("the owner's app.yaml has become\n%s", got)
	}
}
