package dashboard_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// Bob sees all sites and operates those of the south. He gets exactly the buttons that the hub accepts from him.
func TestButtonsFollowGrants(t *testing.T) {
	tier.Full(t, time.Minute, tier.Browser)
	h := startHub(t)
	ann, dir := h.editor("ann"), t.TempDir()
	bob := h.atoll("fleet", "user", "create", "bob", "--role", "operator", "--sites", "region=south", "--group", "staff")
	h.atoll("fleet", "user", "grant", "--of-group", "staff", "--role", "viewer")
	o := operations{open(t, h.url, 1440, 900), h, h.simulate("north", 2, "region=north"), h.simulate("south", 2, "region=south")}
	o.signIn(bob)
	o.await(says(".sentence", "4 of 4 sites are waiting"))
	release := func(version string) {
		files := map[string]string{"fleet.yaml": "fleet: 1\n"}
		for failures, region := range []string{"south", "north"} { // a strategy of its own gives an app its own rollout
			files[region+"/app.yaml"] = fmt.Sprintf("{targets: [{sites: region=%s}], strategy: {halt: {failures: %d}}}\n", region, failures+2)
			files[region+"/settings.yaml"] = fmt.Sprintf(settings, version)
		}
		h.push(dir, ann, "version "+version, files)
	}
	release("1")
	o.await(says(".sentence", "All 4 sites are healthy"))
	release("BAD")

	const buttons = `document.querySelector("[data-step=retry]") && [...document.querySelectorAll("[data-step]")]`
	o.visit("/ui/rollouts/r-000002-north", buttons+`.every((b) => b.disabled && b.title.includes("your grants do not reach"))`)
	o.shot("buttons-refused")
	o.visit("/ui/rollouts/r-000002-south", buttons+`.every((b) => !b.disabled)`)
	o.state("halted")
	o.confirm("[data-step=retry]", "the provider is back")
	o.cliSays(`south-00000.*south-00001`, "kubectl", "get", "rollout", "r-000002-south", "-o", "jsonpath={.spec.retries}")
	o.state("halted")
	o.shot("buttons-retried")
	log, err := os.ReadFile(filepath.Join(h.dir, "audit-fleet.log"))
	steered := regexp.MustCompile(`"rollout.steered","user":"bob".*`).FindAll(log, -1)
	if err != nil || len(steered) != 1 || !regexp.MustCompile(`"retry".*provider is back`).Match(steered[0]) {
		t.Errorf("the audit log has %s, %v", steered, err)
	}

	alarm := wire.Report{Devices: &wire.Devices{Total: 1, Alarms: 1, Items: []wire.Device{{Name: "fridge", State: "Alarm", Alarm: "too warm"}}}}
	o.must(o.south.Report(t.Context(), "south-00001", alarm))
	o.must(o.north.Report(t.Context(), "north-00001", alarm))
	const oneAlert = `document.querySelectorAll(".alert").length === 1`
	o.visit("/ui/alerts?q=fridge+north", oneAlert+` && !document.querySelector("[data-ack]")`)
	o.visit("/ui/alerts?q=rollouthalted+south", oneAlert+` && !document.querySelector("[data-ack]")`)
	o.visit("/ui/alerts?q=fridge+south", oneAlert)
	o.confirm("[data-ack]", "the door was open")
	o.await(says(".acknowledgement", "Acknowledged by bob"))
}
