package dashboard_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/sim"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// operations is a real hub without a Receiver, with six simulated sites in the north and four in the south.
type operations struct {
	*page
	hub          *realHub
	north, south *sim.Sim
}

func TestOperations(t *testing.T) {
	tier.Full(t, 2*time.Minute, tier.Browser)
	h := hubIn(t, filepath.Join(t.TempDir(), "hub"), "")
	stop := h.start("--listen", "127.0.0.1:0")
	h.url = h.atoll("kubectl", "config", "view", "--output", "jsonpath={.clusters[0].cluster.server}")
	token := h.editor("ann")
	o := operations{open(t, h.url, 1440, 900), h, h.simulate("north", 6, "region=north"), h.simulate("south", 4, "region=south")}
	o.signIn(token)
	o.await(says(".sentence", "10 of 10 sites are waiting for a first release."))
	h.push(t.TempDir(), token, "first", map[string]string{"fleet.yaml": "fleet: 1\n", "shop/app.yaml": "{}\n", "shop/settings.yaml": fmt.Sprintf(settings, "1")})
	o.await(says(".sentence", "All 10 sites are healthy."))

	o.haltRun()
	o.raiseAndAcknowledgeAlarms()
	o.viewAsOperatorOfTheSouth()
	o.must(o.Go("about:blank")) // a page would report the restart on the console
	stop()
	h.start("--listen", strings.TrimPrefix(h.url, "https://"))
	o.visit("/ui/alerts", `document.querySelectorAll(".alert").length === 3 && document.querySelectorAll(".acknowledgement").length === 2`)
	o.cliSays(`Acknowledged by ann .*the <b>door</b> was open`, "fleet", "alerts", "--site", "south-00001", "--type", "DeviceAlarm")

	o.steerRuns()
	o.steerHostUpdate()
	o.showHistory()
	o.showRegion()
	log, err := os.ReadFile(filepath.Join(h.dir, "audit-fleet.log"))
	o.must(err)
	for event, reason := range map[string]string{
		"alert.acknowledge": "was open", "run.hold": "lunch", "run.resume": "try the rest", "run.cancel": "takes too long",
		"hostupdate.hold": "lunch", "hostupdate.resume": "mirror is back", "hostupdate.cancel": "next week",
	} {
		if !regexp.MustCompile(`"event":"` + event + `","user":"ann".*` + reason).Match(log) {
			t.Errorf("the audit log lacks %s by ann, with the reason %q", event, reason)
		}
	}
}

// shots keeps the page at both widths, and fails if anything is cut off on a phone.
func (o operations) shots(name string) {
	o.t.Helper()
	o.shot(name)
	o.must(o.Size(390, 844))
	o.await(`innerWidth === 390 && document.documentElement.scrollWidth <= 390 && [...document.querySelectorAll(".pages a, .pages button")]
		.every((el) => el.getBoundingClientRect().left >= 0 && el.getBoundingClientRect().right <= 390)`)
	o.shot(name + "-phone")
	o.must(o.Size(1440, 900))
}

func (o operations) confirm(button, reason string) {
	o.t.Helper()
	o.click(button)
	o.must(o.Run(chromedp.SendKeys(chromedp.CSS("#reason"), reason)))
	o.click(`dialog button[type=submit]`)
	o.await(`!document.querySelector("dialog")`)
}

func (o operations) cliSays(pattern string, args ...string) {
	o.t.Helper()
	o.hub.eventually(time.Minute, strings.Join(args, " ")+" with "+pattern, func() error {
		out, err := o.hub.try(args...)
		if err != nil || !regexp.MustCompile(pattern).MatchString(out) {
			return errors.Join(err, errors.New(out))
		}
		o.t.Logf("atoll %s\n%s", strings.Join(args, " "), out)
		return nil
	})
}

func (o operations) file(text string) string {
	path := filepath.Join(o.t.TempDir(), "object.yaml")
	o.must(os.WriteFile(path, []byte(text), 0o600))
	return path
}

