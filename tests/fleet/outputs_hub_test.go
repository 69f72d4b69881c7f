package fleet_test

import (
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/link/enrol"
	releases "github.com/atollhq/atoll/tests/compat/released"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const hubOutputs = fourthFixtures + "/hub-outputs.json"

// hubCommands list and show what a hub with simulated sites has. siteCommands has the rest.
var hubCommands = []string{
	"fleet alerts", "fleet app list", "fleet app show halted", "fleet availability", "fleet diff r-000002 r-000003",
	"fleet receiver list", "fleet registry list", "fleet release list", "fleet release show r-000003",
	"fleet rollout list", "fleet rollout show r-000003-done", "fleet rollout show r-000004-baking",
	"fleet rollout show r-000004-halted", "fleet rollout show r-000004-held", "fleet run list", "fleet run logs count",
	"fleet run show count", "fleet secret recipient", "fleet site history canary-00000", "fleet site list",
	"fleet site show canary-00000", "fleet site waiting", "fleet source list", "fleet status", "fleet token list",
	"fleet user grants", "fleet user list", "fleet whoami", "fleet why shop-00000 --app baking", "fleet window list",

	"fleet rollout show --wait r-000003-done", "fleet rollout show --wait r-000004-halted",
	"fleet site list --sites ring=none", "fleet site list --phase none", "fleet release list --limit -1",
	"fleet app show none", "fleet release show r-000099", "fleet rollout show r-000099", "fleet run show none",
	"fleet site show none", "fleet site show", "fleet why none",
}

const countJob = `apiVersion: batch/v1
kind: Job
metadata: {name: count, namespace: default}
spec: {template: {spec: {containers: [{name: count, image: "registry.atoll.test/tool:1"}]}}}
`

// fillHub gives each of hubCommands something to show.
func fillHub(h *hubProcess) commandRunner {
	t := h.t
	t.Helper()
	b := openBusyHub(h)
	b.push("done", "v2", api.RolloutDone)
	b.platform.commit("A long bake", busyApp("baking", "v2"))
	b.platform.commit("A bad version", busyApp("halted", badText))
	b.steer("hold", b.push("held", "v2", api.RolloutAwaitingApproval), api.RolloutHeld)
	b.awaitRollout("r-000004-baking", api.RolloutBaking)
	b.awaitRollout("r-000004-halted", api.RolloutHalted)

	b.platform.pushImage("shop/db:1", "db", []byte("the database's program"))
	h.atoll("fleet", "run", "-f", manifestFile(t, countJob), "--site", "shop-00000", "--name", "count")
	h.atoll("fleet", "user", "grant", "bob", "--role", "viewer", "--sites", "ring=shop")
	h.kubectl("create", "-f", receiverFile(t, "hook", "{webhook: {url: '"+newWebhook(t, nil).url+"'}}"))
	h.kubectl("create", "-f", write(t, "apiVersion: fleet.atoll.dev/v1alpha1\nkind: Window\nmetadata: {name: night}\n"+
		"spec: {from: '02:00', to: '05:00', selector: {matchLabels: {ring: none}}}\n"))
	id, err := enrol.NewIdentity(h.url())
	noError(t, err)
	client := enrol.Client{URL: h.url(), Roots: []byte(readText(t, h.caFile()))}
	_, err = client.Enrol(t.Context(), id, enrol.Request{Site: "unknown", Node: "n1"})
	noError(t, err)
	h.awaitOutput("RolloutHalted", "fleet", "alerts")
	return h.exitOf
}

func TestRecordHubOutputs(t *testing.T) {
	tier.Manual(t, "ATOLL_RECORD")
	fillHub(loopbackHub(t, releases.FourthBinary(t))).record(t, hubOutputs, hubCommands)
}

// Scripts that were written against 0.4 or 0.5 find the same table columns, JSON keys and exit codes.
func TestHubOutputsOfTheFourthRelease(t *testing.T) {
	tier.CI(t, time.Minute)
	run := fillHub(loopbackHub(t, binary(t)))
	run.wantAsRecorded(t, hubOutputs, hubCommands)
	run.wantAsRecorded(t, fifthHubOutputs, hubCommands)
}
