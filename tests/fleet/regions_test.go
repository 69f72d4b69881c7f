package fleet_test

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// encryptedSecret writes a Secret into the app shop, encrypted to the keys that the command's flags select.
func encryptedSecret(w *worktree, flags ...string) {
	t := w.h.t
	t.Helper()
	file := filepath.Join(w.dir, "shop", "secret.yaml")
	noError(t, os.MkdirAll(filepath.Dir(file), 0o755))
	noError(t, os.WriteFile(file, []byte("apiVersion: v1\nkind: Secret\nmetadata: {name: db, namespace: default}\nstringData: {password: open-sesame}\n"), 0o600))
	w.h.atoll(append(append([]string{"fleet", "secret", "encrypt"}, flags...), file)...)
}

// A parent without sites of its own plans for those of its regions, and foresees a region's refusal.
func TestRegionsPlan(t *testing.T) {
	tier.Soak(t, 3*time.Minute)
	parent := newHub(t, porttest.Reserve(t).String())
	parent.start()
	east := addRegion(parent, "east", porttest.Reserve(t).String())
	west := addRegion(parent, "west", porttest.Reserve(t).String(), "--parent-role", "operator")
	simulate(east.hubProcess, "east", 2)
	simulate(west.hubProcess, "west", 3)
	parent.awaitOutput(`5 connected`, "fleet", "status")
	w, files := newWorktree(parent, "ann"), first()
	files["fleet.yaml"] = fleetOf("{name: all, percent: 100}")
	w.commit("first", files)
	parent.expectOutput(false, `(?s)^5 of 5 sites get.*shop +new +5 +1 .*west +3 +3 +accepted`, "fleet", "plan", "--hub", w.dir)

	encryptedSecret(w, "--region", "east")
	w.commit("a secret for east", nil)
	parent.expectOutput(false, `^5 of 5 sites get`, "fleet", "plan", "--hub", w.dir) // no region uses its key for this plan
	parent.expectOutput(false, `west will refuse.*not encrypted to this hub`, "fleet", "plan", "--hub", "--trusted", w.dir)

	west.cut()
	out := w.git("push", "hub", "main")
	t.Log(out)
	expectMatch(t, out, "2 of 2 sites get", "no plan for 3 more sites", "region west is not in this plan")
	awaitRegionSites(parent, "east", w.released(out), 2)

	// A region derives a team's key from its own, once it has a release with the team.
	w.commit("a team", map[string]string{"fleet.yaml": files["fleet.yaml"] + "\nteams: {cards: {namespaces: [cards]}}\n"})
	w.push()
	recipient := []string{"fleet", "secret", "recipient", "--team", "cards"}
	parent.awaitOutput(`^age1\w+,age1\w+\s*$`, recipient...)
	parent.expectOutput(false, ","+parent.atoll(append(recipient, "--region", "east")...)+`(?s).*west has no release with team cards`, recipient...)
}

