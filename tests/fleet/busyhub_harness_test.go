package fleet_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/sim"
	"github.com/atollhq/atoll/pkg/network/porttest"
)

// busyHub is a hub with simulated sites, at which each app has a rollout in another state. An app is one ConfigMap,
// whose text is a version such as v2.
type busyHub struct {
	*hubProcess
	platform, team *worktree
	rings          map[string]*sim.Sim
}

// busyRings has the number of sites in each ring. The slow site never finishes a change, and so keeps a wave running.
var busyRings = map[string]int{"canary": 1, "shop": 2, "slow": 1}

const (
	busyTeamApp = "points"
	busyFleet   = "fleet: 1\nteams: {loyalty: {namespaces: [loyalty]}}\n"
	// canaryFirst takes the name of the wave. Apps with equal strategies would share a rollout.
	canaryFirst = "strategy: {waves: [{name: %s, sites: ring=canary, approval: true}], halt: {failures: 1}}\n"
)

// busyApps are the platform's apps, each named after what happens to its second version. Release 0.4 turns a halted
// rollout into a held one at the next push, so the last push brings stopped rollouts that were never copied.
var busyApps = []string{
	"approval", "baking", "done", "halted", "halted-last", "held", "notice", "plain", "running", "undone", "undone-last",
	"waiting",
}

// busyApp returns an app's files. The first version has no strategy, and reaches all sites at once.
func busyApp(app, version string) map[string]string {
	rings, strategy := "canary,shop,new", fmt.Sprintf(canaryFirst, app)
	switch app {
	case "baking": // the approval keeps the fixture's assignments as they are once the longest bake time is over
		strategy = "strategy: {waves: [{name: baking, sites: ring=canary, bake: 744h, approval: true}]}\n"
	case "running": // likewise once the longest deadline is over, when the fleet's rule would halt the rollout
		rings += ",slow"
		strategy = "strategy: {waves: [{name: slow, sites: ring=slow, approval: true}], progressDeadline: 24h, " +
			"halt: {failures: 2}}\n"
	case "waiting":
		rings, strategy = rings+",away", "strategy: {waves: [{name: away, sites: ring=away}]}\n"
	case "done", "notice":
		strategy = "strategy: {waves: [{name: " + app + ", sites: ring=canary}]}\n"
	case "plain", busyTeamApp: // these follow the fleet's strategy
		strategy = ""
	}
	definition := "targets: [{sites: 'ring in (" + rings + ")'}]\n"
	if app == busyTeamApp {
		definition += "namespace: loyalty\n"
	}
	if version != "v1" {
		definition += strategy
	}
	return map[string]string{app + "/app.yaml": definition, app + "/text.yaml": configMap(app, version)}
}

// loopbackHub prepares a hub that runs a binary and listens on loopback only.
func loopbackHub(t *testing.T, binary string) *hubProcess {
	t.Helper()
	h := newHub(t, porttest.Reserve(t).String())
	h.binary, h.listen = binary, h.address
	return h
}

// hideHostName keeps the name of this machine out of a fixture.
func (h *hubProcess) hideHostName() {
	h.as = []string{"unshare", "--uts", "sh", "-c", `hostname hub && exec "$@"`, "sh", h.binary, "hub", "--data-dir", h.dir}
}

// openBusyHub starts a hub, and gives all sites the first version of each app.
func openBusyHub(h *hubProcess) *busyHub {
	h.t.Helper()
	h.start()
	b := &busyHub{hubProcess: h, platform: newWorktree(h, "ann"), rings: map[string]*sim.Sim{}}
	for ring, count := range busyRings {
		b.connect(ring, count, nil)
	}
	files := map[string]string{"fleet.yaml": busyFleet}
	for _, app := range busyApps {
		maps.Copy(files, busyApp(app, "v1"))
	}
	b.platform.commit("The first versions", files)
	b.awaitRollout(b.platform.push(), api.RolloutDone)
	b.team = newVendor(b.platform, h.url(), "loyalty").work
	b.push(busyTeamApp, "v1", api.RolloutDone)
	return b
}

// startRollouts leaves a rollout in each state that needs no offline site, and returns the last push's release.
func (b *busyHub) startRollouts() (release string) {
	b.t.Helper()
	b.platform.commit("Canaries first", map[string]string{"fleet.yaml": busyFleet + fmt.Sprintf(canaryFirst, "canary")})
	b.push("done", "v2", api.RolloutDone)
	b.push("running", "v2", api.RolloutRunning)
	b.push("baking", "v2", api.RolloutBaking)
	b.push("approval", "v2", api.RolloutAwaitingApproval)
	b.steer("hold", b.push("held", "v2", api.RolloutAwaitingApproval), api.RolloutHeld)
	b.push("halted", badText, api.RolloutHalted)
	b.steer("undo", b.push("undone", "v2", api.RolloutAwaitingApproval), api.RolloutUndone)
	b.push("plain", "v2", api.RolloutAwaitingApproval)
	b.push(busyTeamApp, "v2", api.RolloutAwaitingApproval)

	b.platform.commit("A bad version", busyApp("halted-last", badText))
	last := b.push("undone-last", "v2", api.RolloutAwaitingApproval)
	b.steer("undo", last, api.RolloutUndone)
	release = strings.TrimSuffix(last, "-undone-last")
	b.awaitRollout(release+"-halted-last", api.RolloutHalted)
	return release
}

// push changes one app, and waits until the app's rollout is in a state. As a script would, push derives the
// rollout's name from the release that git printed.
func (b *busyHub) push(app, version, state string) (rollout string) {
	b.t.Helper()
	w := b.platform
	if app == busyTeamApp {
		w = b.team
	}
	w.commit(app+" "+version, busyApp(app, version))
	rollout = w.push()
	if app != "plain" {
		rollout += "-" + app
	}
	b.awaitRollout(rollout, state)
	return rollout
}

func (b *busyHub) steer(verb, rollout, state string) {
	b.t.Helper()
	b.atoll("fleet", "rollout", verb, rollout, "--reason", "a test of "+verb)
	b.awaitRollout(rollout, state)
}

// connect runs the sites of a ring until the test ends. Sites without a known identity enrol.
func (b *busyHub) connect(ring string, count int, known map[string]enrol.Identity) {
	b.t.Helper()
	roots, err := os.ReadFile(b.caFile())
	noError(b.t, err)
	config := sim.Config{
		Hub: b.url(), Roots: roots, Name: ring, Sites: count, Known: known, Bad: badText, Log: slog.New(slog.DiscardHandler),
		Tokens: func(_ context.Context, uses int) (string, error) {
			return b.ask("fleet", "token", "create", "--servers", "0", "--uses", fmt.Sprint(uses), "--label", "ring="+ring)
		},
	}
	if ring == "slow" {
		config.Healthy = 100 * 365 * 24 * time.Hour
	}
	b.rings[ring] = runSimulation(b.hubProcess, config)
}

func (b *busyHub) rollouts() map[string]api.Rollout {
	b.t.Helper()
	var list api.RolloutList
	noError(b.t, json.Unmarshal([]byte(b.kubectl("get", "rollouts", "-o", "json")), &list))
	byName := map[string]api.Rollout{}
	for _, r := range list.Items {
		byName[r.Name] = r
	}
	return byName
}

// backUp returns the path of a new backup in dir.
func (b *busyHub) backUp(dir string) string {
	b.t.Helper()
	path := filepath.Join(dir, "hub.backup")
	b.atoll("hub", "backup", "--data-dir", b.dir, "--to", path)
	return path
}
