package fleet_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/tls"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"helm.sh/helm/v4/pkg/registry"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// nodeHome returns a home directory with Renovate, the Kubernetes client for JavaScript, and their Node.js as ./node.
func nodeHome(t *testing.T) string {
	t.Helper()
	installed, home := os.Getenv("ATOLL_RENOVATE"), t.TempDir()
	if installed == "" {
		t.Skip("needs Renovate in ATOLL_RENOVATE: scripts/peers Renovate")
	}
	noError(t, os.Symlink(installed+"/node_modules", home+"/node_modules"))
	noError(t, os.Symlink(installed+"/bin/node", home+"/node"))
	return home
}

func manualBlock(page, language string) string {
	text := checktest.Must(os.ReadFile("../../docs/fleet/" + page))
	return string(regexp.MustCompile("(?s)```" + language + "\n(.*?) *```").FindSubmatch(text)[1])
}

func packedChart(t *testing.T, name, version string) []byte {
	var packed bytes.Buffer
	compressed := gzip.NewWriter(&packed)
	archive := tar.NewWriter(compressed)
	noError(t, archive.AddFS(fstest.MapFS{
		name + "/Chart.yaml":       {Data: fmt.Appendf(nil, "apiVersion: v2\nname: %s\nversion: %s\n", name, version)},
		name + "/templates/m.yaml": {Data: fmt.Appendf(nil, "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: %s}\ndata: {chart: %[1]s-%s}\n", name, version)},
	}))
	noError(t, archive.Close())
	noError(t, compressed.Close())
	return packed.Bytes()
}

// publishVersions offers 1.0.0 and 1.1.0 of images and a chart at the hub, and of charts in a Helm repository, whose
// host it returns.
func publishVersions(w *worktree) string {
	h, t := w.h, w.h.t
	helm := checktest.Must(registry.NewClient(
		registry.ClientOptCredentialsFile(t.TempDir()+"/none.json"),
		registry.ClientOptBasicAuthForHost(h.address, "ann", h.atoll("fleet", "user", "create", "ann")),
		registry.ClientOptHTTPClient(&http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool(t, h.caFile())}}})))
	versions := []string{"1.0.0", "1.1.0"}
	for _, version := range versions {
		for _, name := range []string{"till", "board", "scale", "font"} {
			w.pushImage("shop/"+name+":"+version, name, []byte(version))
		}
		checktest.Must(helm.Push(packedChart(t, "menu", version), h.address+"/charts/menu:"+version))
	}
	files, index := fstest.MapFS{}, "apiVersion: v1\nentries:\n"
	for _, name := range []string{"signs", "cache"} {
		index += "  " + name + ":\n"
		for _, version := range versions {
			index += fmt.Sprintf("    - {apiVersion: v2, name: %s, version: %s, urls: [%[1]s-%[2]s.tgz]}\n", name, version)
			files[name+"-"+version+".tgz"] = &fstest.MapFile{Data: packedChart(t, name, version)}
		}
	}
	files["index.yaml"] = &fstest.MapFile{Data: []byte(index)}
	server := httptest.NewServer(http.FileServerFS(files))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

// outdatedFleet has each kind of reference that the manual lists, all with the same version.
func outdatedFleet(hub, charts string) map[string]string {
	return map[string]string{
		"fleet.yaml": "fleet: 1\n", "sites/s.yaml": "site: oslo\n",
		"till/app.yaml": "",
		"till/pod.yaml": "apiVersion: v1\nkind: Pod\nmetadata: {name: till}\nspec:\n  containers:\n    - name: till\n      image: " + hub + "/shop/till:1.0.0\n",
		"menu/app.yaml": "values:\n  image:\n    repository: " + hub + "/shop/board\n    tag: 1.0.0\n" +
			"chart:\n  version: 1.0.0\n  name: menu\n  repository: oci://" + hub + "/charts\n",
		"signs/app.yaml":         "chart: {repository: 'http://" + charts + "', name: signs, version: ~1.0.0}\nvaluesFiles: [shop-values.yaml]\n",
		"signs/shop-values.yaml": "image: " + hub + "/shop/font:1.0.0\n",
		"stock/app.yaml":         "",
		"stock/Chart.yaml":       "apiVersion: v2\nname: stock\nversion: 3.0.0\ndependencies:\n  - name: cache\n    version: 1.0.0\n    repository: http://" + charts + "\n",
		"scale/app.yaml":         "", "scale/m.yaml": plannedWorkload("Deployment", "scale", hub+"/shop/scale", "1Mi"),
		"scale/kustomization.yaml": "resources: [m.yaml]\nimages:\n  - name: " + hub + "/shop/scale\n    newTag: 1.0.0\n",
	}
}

