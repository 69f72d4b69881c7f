package dashboard_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const (
	longSites   = "de-nordrhein-westfalen-moenchengladbach-hauptbahnhof"
	longSite    = longSites + "-00000"
	longNode    = "backoffice01.moenchengladbach.stores.northwindtraders.example"
	longApp     = "self-checkout-payment-terminal-gateway"
	longTeam    = "customer-loyalty-and-promotions"
	longUser    = "alexandra.konstantinopoulou@stores.northwindtraders.example"
	longLabel   = "stores.northwindtraders.example/distributionCentre=NordrheinWestfalen_Moenchengladbach_Rheindahlen"
	longRun     = "recount-inventory-after-the-2027-01-price-file-import"
	longUpdate  = "2027-01-kernel-and-openssl-security-updates-all-stores"
	longRegion  = "europe-central-frankfurt-datacentre"
	longSubject = "Merge pull request #4821 from northwindtraders/renovate/PAYMENTS_18234_contactless_limit_for_self_checkout_lanes"
	longReason  = "see https://tickets.northwindtraders.example/servicedesk/customer/portal/12/INC0048213?focusedCommentId=9918273"
	longFleet   = "fleet: 1\nteams: {" + longTeam + ": {namespaces: [" + longTeam + "]}}\n"
	longWaves   = "strategy: {waves: [{name: pilot-stores-with-technicians-on-site, count: 1, approval: true}], halt: {failures: 1}}\n"
)

func longFiles(fleet, version string) map[string]string {
	const image = "registry.atoll.test/northwindtraders/storesystems/paymentterminalgateway:2027.01.04_build18234_"
	return map[string]string{
		"fleet.yaml": fleet, longApp + "/app.yaml": "{}\n",
		longApp + "/manifests/production/payment_terminal_gateway_deployment.yaml": strings.Replace(
			fmt.Sprintf(webApp, longApp, version, "/healthz"), "registry.atoll.test/hello:1", image+version, 1),
	}
}

// Every page of a real hub fits the screen, with names and subjects as long as those of a real retailer.
func TestLongNames(t *testing.T) {
	tier.Full(t, 2*time.Minute, tier.Browser)
	gitHost := httptest.NewTLSServer(http.NotFoundHandler())
	t.Cleanup(gitHost.Close)
	h := startHub(t)
	token := h.editor(longUser)
	o := operations{page: open(t, h.url, 1440, 900), hub: h, north: h.simulate(longSites, 5, longLabel)}
	h.simulate("oslo", 1, strings.Replace(longLabel, "Rheindahlen", "Giesenkirchen", 1))
	o.signIn(token)
	o.await(says(".sentence", "6 of 6 sites"))
	o.addLongReleases(token)
	o.addLongOperations()
	t.Run("Sources", func(t *testing.T) { operations{page: &page{t, o.Browser, o.base}, hub: h}.checkSources(gitHost.URL) })

	var visited []string
	for _, row := range []struct{ name, path, text string }{
		{"fleet", "", longSubject}, {"table", "?view=table", longSite}, {"wall", "?wall", longSubject},
		{"alerts", "alerts", "refrigerated"}, {"rollouts", "rollouts", longSubject},
		{"superseded", "rollouts/r-000002", "deployment.yaml"}, {"halted", "rollouts/r-000003", "simulated failure"},
		{"apps", "apps", longApp}, {"app", "apps/" + longApp, longSite}, {"sources", "sources", longTeam},
		{"site", "sites/" + longSite, "simulated, so it has no pods"},
		{"simulated", "sites/" + longSite + "/apps/" + longApp, "This site is simulated"},
		{"availability", "availability", "6 sites"}, {"runs", "runs", longRun}, {"run", "runs/" + longRun, longSite},
		{"updates", "host-updates", longUpdate}, {"update", "host-updates/" + longUpdate, longSite},
		{"regions", "regions", longRegion}, {"region", "regions/" + longRegion, "never connected"},
		{"enrolment", "enrolment", "backoffice"}, {"audit", "audit?site=" + longSite, longUser},
	} {
		t.Run(row.name, func(t *testing.T) {
			p := &page{t, o.Browser, o.base}
			p.visit("/ui/"+row.path, says("main", row.text)+` && !document.querySelector(".loading")`)
			p.must(p.Eval(`document.querySelectorAll("details").forEach((d) => { d.open = true; })`, nil))
			p.fits(row.name)
		})
		path, _, _ := strings.Cut(row.path, "?")
		visited = append(visited, "/ui/"+path)
	}
	o.wantEveryPage(append(visited, "/ui/terminal")) // exists only with single sign-on

	o.visit("/ui/rollouts", says(`tr[data-key^="r-000002"]`, "1 of 6"))
	o.await(`((step) => step.offsetWidth < step.parentElement.offsetWidth / 5)(document.querySelector('tr[data-key^="r-000002"] .step.healthy'))`)
	o.click(`tr[data-key^="r-000003"] a`)
	o.click("[data-step=undo]")
	o.fits("undo")

	o.must(o.Eval(`void (document.querySelector("dialog p").style.whiteSpace = "nowrap")`, nil))
	if len(o.overflow(1440)) == 0 {
		t.Error("the check misses a line that does not wrap")
	}
}