func (o operations) startRun(name, argument string, flags ...string) {
	job := fmt.Sprintf("{apiVersion: batch/v1, kind: Job, metadata: {name: job, namespace: default}, spec: {template: {spec: "+
		"{restartPolicy: Never, containers: [{name: main, image: registry.atoll.test/tool:1, args: [%s]}]}}}}", argument)
	o.hub.atoll(append([]string{"fleet", "run", "-f", o.file(job), "--all", "--detach", "--name", name, "--reason", "stocktaking"}, flags...)...)
}

func (o operations) haltRun() {
	o.south.Cut(2) // so that the run cannot end
	o.cliSays(`(?s)8 connected, 2 offline.*shop +10 +8 +2`, "fleet", "status")
	o.startRun("recount", "BAD", "--max-failures", "8")
	o.await(says(".news", "Run recount has halted after failing at 8 sites."))
	o.south.Mend()
	o.await(`document.querySelector(".sentence").textContent === "1 alert is firing."`)
	o.cliSays(`(?s)10 connected, 0 offline.*1 alert firing.*run recount has halted`, "fleet", "status")
}

func (o operations) raiseAndAcknowledgeAlarms() {
	alarm := wire.Report{Devices: &wire.Devices{Total: 1, Alarms: 1, Items: []wire.Device{{Name: "fridge", State: "Alarm", Alarm: "temperature 9.5 is above 5"}}}}
	o.must(o.south.Report(o.t.Context(), "south-00001", alarm))
	o.must(o.north.Report(o.t.Context(), "north-00001", alarm))
	o.await(says(".sentence", "2 of 10 sites are at risk. 3 alerts are firing.") + " && " + says(".pages .alert-count", "3") + " && " + says(".news", "fridge"))
	o.shots("operations-fleet")
	o.visit("/ui/?wall", drawn+" && "+says(".wall-alerts", "3 alerts")+` && document.querySelector(".wall-alerts").checkVisibility()`)
	o.shot("operations-wall")

	const shown = `document.querySelectorAll(".alert").length`
	o.visit("/ui/alerts?q=region+in+(south)", shown+" === 2 && "+says(".alerts", "failing at 2 sites"))
	o.Expect("400")
	o.visit("/ui/alerts?q=region+in+(south", says(".error", "read the selector"))
	o.visit("/ui/alerts", shown+" === 3")
	o.must(o.Run(chromedp.SendKeys(chromedp.CSS("#filter"), "fridge south")))
	o.await(shown + " === 1")
	o.confirm("[data-ack]", "the <b>door</b> was open")
	o.await(says(".acknowledgement", "Acknowledged by ann") + " && " + says(".acknowledgement", "<b>door</b>"))

	var list struct{ Alerts []struct{ ID string } }
	o.must(json.Unmarshal([]byte(o.hub.atoll("fleet", "alerts", "--type", "DeviceAlarm", "--unacknowledged", "-o", "json")), &list))
	if len(list.Alerts) != 1 {
		o.t.Fatalf("the unacknowledged alarms: %+v", list)
	}
	o.cliSays("acknowledged DeviceAlarm: north-00001", "fleet", "alerts", "ack", list.Alerts[0].ID, "--reason", "a technician is on the way")
	o.visit("/ui/alerts?acknowledged=no", shown+" === 1 && "+says(".alert", "recount"))
	o.visit("/ui/alerts", shown+" === 3")
	o.shots("operations-alerts")
}

func (o operations) viewAsOperatorOfTheSouth() {
	p := open(o.t, o.hub.url, 390, 844)
	defer p.Close()
	p.signIn(o.hub.atoll("fleet", "user", "create", "bob", "--role", "operator", "--sites", "region=south"))
	p.await(says(".pages .alert-count", "2") + " && " + says(".news", "failing at 2 sites"))
	p.must(p.Run(chromedp.Click(chromedp.CSS(".more-button"))))
	p.await(`document.querySelector("[data-page=audit]").checkVisibility() && !document.querySelector("[data-page=regions]")`)
	p.shot("operations-menu-phone")
	p.must(p.Run(chromedp.Click(chromedp.CSS("[data-page=runs]"))))
	p.click("tbody a")
	p.await(says(".failed-sites", "2 sites") + ` && document.querySelector("[data-step=resume]").disabled && !document.body.textContent.includes("north")`)
}