// Every dependency is on loopback, and the configuration extends no preset, so Renovate has no other host to ask.
func TestRenovate(t *testing.T) {
	tier.Soak(t, 2*time.Minute, tier.Gitea, tier.Renovate)
	home, g, h := nodeHome(t), startGitea(t), newHub(t, porttest.Reserve(t).String())
	h.listen = h.address
	h.start()
	w := newWorktree(h, "ann")
	charts, token := publishVersions(w), h.atoll("fleet", "user", "create", "renovate")
	h.kubectl("create", "clusterrolebinding", "renovate", "--clusterrole", "atoll-fleet-viewer", "--user", "renovate")
	hostSecret := []string{"-n", "atoll-fleet", "create", "secret", "generic", "--type", "fleet.atoll.dev/host"}
	h.kubectl(append(hostSecret, "charts", "--from-literal=host="+charts, "--from-literal=plainHTTP=true")...)
	h.kubectl(append(hostSecret, "hub", "--from-literal=host="+h.address, "--from-literal=password="+token, "--from-file=ca.crt="+h.caFile())...)
	noError(t, os.CopyFS(home, fstest.MapFS{
		"own.json": {Data: []byte(strings.NewReplacer("https://hub.example.com", h.url(), "TOKEN", token).Replace(manualBlock("renovate.md", "json")))},
		".config/atoll/hosts.yaml": {Data: fmt.Appendf(nil, "hosts: [{host: %q, plainHTTP: true}, {host: %q, username: renovate, password: %q, caFile: %q}]",
			charts, h.address, token, h.caFile())},
	}))
	w.commit("the shop", outdatedFleet(h.address, charts))
	runManual(t, w.dir, manualBlock("renovate.md", "sh")+"atoll fleet lock", "HOME="+home)
	w.commit("Renovate", nil)
	g.feed(w)
	awaitCommit(w)

	t.Log(runManual(t, home, "cat $CAS >ca.crt; ./node node_modules/.bin/renovate --platform gitea --pr-hourly-limit 0 ann/shops",
		"RENOVATE_ENDPOINT="+g.url, "RENOVATE_TOKEN="+g.token, "RENOVATE_CONFIG_FILE=own.json", "RENOVATE_BASE_DIR="+home+"/work",
		"RENOVATE_FETCH_CHANGE_LOGS=off", "RENOVATE_X_IGNORE_RE2=true",
		"CAS="+h.caFile()+" "+g.caFile(), "NODE_EXTRA_CA_CERTS=ca.crt", "GIT_SSL_CAINFO="+g.caFile()))
	var requests []struct {
		Title string
		Head  struct{ Ref string }
	}
	noError(t, g.call(http.MethodGet, "/repos/ann/shops/pulls", "", &requests))
	w.git("fetch", "origin")
	var changed, plans string
	for _, r := range requests {
		w.git("checkout", "-q", "origin/"+r.Head.Ref)
		changed += r.Title + ": " + strings.Join(strings.Fields(w.git("diff", "--name-only", "main")), " ") + "\n"
		plans += h.atoll("fleet", "plan", "--hub", "--trusted", "-o", "markdown", w.dir) + "\n"
	}
	t.Log(changed)
	expectMatch(t, changed, "till.*: till/pod.yaml\n", "board.*: menu/app.yaml\n", "font.*: signs/shop-values.yaml\n", "scale.*: scale/kustomization.yaml\n",
		"menu.*: fleet.lock menu/app.yaml\n", "signs.*: fleet.lock signs/app.yaml\n", "cache.*: fleet.lock stock/Chart.yaml\n")
	expectMatch(t, plans, `\n\+  chart: menu-1.1.0`, `\n\+  chart: cache-1.1.0`, `\n\+  chart: signs-1.1.0`,
		`\n\+ .*/shop/till:1.1.0`, `\n\+ .*/shop/scale:1.1.0`)
}

func TestScriptingPage(t *testing.T) {
	tier.Soak(t, time.Minute, tier.Renovate)
	home, h := nodeHome(t), newHub(t, porttest.Reserve(t).String())
	h.listen = h.address
	h.start()
	simulate(h, "shop", 1)
	w := newWorktree(h, "ann")
	w.commit("first", first())
	h.atoll("fleet", "rollout", "show", "--wait", "--allow-untried", w.push())
	noError(t, os.Symlink(h.caFile(), home+"/hub-ca.crt"))
	noError(t, os.WriteFile(home+"/list.mjs", []byte(manualBlock("scripting.md", "js")), 0o600))
	out := runManual(t, home, manualBlock("scripting.md", "sh")+"./node list.mjs", "HUB="+h.url(), "ATOLL_FLEET_TOKEN="+h.atoll("fleet", "user", "create", "ann"))
	expectMatch(t, out, "\nshop-00000\n", `"newest": "r-000001"`, "\nr-000001 Done\n")
}
