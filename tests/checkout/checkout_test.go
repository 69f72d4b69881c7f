package checkout

import (
	"os"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
)

func TestNamesTheCodeAndIgnoresPages(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	write := func(name, text string) { checktest.NoError(t, os.WriteFile(name, []byte(text), 0o644)) }
	want := func(name string) {
		t.Helper()
		if got := Name(Commit(), Commit()); got != name {
			t.Errorf("got %s, want %s", got, name)
		}
	}
	git("init")
	want("an unknown version (`unknown`)")

	checktest.NoError(t, os.MkdirAll("pkg/version", 0o755))
	write("pkg/version/version.go", "\tVersion = \"v0.4.0-dev\"\n")
	write("pkg/page.md", "old figures")
	git("add", ".")
	git("-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "-m", "first")
	hash := git("rev-parse", "--short=8", "HEAD")
	write("pkg/page.md", "new figures")
	want("0.4-dev (`" + hash + "`)")
	write("pkg/version/version.go", "edited")
	want("0.4-dev (`" + hash + "-dirty`)")
}
