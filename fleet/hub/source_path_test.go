package hub_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/render/fetch/remotetest"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/slowtest"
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
	slowtest.Skip(t)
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

func TestAFleetInADirectoryOfAnArchive(t *testing.T) {
	first := joinShop(t, "packed-a", "packed")
	c := fleetClone(t, "paco")
	c.commit("before", map[string]string{"root/app.yaml": "targets: [{sites: packed=yes}]\n", "root/m.yaml": keptMap("root", "one")})
	awaitRollout(t, c.release(), api.RolloutDone)
	origin := remotetest.New(t, "")
	packed := remotetest.Package(t, "shops", "1.0.0", map[string]string{
		"fleet.yaml": "fleet: 1\n", "menu/app.yaml": "targets: [{sites: packed=yes}]\n", "menu/m.yaml": keptMap("menu", "one"),
	})
	secrets := shared.kube.CoreV1().Secrets("atoll-fleet")
	checktest.Must(secrets.Create(t.Context(), &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Name: "packed"}, Type: "fleet.atoll.dev/host", StringData: map[string]string{"host": origin.Host, "ca.crt": string(origin.CA)},
	}, metav1.CreateOptions{}))
	restore := func() {
		checktest.NoError(t, patchSourceSpec("fleet", `{"type":"Hosted","url":null,"checksum":null,"path":null,"suspend":null}`))
	}
	t.Cleanup(func() {
		restore()
		checktest.NoError(t, secrets.Delete(context.Background(), "packed", metav1.DeleteOptions{}))
	})
	checktest.NoError(t, patchSourceSpec("fleet", fmt.Sprintf(`{"type":"Archive","url":%q,"checksum":%q,"path":"shops","suspend":true}`,
		origin.Put("/shops.tgz", packed), remotetest.Digest(packed))))
	awaitApps(t, joinShop(t, "packed-b", "packed"), "root")
	checktest.NoError(t, patchSourceSpec("fleet", `{"suspend":false}`))
	awaitApps(t, first, "menu")
	awaitApps(t, joinShop(t, "packed-c", "packed"), "menu")
	restore()
	awaitApps(t, first, "root")
}
