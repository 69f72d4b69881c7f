package render_test

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"io/fs"
	"maps"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/fetch"
	"github.com/atollhq/atoll/fleet/render/fetch/remotetest"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/checktest"
)

type texts = map[string]string

const tillMetadata = "apiVersion: v2\nname: till\nversion: 1.0.0\n"

// route is one way for files to reach a release.
type route struct {
	*testing.T
	engine, source, team string
	origin               *remotetest.Origin
}

// eachRoute runs a test for every engine, source and owner.
func eachRoute(t *testing.T, test func(r route)) {
	origin := remotetest.New(t, "")
	for engine, sources := range map[string]string{
		"raw": "path archive", "kustomize": "path archive git url", "helm": "path archive chart oci subchart package dependency",
	} {
		for source := range strings.FieldsSeq(sources) {
			for owner, team := range map[string]string{"platform": "", "team": "crew"} {
				t.Run(engine+"/"+source+"/"+owner, func(t *testing.T) { test(route{t, engine, source, team, origin}) })
			}
		}
	}
}

// holding returns the engine's files for some manifests, by their names.
func (r route) holding(manifests texts) texts {
	files, list := texts{}, "resources:\n"
	for name, text := range manifests {
		if r.engine == "helm" {
			name = "templates/" + name
		}
		files[name], list = text, list+"- ./"+name+"\n"
	}
	switch r.engine {
	case "helm":
		files["Chart.yaml"], files["templates/map.yaml"] = tillMetadata, "" // in place of remotetest's template
	case "kustomize":
		files["kustomization.yaml"] = list
	}
	return files
}

// publish puts the engine's files at the route's source, and returns the owner's repository.
func (r route) publish(content texts) texts {
	const parent = "apiVersion: v2\nname: parent\nversion: 1.0.0\n"
	files, app := texts{}, "path: ../src"
	place := func(dir string) {
		for name, text := range content {
			files[dir+name] = text
		}
	}
	packaged := remotetest.Package(r.T, "till", "1.0.0", content)
	switch r.source {
	case "path":
		place("src/")
	case "archive":
		app = "engine: " + r.engine + "\narchive: {url: '" + r.origin.URL + "/a.tgz', checksum: '" + remotetest.Digest(nil) + "'}"
	case "git":
		content["README"] = rand.Text() // Git makes no empty commit
		files["src/kustomization.yaml"] = "resources: ['" + r.origin.URL + "/git/base?ref=" + r.origin.Commit("base", content) + "']"
	case "url":
		for name, text := range content {
			r.origin.Put("/"+name, []byte(text))
		}
		files["src/kustomization.yaml"] = strings.ReplaceAll(content["kustomization.yaml"], "./", r.origin.URL+"/")
	case "chart":
		r.origin.Publish("till", "1.0.0", packaged)
		app = "chart: {repository: '" + r.origin.URL + "/charts', name: till, version: 1.0.0}"
	case "oci":
		r.origin.Push("till", "1.0.0", packaged)
		app = "chart: {repository: 'oci://" + r.origin.Host + "/team', name: till, version: 1.0.0}"
	case "subchart":
		files["src/Chart.yaml"] = parent
		place("src/charts/till/")
	case "package":
		files["src/Chart.yaml"], files["src/charts/till.tgz"] = parent, string(packaged)
	case "dependency":
		files["src/Chart.yaml"] = parent + "dependencies: [{name: till, version: 1.0.0, repository: 'file://../till'}]"
		place("till/")
	}
	files["a/app.yaml"] = "namespace: shop\n" + app + "\n"
	return files
}

// commit is an owner's repository, and what renders it.
type commit struct {
	route
	files    texts
	renderer *render.Renderer
	refusal  repo.Findings // of the lock
}

func filesIn(dir string, content texts) fstest.MapFS {
	files := fstest.MapFS{}
	for name, text := range content {
		files[dir+name] = &fstest.MapFile{Data: []byte(text)}
	}
	return files
}

// commit publishes and locks an engine's files.
func (r route) commit(content texts) commit {
	hosts := []fetch.Host{{Name: r.origin.Host, CA: r.origin.CA, Teams: []string{fetch.AllTeams}}}
	c := commit{route: r, files: r.publish(content), renderer: &render.Renderer{
		Remote:   fetch.New(fetch.Config{Dir: r.TempDir(), Hosts: func(context.Context) ([]fetch.Host, error) { return hosts, nil }}),
		Archives: func(context.Context, string, string) (fs.FS, error) { return filesIn("", content), nil },
	}}
	locked, findings := c.renderer.LockTeam(r.Context(), filesIn("", c.files), "crew", false)
	if len(findings) > 0 {
		c.refusal = findings
	} else {
		c.files[render.LockFile] = string(locked.Content)
	}
	return c
}

// push returns the refusal or the plan, and the app's objects as JSON.
func (c commit) push() (said, objects string) {
	if len(c.refusal) > 0 {
		return "refused: " + c.refusal.Error(), ""
	}
	files, dir := repoOf(), ""
	if c.team != "" {
		files, dir = repoOf("fleet.yaml", "fleet: 1\nteams: {crew: {namespaces: [shop], variables: [lanes]}}"), ".teams/crew/"
	}
	maps.Copy(files, filesIn(dir, c.files))
	fleet, findings := repo.Load(files)
	if len(findings) > 0 {
		return "refused: " + findings.Error(), ""
	}
	result, findings := c.renderer.Render(c.Context(), fleet.Of(c.team), []render.Site{{Name: "s"}}, render.Index{})
	if len(findings) > 0 {
		return "refused: " + findings.Error(), ""
	}
	for _, v := range checktest.Must(result.Views("s", "a")) {
		objects += string(checktest.Must(json.Marshal(v.Objects)))
	}
	return result.Plan.String(), objects
}

func (c commit) expect(parts ...string) {
	c.Helper()
	said, objects := c.push()
	expect(c.T, said+objects, parts...)
}