// Three real hubs with simulated sites: who owns what, what is refused, and what a region does after missing an undo.
func TestRegions(t *testing.T) {
	tier.Soak(t, 5*time.Minute)
	parent := newHub(t, porttest.Reserve(t).String())
	parent.start()
	east := addRegion(parent, "east", porttest.Reserve(t).String())
	west := addRegion(parent, "west", porttest.Reserve(t).String(), "--parent-role", "viewer")
	simulate(parent, "own", 1)
	simulate(east.hubProcess, "east", 2)
	simulate(west.hubProcess, "west", 2)
	everywhere := func(release string) {
		t.Helper()
		awaitRegionSites(parent, "east", release, 2)
		awaitRegionSites(parent, "west", release, 2)
	}

	t.Log("A push reaches the parent's own site, then east, then west. Each hub creates the declared sites that name it.")
	parent.awaitOutput(`5 connected`, "fleet", "status")
	w, files := newWorktree(parent, "ann"), first()
	files["fleet.yaml"] = fleetOf("{name: all, percent: 100}")
	files["sites/lost.yaml"] = "site: lost\nlabels: {fleet.atoll.dev/region: north}\n"
	w.commit("first", files)
	out := w.git("push", "hub", "main")
	t.Log(out)
	expectMatch(t, out, "east, then west", "lost is declared for region north",
		`east +2 +2 +accepted`, "no plan for 2 more sites", "west is not in this plan: its --parent-role is viewer")
	good := w.released(out)
	parent.awaitRollout(good, api.RolloutDone)
	everywhere(good)
	parent.awaitOutput(`(?s)5 connected.*2 regions: 2 connected.*shop +5 +5`, "fleet", "status")
	parent.expectOutput(false, `(?s)region east.*region west`, "fleet", "rollout", "show", good)
	parent.expectOutput(false, `(?s)east-00001.*own-00000.*west-00001`, "kubectl", "get", "sites")
	parent.expectOutput(false, `(?s)Region: east.*shop +healthy`, "fleet", "site", "show", "east-00000")
	parent.expectOutput(false, `west-00001 +healthy`, "fleet", "app", "show", "shop")
	parent.expectOutput(false, good, "fleet", "why", "west-00000")
	browser := signIn(parent, "operator")
	for path, want := range map[string]string{"/ui/api/sites": "west-00001", "/ui/api/sites/east-00000": `"shop"`, "/ui/api/apps/shop": "east-00001"} {
		if status, text, err := ask(browser, http.MethodGet, parent.url()+path, ""); status != http.StatusOK || !strings.Contains(text, want) {
			t.Errorf("the dashboard's %s: %d, %v; want %s in %s", path, status, err, want, text)
		}
	}

	t.Log("What cannot work at the parent names the region, and --region works up to the role that the region grants.")
	parent.expectOutput(true, "belongs to region east", "kubectl", "label", "site", "east-00000", "floor=2")
	parent.expectOutput(true, "belongs to region east", "fleet", "site", "revoke", "--yes", "east-00000")
	parent.expectOutput(true, "belongs to region west", "kubectl", "delete", "site", "west-00000")
	parent.expectOutput(false, "", "fleet", "site", "add", "--region", "east", "--servers", "0", "spare")
	parent.expectOutput(true, "--parent-role", "fleet", "site", "add", "--region", "west", "--servers", "0", "spare")
	parent.expectOutput(false, "west-00001", "fleet", "site", "list", "--region", "west")
	parent.expectOutput(true, "no region", "fleet", "status", "--region", "north")
	parent.expectOutput(true, "no region", "fleet", "site", "add", "--region", "north", "--servers", "0", "spare")
	parent.expectOutput(true, "east-00000 belongs to "+east.url()+" already", "fleet", "site", "move", "--from", parent.url(), "--to", "east", "east-00000")
	parent.expectOutput(false, `(?s)east-00001 +none.*own-00000 +none.*west-00001 +none`, "fleet", "site", "backups", "check")
	parent.awaitOutput("spare", "fleet", "site", "list")
	east.kubectl("delete", "site", "spare")
	direct := newWorktree(east.hubProcess, "eve")
	direct.git("pull", "-q", "hub", "main")
	direct.commit("past the parent", map[string]string{"shop/settings.yaml": settings("local")})
	if out, err := direct.try("push", "hub", "main"); err == nil || !strings.Contains(out, "this hub is a region") {
		t.Errorf("a push to a region: %v\n%s", err, out)
	}

	t.Log("A restored copy of east is refused while east is connected, and both ends say so.")
	saved := filepath.Join(t.TempDir(), "east.backup")
	east.atoll("hub", "backup", "--data-dir", east.dir, "--to", saved)
	drill := newHub(t, porttest.Reserve(t).String(), east.flags...)
	drill.atoll("hub", "restore", "--from", saved, "--data-dir", drill.dir)
	drill.start()
	drill.awaitOutput(`(?s)region east of \S+ not connected.*another copy of this hub is connected.*without --parent`, "fleet", "status")
	parent.awaitOutput(`(?m)^east +1 +Connected .*`+east.url()+` +runs twice`, "fleet", "hub", "list")
	east.expectOutput(false, `region east of \S+ connected`, "fleet", "status")
	drill.stop(syscall.SIGKILL)

	t.Log("A secret that only east can open: the parent refuses it for its own site. Without that site, west refuses it.")
	encryptedSecret(w, "--region", "east")
	w.commit("a secret for east", nil)
	if out, err := w.try("push", "hub", "main"); err == nil || !strings.Contains(out, "not encrypted to this hub") {
		t.Errorf("a secret that the parent's own site needs: %v\n%s", err, out)
	}
	parent.atoll("fleet", "site", "revoke", "--yes", "own-00000")
	parent.kubectl("delete", "site", "own-00000")
	refused := w.push()
	parent.awaitOutput(`west .*refuses `+refused+`.*not encrypted to this hub`, "fleet", "hub", "list")
	parent.awaitOutput(refused+`: Waiting, region west refuses`, "fleet", "status")
	awaitRegionSites(parent, "east", refused, 2)
	awaitRegionSites(parent, "west", good, 2)
	encryptedSecret(w)
	w.commit("a secret for all", nil)
	good = w.push()
	parent.awaitRollout(good, api.RolloutDone)
	everywhere(good)

	t.Log("A halt in east stops west, also across a restart of the parent.")
	w.commit("bad", map[string]string{"shop/settings.yaml": settings(badText)})
	bad := w.push()
	t.Log(parent.awaitRollout(bad, api.RolloutHalted).Status.Message)
	parent.awaitOutput(`(?s)RolloutHalted.*halted in region east`, "fleet", "alerts")
	parent.stop(syscall.SIGKILL)
	parent.start()
	parent.awaitOutput(`2 regions: 2 connected`, "fleet", "status")
	parent.awaitRollout(bad, api.RolloutHalted)
	west.expectOutput(true, "not found", "kubectl", "get", "release", bad)
	parent.expectOutput(false, "", "fleet", "rollout", "undo", "--reason", "a test", bad)
	everywhere(good)

	t.Log("West misses an undo, and carries it out when it returns.")
	w.commit("second", map[string]string{"shop/settings.yaml": settings("2")})
	second := w.push()
	parent.awaitRollout(second, api.RolloutDone)
	everywhere(second)
	west.cut()
	parent.expectOutput(false, "", "fleet", "rollout", "undo", "--reason", "a test", "--to", good, second)
	awaitRegionSites(parent, "east", good, 2)
	parent.awaitOutput(`(?s)2 connected.*2 unknown.*region west: `, "fleet", "status")
	parent.expectOutput(false, `west-00000 +Unknown`, "kubectl", "get", "sites")
	parent.expectOutput(false, `Region west does not reach this hub`, "fleet", "site", "show", "west-00000")
	parent.expectOutput(false, `\(region west\) +unknown`, "fleet", "app", "show", "shop")
	parent.expectOutput(true, `(?s)east-00001 +none.*west-00000 +unchecked .*region west does not`, "fleet", "site", "backups", "check")
	west.awaitOutput(`region west of \S+ not connected`, "fleet", "status")
	west.awaitOutput(`RegionLost: this hub does not reach its parent`, "fleet", "alerts")
	awaitActive(west.hubProcess, second, 2)
	west.heal()
	everywhere(good)

	t.Log("A name in two regions stays with the site that had it first. A declared site is created by its region.")
	simulate(west.hubProcess, "east", 1)
	parent.awaitOutput(`west .*region east also has a site east-00000`, "fleet", "hub", "list")
	w.commit("a new site", map[string]string{"shop/settings.yaml": settings("3"), "sites/lost.yaml": "site: lost\nlabels: {fleet.atoll.dev/region: east}\n"})
	w.push()
	parent.awaitOutput(`lost +Pending`, "kubectl", "get", "sites", "-l", "fleet.atoll.dev/region=east")

	t.Log("A removed region leaves the parent's lists, and keeps its sites.")
	parent.atoll("fleet", "hub", "remove", "west")
	parent.expectOutput(false, "No resources", "kubectl", "get", "sites", "-l", "fleet.atoll.dev/region=west")
	west.expectOutput(false, `3 connected`, "fleet", "status")
}