// wantEveryPage fails when the router gains a page that the test does not visit.
func (p *page) wantEveryPage(visited []string) {
	router, err := os.ReadFile("../../fleet/hub/dashboard/assets/main.js")
	p.must(err)
	routes := regexp.MustCompile(`\[/(\^\S+\$)/,`).FindAllStringSubmatch(string(router), -1)
	if len(routes) == 0 {
		p.t.Error("main.js has no routes")
	}
	for _, route := range routes {
		if !slices.ContainsFunc(visited, regexp.MustCompile(route[1]).MatchString) {
			p.t.Errorf("no page of %s was checked", route[1])
		}
	}
}

// addLongReleases leaves a finished, a superseded and a halted rollout, and a refused push.
func (o operations) addLongReleases(token string) {
	h, dir := o.hub, o.t.TempDir()
	for i, release := range []struct{ waves, version, state string }{
		{"", "1", api.RolloutDone}, {longWaves, "2", api.RolloutAwaitingApproval}, {longWaves, "BAD", api.RolloutHalted},
	} {
		h.push(dir, token, longSubject+"\n\n"+longReason, longFiles(longFleet+release.waves, release.version))
		h.awaitState(fmt.Sprintf("r-%06d", i+1), release.state)
	}
	o.must(os.WriteFile(dir+"/"+longApp+"/app.yaml", []byte("namespaec: <b>shop</b>\n"), 0o600))
	h.git(dir, "commit", "-qam", "A typo")
	out, err := h.tryGit(dir, "push", "hub", "main")
	if err == nil {
		o.t.Fatalf("the hub accepts a typo: %s", out)
	}
}

func (o operations) addLongOperations() {
	h := o.hub
	o.must(o.north.Report(o.t.Context(), longSite, wire.Report{
		Nodes: []wire.Node{{Name: longNode, Role: "server", Ready: true}},
		Storage: &wire.Storage{Volumes: []wire.Volume{{
			Claim: longTeam + "/data-transaction-journal-postgresql-0", State: "healthy", SizeBytes: 20 << 30, UsedBytes: 3 << 30,
			Copies: []wire.VolumeCopy{{Node: longNode, State: "current"}},
		}}},
		Devices: &wire.Devices{Total: 1, Alarms: 1, Items: []wire.Device{
			{Name: "refrigerated-display-cabinet-dairy-aisle-14", State: "Alarm", Alarm: "evaporatorOutletTemperatureCelsius 9.5 is above 5"},
		}},
	}))
	h.atoll("kubectl", "patch", "site", longSite, "--type=merge", "-p",
		`{"spec":{"variables":{"paymentServiceProviderMerchantAccountIdentifier":"NorthwindTradersDE_POS_0048213"}}}`)
	o.startRun(longRun, "BAD")
	h.atoll("fleet", "hub", "add", longRegion)
	h.atoll("kubectl", "create", "-f", o.file(fmt.Sprintf(
		"{apiVersion: fleet.atoll.dev/v1alpha1, kind: HostUpdate, metadata: {name: %s}, spec: {selector: {}, reason: %q}}", longUpdate, longReason)))
	roots, err := os.ReadFile(h.root)
	o.must(err)
	identity, err := enrol.NewIdentity(h.url)
	o.must(err)
	node := enrol.Client{URL: h.url, Roots: roots}
	_, err = node.Enrol(o.t.Context(), identity, enrol.Request{Site: longSites, Node: longNode})
	o.must(err)
}

func (o operations) checkSources(gitHost string) {
	address := gitHost + "/NorthwindTraders/StoreSystems/_git/store_platform_configuration"
	o.hub.atoll("kubectl", "create", "-f", o.file(fmt.Sprintf(
		"{apiVersion: fleet.atoll.dev/v1alpha1, kind: Source, metadata: {name: upstream}, spec: {type: Git, interval: 5m, url: %q}}",
		strings.Replace(address, "//", "//ci:hunter2@", 1)+"?private_token=hunter2")))
	o.click("[data-page=sources]")
	for _, text := range []string{"commit refused", "namespaec", longSubject, "r-000003halted", o.hub.url + "/git/fleet"} {
		o.await(says(".source[data-key=fleet]", text))
	}
	o.await(says("[data-key=upstream] .status", "failed") + " && " + says("[data-key=upstream] .facts", address))
	wantAbsent(o.t, o.fetch("/ui/api/sources"), "hunter2")
	o.checkAccessibility("sources")
}

// fetch returns the body of the hub's answer to the page's user.
func (p *page) fetch(path string) (body string) {
	p.t.Helper()
	p.must(p.Eval(fmt.Sprintf(`fetch(%q).then((r) => r.text())`, path), &body))
	return body
}
