package render_test

import (
	"strings"
	"testing"
	"testing/fstest"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
)

func TestHandoverToATeam(t *testing.T) {
	sites := []render.Site{{Name: "paris", Labels: map[string]string{"region": "eu"}}, {Name: "austin"}}
	files := fstest.MapFS{}
	write := func(name, text string) { files[name] = &fstest.MapFile{Data: []byte(text)} }
	claim := func(class, size string) string {
		return "apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {name: data}\n" +
			"spec: {accessModes: [ReadWriteOnce], storageClassName: " + class + ", resources: {requests: {storage: " + size + "}}}\n"
	}
	write("fleet.yaml", "fleet: 1\nteams: {a: {namespaces: [a], sites: region=eu}}\n")
	write("points/app.yaml", "namespace: a\n")
	write("points/claim.yaml", claim("replicated", "2Gi"))
	released := mustRender(t, files, sites, render.Index{})
	previous := render.Index{
		Sites:  map[string]map[string]wire.Digest{},
		Bundle: func(d wire.Digest) ([]byte, error) { return released.Bundles[d], nil },
	}
	for site, apps := range released.Sites {
		previous.Sites[site] = map[string]wire.Digest{}
		for _, a := range apps {
			previous.Sites[site][a.App] = a.Digest
		}
	}
	push := func(team string, had ...string) (*render.Result, repo.Findings) {
		fleet, findings := repo.Load(files)
		if len(findings) > 0 {
			t.Fatal(findings)
		}
		rest := render.Renderer{Accepted: true, Made: func(string, string) ([]byte, error) { return nil, nil }}
		return (&render.Renderer{}).RenderChange(t.Context(), fleet, render.Change{Team: team, Had: had, Rest: rest}, sites, previous)
	}

	for _, row := range []struct{ settings, claim, want string }{
		{"", claim("local-path", "2Gi"), "must name a class"},
		{"", claim("replicated", "1Gi"), "spec.resources.requests.storage"},
		{"variables: {pin: {type: string, default: x}}", claim("replicated", "2Gi"), "may not read this variable"},
	} {
		write(".teams/a/points/app.yaml", "namespace: a\n"+row.settings)
		write(".teams/a/points/claim.yaml", row.claim)
		if _, findings := push("a"); !strings.Contains(findings.Error(), row.want) {
			t.Errorf("the team's copy is not refused with %q:\n%s", row.want, findings)
		}
	}

	write(".teams/a/points/app.yaml", "namespace: a\n")
	result, findings := push("a")
	if len(findings) > 0 {
		t.Fatal(findings)
	}
	if got := result.Sites["paris"][0]; got.Digest != previous.Sites["paris"]["points"] {
		t.Errorf("the team's push has replaced the platform's copy: %+v", got)
	}

	delete(files, "points/app.yaml")
	delete(files, "points/claim.yaml")
	if result, findings = push("", "points", "team-a"); len(findings) > 0 {
		t.Fatal(findings)
	}
	expectText(t, "the platform's plan", result.Plan.String(), "app points passes to team a", "removed from 1 site that")
}

func TestATeamsHoldIsHeldBackFromOlderSites(t *testing.T) {
	result := mustRender(t, fstest.MapFS{
		"fleet.yaml":               {Data: []byte("fleet: 1\nteams: {a: {namespaces: [a]}}\n")},
		".teams/a/points/app.yaml": {Data: []byte("namespace: a\nstrategy: {rollback: hold}\n")},
		".teams/a/points/m.yaml":   {Data: []byte("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: m}\n")},
	}, []render.Site{{Name: "paris"}}, render.Index{})
	levels := map[string]int{}
	for _, data := range result.Bundles {
		b, err := wire.DecodeBundle(data)
		if err != nil {
			t.Fatal(err)
		}
		levels[b.App] = b.Requires
	}
	if levels["points"] != wire.CapabilitySearch || levels["team-a"] != wire.CapabilityTeams {
		t.Errorf("the apps need the levels %v", levels)
	}
}
