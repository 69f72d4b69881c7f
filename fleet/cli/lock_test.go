package cli_test

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/cli"
	"github.com/atollhq/atoll/fleet/render/fetch/remotetest"
)

func TestLockThenPlanAndDiff(t *testing.T) {
	o := remotetest.New(t, "token")
	o.Publish("till", "1.0.0", remotetest.Package(t, "till", "1.0.0", nil))
	home, dir, before := t.TempDir(), t.TempDir(), t.TempDir()
	remotetest.Write(t, home, map[string]string{"ca.pem": string(o.CA), "hosts.yaml": "hosts: [{host: '" + o.Host + "', password: token, caFile: ca.pem}]"})
	remotetest.Write(t, dir, map[string]string{
		"fleet.yaml": "fleet: 1", "sites/s.yaml": "site: s", "till/app.yaml": "chart: {repository: '" + o.URL + "/charts', name: till, version: ^1}",
	})
	t.Setenv("ATOLL_HOSTS_FILE", filepath.Join(home, "hosts.yaml"))
	t.Setenv("ATOLL_CACHE_DIR", t.TempDir())
	run := func(wantCode int, want string, args ...string) {
		t.Helper()
		var out bytes.Buffer
		code := cli.Main(t.Context(), cli.Streams{Out: &out, Err: &out}, append([]string{"atoll", "fleet"}, args...))
		if code != wantCode || !strings.Contains(out.String(), want) {
			t.Fatalf("%v: exit %d, want %d and %q:\n%s", args, code, wantCode, want, &out)
		}
	}
	run(0, "no fleet.lock is needed", "lock", "../../manifests/examples/fleet")
	run(3, "run `atoll fleet lock`", "plan", dir)
	run(0, "added    chart till ^1 from "+o.URL+"/charts -> 1.0.0", "lock", dir)
	if err := os.CopyFS(before, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	o.Publish("till", "1.1.0", remotetest.Package(t, "till", "1.1.0", nil))
	run(0, "is up to date", "lock", dir)
	run(0, `"action": "updated"`, "lock", "--update", "-o", "json", dir)

	t.Setenv("ATOLL_CACHE_DIR", t.TempDir())
	run(3, "is not in the cache", "plan", "--fetch=false", dir)
	run(0, "+  from: 1.1.0", "diff", "--against", before, dir)
	o.Close()
	run(0, "+1 ~0 -0", "plan", dir)
}
