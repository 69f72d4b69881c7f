package hub_test

import (
	"bytes"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/render/fetch/remotetest"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/slowtest"
)

// pushChart makes the requests of `helm push`, as the administrator, and returns the package's digest.
func pushChart(t *testing.T, path, name string) string {
	t.Helper()
	return pushPackage(t, path, name, remotetest.Package(t, name, "0.1.0", nil))
}

func pushPackage(t *testing.T, path, name string, chart []byte) string {
	t.Helper()
	send := func(method, to string, body []byte) {
		r := checktest.Must(http.NewRequest(method, shared.url+"/v2/"+path+"/"+name+to, bytes.NewReader(body)))
		r.Header.Set("Content-Type", "application/vnd.oci.image.manifest.v1+json")
		response := checktest.Must(shared.http.Do(r))
		checktest.NoError(t, response.Body.Close())
		if response.StatusCode != http.StatusCreated {
			t.Fatalf("%s: %s", r.URL, response.Status)
		}
	}
	blob := func(kind string, data []byte) string {
		send(http.MethodPost, "/blobs/uploads/?digest="+remotetest.Digest(data), data)
		return fmt.Sprintf(`{"mediaType":"application/vnd.cncf.helm.%s","digest":%q,"size":%d}`, kind, remotetest.Digest(data), len(data))
	}
	send(http.MethodPut, "/manifests/0.1.0", fmt.Appendf(nil, `{"schemaVersion":2,"config":%s,"layers":[%s]}`,
		blob("config.v1+json", []byte("{}")), blob("chart.content.v1.tar+gzip", chart)))
	return remotetest.Digest(chart)
}

func TestChartsOfTheHubsRegistryNeedNoSetup(t *testing.T) {
	slowtest.Skip(t)
	t.Setenv("ATOLL_CACHE_DIR", t.TempDir())
	f := newTeamFleet(t, "charts")
	defer f.dissolve()
	app := func(path, name, namespace string) map[string]string {
		return map[string]string{name + "/app.yaml": fmt.Sprintf("namespace: %s\nchart: {repository: 'oci://%s/%s', name: %s, version: ^0.1}\n",
			namespace, strings.TrimPrefix(shared.url, "https://"), path, name)}
	}
	planner, member := &person{t: t}, &person{t: t}
	planner.token.Token, _ = checktest.Must(url.Parse(userURL(t, "charts-planner", "atoll-fleet-planner", "fleet"))).User.Password()
	editor := signIn(t, "charts-editor", "atoll-fleet-editor")
	member.token.Token = f.a.token()
	menu, stamps := pushChart(t, "charts", "menu"), pushChart(t, "charts-a", "stamps")
	pushChart(t, "charts-b", "posters")

	f.platform.write(app("charts", "menu", "default"))
	expectPatterns(t, fleetCommand(t, editor, "lock "+f.platform.dir), `menu.* -> 0\.1\.0`)
	expectPatterns(t, fleetCommand(t, planner, "plan --hub "+f.platform.dir), `menu +(new|added)`)
	f.platform.commit("the platform's chart", nil)
	awaitRollout(t, f.platform.release(), api.RolloutDone)

	lock := "lock --update --team charts-a " + f.a.dir
	f.a.write(app("charts-a", "stamps", "charts-a"))
	expectPatterns(t, fleetCommand(t, editor, lock), "wrote") // so far, the team has never read the manifest
	f.a.commit("the team's chart", nil)
	awaitRollout(t, f.a.release()+"-stamps", api.RolloutDone)
	expectPatterns(t, fleetCommand(t, member, lock), "is up to date")
	if len(f.bundles("menu")) != 3 || len(f.bundles("stamps")) != 3 {
		t.Error("not every site is assigned both charts")
	}

	pins := string(checktest.Must(os.ReadFile(filepath.Join(f.a.dir, "fleet.lock"))))
	f.a.refused(map[string]string{"fleet.lock": strings.ReplaceAll(pins, stamps, menu)}, "does not have the package", "helm push")
	f.a.write(app("charts-b", "posters", "charts-a"))
	expectPatterns(t, fleetCommand(t, member, lock), "403 Forbidden", "below its name")
	expectPatterns(t, fleetCommand(t, editor, lock), "wrote")
	f.a.refused(nil, "not one of the team's repositories", "push the chart below charts-a/")
}

func TestAChartWithTooManyEntriesIsRefused(t *testing.T) {
	files := map[string]string{}
	for i := range 50_000 {
		files[fmt.Sprint("files/", i)] = ""
	}
	expectChartRefused(t, "many", remotetest.Package(t, "many", "0.1.0", files))
}

func expectChartRefused(t *testing.T, name string, chart []byte) {
	t.Helper()
	digest := pushPackage(t, "limits", name, chart)
	repository := "oci://" + strings.TrimPrefix(shared.url, "https://") + "/limits"
	ref := fmt.Sprintf("repository: '%s', name: %s, version: 0.1.0", repository, name)
	dir := t.TempDir()
	remotetest.Write(t, dir, map[string]string{
		"fleet.yaml": "fleet: 1", "sites/s.yaml": "site: limits", "many/app.yaml": "chart: {" + ref + "}",
		"fleet.lock": fmt.Sprintf("lock: 1\ncharts:\n- {%s, resolved: 0.1.0, url: '%s/%s', digest: '%s'}",
			ref, repository, name, digest),
	})
	editor := signIn(t, "limits-"+name, "atoll-fleet-editor")
	expectPatterns(t, fleetCommand(t, editor, "plan --hub "+dir), "more than 50000 files", `\.helmignore`)
}
