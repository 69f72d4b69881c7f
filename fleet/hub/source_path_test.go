package hub_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/internal/checktest"
)

func awaitApps(t *testing.T, s *shop, want string) {
	t.Helper()
	eventually(t, s.id.Site+" has "+want, func() string {
		d, err := s.now()
		var names []string
		for _, a := range d.Apps {
			names = append(names, a.Name)
		}
		if strings.Join(names, " ") != want {
			return fmt.Sprint(names, err)
		}
		return ""
	})
}

func TestAFleetInADirectory(t *testing.T) {
	first := joinShop(t, "mono-a", "mono")
	c := fleetClone(t, "mona")
	t.Cleanup(func() { checktest.NoError(t, patchSourceSpec("fleet", `{"path":null}`)) })
	fleet := func(dir, app string) map[string]string {
		return map[string]string{dir + "fleet.yaml": "fleet: 1\n", dir + app + "/app.yaml": "targets: [{sites: mono=yes}]\n", dir + app + "/m.yaml": keptMap(app, "one")}
	}
	c.commit("at the root", fleet("", "root"))
	awaitRollout(t, c.release(), api.RolloutDone)

	checktest.NoError(t, patchSourceSpec("fleet", `{"path":"./deploy/"}`))
	awaitSource(t, "fleet", "Failed", `no directory "deploy"`, "")
	c.write(fleet("deploy/", "menu"))
	c.write(fleet("next/", "signs"))
	checktest.NoError(t, os.Symlink("nowhere", filepath.Join(c.dir, "link")))
	c.commit("a monorepo", map[string]string{"src/app.yaml": "runtime: go\n\t", "src/test.key": "AGE-SECRET-KEY-1" + strings.Repeat("A", 58)})
	c.git("update-index", "--add", "--cacheinfo", "160000,"+strings.Repeat("1", 40)+",vendor")
	c.git("commit", "-qm", "a submodule")
	awaitRollout(t, c.release(), api.RolloutDone)
	awaitApps(t, first, "menu")
	expectWait(t, 0, "Done", strings.TrimSpace(c.git("rev-parse", "HEAD")))
	awaitApps(t, joinShop(t, "mono-b", "mono"), "menu") // the hub reads the release again for a new site

	checktest.NoError(t, patchSourceSpec("fleet", `{"path":"next"}`))
	awaitApps(t, first, "signs")
	checktest.NoError(t, patchSourceSpec("fleet", `{"path":null}`))
	awaitSource(t, "fleet", "Failed", "not released", "")
	awaitApps(t, first, "signs")

	c.git("rm", "-qr", "--cached", "vendor")
	c.git("rm", "-qr", "deploy", "next", "src", "link")
	c.commit("at the root again", nil)
	awaitRollout(t, c.release(), api.RolloutDone)
	awaitApps(t, first, "root")
}

func TestATeamInADirectory(t *testing.T) {
	f := newTeamFleet(t, "nested")
	defer f.dissolve()
	checktest.NoError(t, patchSourceSpec("nested-a", `{"path":"deploy"}`))
	files := map[string]string{"app.yaml": "runtime: go\n\t"}
	for name, text := range f.app("points", "a", "points-1") {
		files["deploy/"+name] = text
	}
	f.a.commit("points", files)
	awaitRollout(t, f.a.release()+"-points", api.RolloutDone)
	f.rollOut("b", "signs", "signs-1")
	f.await("points", "points-1", 3)
}