func (o operations) steerRuns() {
	o.click(`.alert h2 a[href="/ui/runs/recount"]`)
	o.state("halted")
	o.await(says(".failed-sites", "8 sites") + " && " + says(".failed-sites", "north-00005"))
	o.shots("operations-run")
	o.click("th button.sort")
	o.click("th button.sort")
	o.await(says("tbody tr", "south-00003"))
	o.click("[data-step=resume]")
	o.shots("operations-run-resume")
	o.click("dialog button[type=button]")
	o.await(`!document.querySelector("dialog")`)
	o.confirm("[data-step=resume]", "try the rest")
	o.state("done, not successful everywhere")
	o.await(says(".pages .alert-count", "2"))

	o.startRun("endless", "infinity", "--at-once", "2")
	o.visit("/ui/runs/endless", says(".tally", "2 running"))
	o.confirm("[data-step=hold]", "lunch")
	o.state("on hold")
	o.await(says(".facts", "hold by ann"))
	o.cliSays("endless  Running", "fleet", "run", "resume", "endless")
	o.cliSays("endless  Held", "fleet", "run", "hold", "endless", "--reason", "a second look")
	o.await(says(".facts", "a second look"))
	o.confirm("[data-step=resume]", "all is well")
	o.state("running")
	o.confirm("[data-step=cancel]", "takes too long")
	o.state("cancelled")
	o.click("[data-page=runs]")
	o.await(says("tbody", "endless") + " && " + says("tbody", "10 failed"))
	o.shots("operations-runs")
}

func (o operations) steerHostUpdate() {
	id := o.hub.atoll("kubectl", "create", "-o", "jsonpath={.metadata.uid}", "-f", o.file("{apiVersion: fleet.atoll.dev/v1alpha1, kind: HostUpdate, "+
		"metadata: {name: january}, spec: {selector: {}, reason: January patches, halt: {failures: 2}, waves: [{selector: {matchLabels: {region: south}}}]}}"))
	o.visit("/ui/host-updates/january", says(".message", "wave 1"))
	o.hub.eventually(time.Minute, "the update halts", func() error {
		for _, site := range []string{"south-00000", "south-00002"} {
			o.must(o.south.Report(o.t.Context(), site, wire.Report{HostUpdate: &wire.HostProgress{ID: id, State: "Failed", Text: "apt: the <i>mirror</i> does not answer"}}))
		}
		if state := o.text(".head-line .status"); state != "halted" {
			return errors.New(state)
		}
		return nil
	})
	o.await(says(".failed-sites", "2 sites: apt: the <i>mirror</i> does not answer") + " && " + says(".pages .alert-count", "3"))
	o.shots("operations-host-update")
	o.cliSays("host update january has halted after failing at 2 sites", "fleet", "status")
	o.click("[data-page=host-updates]")
	o.await(says("tbody", "2 failed"))
	o.shots("operations-host-updates")
	o.click("tbody a")
	o.confirm("[data-step=resume]", "the mirror is back")
	o.state("running")
	o.confirm("[data-step=hold]", "lunch")
	o.state("on hold")
	o.confirm("[data-step=cancel]", "next week")
	o.await(`location.pathname === "/ui/host-updates" && ` + says(".empty", "No host updates"))
}

func (o operations) showRegion() {
	region := sim.RegionConfig{Parent: o.hub.url, Token: o.hub.atoll("fleet", "hub", "add", "east"), Sites: 3, PerSync: 3, Log: slog.New(slog.DiscardHandler)}
	o.hub.atoll("fleet", "hub", "add", "west")
	ctx, cancel := context.WithCancel(o.t.Context())
	done := make(chan error, 1)
	go func() { done <- sim.RunRegion(ctx, region) }()
	defer func() { cancel(); <-done }()
	o.click("[data-page=regions]")
	o.await(says("tr[data-key=east]", "r-000001") + " && " + says("tr[data-key=west]", "never connected"))
	o.shots("operations-regions")
	o.click("tr[data-key=east] a")
	o.state("connected")
	o.await(`document.querySelectorAll("tbody tr").length === 3`)
	o.shots("operations-region")
}
