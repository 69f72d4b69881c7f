package fleet_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/pkg/telemetry/telemetrytest"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// judgedTill is the till's app.yaml. A period ends only with its 50th sale, so the test knows which sales it holds.
const judgedTill = `dependsOn: [db]
strategy:
  progressDeadline: 1m
  waves: [{name: canary, sites: ring=canary}]
health:
  - name: sales
    metrics:
      pods: app=till
      port: 8080
      ratio:
        bad: 'till_sales_total{source="customer", result="refused"}'
        total: 'till_sales_total{source="customer"}'
        max: 5%%
      period: 10s
      minEvents: 50
      onBreach: %s
  - name: speed
    metrics:
      pods: app=till
      port: 9090 # answers only inside the pod
      quantile: {histogram: 'till_sale_seconds{source="customer"}', q: 0.95, max: 0.001}
      period: 10s
      minEvents: 50
      onBreach: observe
`

// nextShop is in the second wave, and never connects.
const nextShop = "store-next"

// judgedShop is the story's shop on one node, whose customers come only when the test sends them. Its trade check goes
// on selling all the time.
type judgedShop struct {
	*shop
	prometheus *telemetrytest.Prometheus
	sold       int64
}

func TestShopMetricRules(t *testing.T) {
	tier.Soak(t, 10*time.Minute, tier.Prometheus)
	s := openJudgedShop(t)
	for _, chapter := range []struct {
		name string
		play func()
	}{
		{"a release at night waits for trade", s.nightRelease},
		{"the morning's trade passes it", s.morningTrade},
		{"a later outage only warns", s.laterOutage},
		{"a till that refuses a fifth halts the first wave", s.flakyTillHalts},
		{"rollback on request restores selling", s.flakyTillRollsBack},
	} {
		s.logf("=== %s", chapter.name)
		chapter.play()
	}
}

func openJudgedShop(t *testing.T) *judgedShop {
	telemetrytest.Binary(t, "prometheus")
	image := databaseImage(t)
	l := lab.New(t, lab.Options{Binary: binary(t), RestartAfter: time.Second, Images: []string{}})
	s := &judgedShop{shop: &shop{chain: &chain{t: t, hub: hubInLab(t, l)}, lab: l, site: l.Site(1), nodes: l.Site(1).Nodes()}}
	s.key, s.recipient = keyFile(t)
	s.hub.flags = append(s.hub.flags, "--metrics-url", "http://"+labPrometheus+"/api/v1/write")
	s.hub.start()
	s.install(s.hub.atoll("fleet", "site", "add", shopName, "--servers", "1"), s.nodes...)
	s.start(s.nodes...)
	s.work, s.admin = newWorktree(s.hub, "ann"), signIn(s.hub, "operator")
	s.pushShop(image, shopOptions{})
	s.prometheus, _ = receiversBesideHub(t, s.hub)
	router, err := s.site.RouterPID()
	noError(t, err)
	s.sales = &salesLog{netns: fmt.Sprintf("/proc/%d/ns/net", router), address: s.nodes[0].Address().String()}
	t.Cleanup(s.describeFailure)
	s.awaitTrading(shopName)
	return s
}

// pushJudged releases a till with metric rules, whose pods also send their counters to Prometheus.
func (s *judgedShop) pushJudged(version string, onBreach wire.OnBreach) {
	s.t.Helper()
	manifest := strings.Replace(fmt.Sprintf(shopTill, s.hub.address, version), "metadata: {labels: {app: till}}",
		`metadata: {labels: {app: till}, annotations: {telemetry.atoll.dev/port: "8080", telemetry.atoll.dev/keep: till_sales_total}}`, 1)
	s.work.commit("Till "+version, map[string]string{
		"apps/till/till.yaml": manifest, "apps/till/app.yaml": fmt.Sprintf(judgedTill, onBreach),
		"apps/settings/settings.yaml": s.settingsFile(shopOptions{}) + "  telemetry: {intervalSeconds: 5}\n",
		"sites/shop.yaml":             "site: " + shopName + "\nlabels: {ring: canary}\n",
		"sites/next.yaml":             "site: " + nextShop + "\n",
	})
	out := s.work.git("push", "hub", "main")
	s.logf("git push\n%s", out)
	s.release = s.work.released(out)
	s.awaitTill(wire.StateHealthy, `^metrics pending: sales: waits for events, 0 of 50 so far`)
}

// awaitTill waits for the till's status as the dashboard gets it, and returns when its state began.
func (s *judgedShop) awaitTill(state wire.State, pattern string) (since time.Time) {
	s.t.Helper()
	eventually(s.t, 2*time.Minute, "the till saying "+pattern, func() error {
		var detail struct {
			Apps []struct {
				Name, Text, Wanted, Desired string
				State                       wire.State
				Since                       time.Time
			}
		}
		err := s.hubJSON("/ui/api/sites/"+shopName, &detail)
		for _, a := range detail.Apps {
			if a.Name == "till" && a.State == state && a.Wanted == a.Desired && regexp.MustCompile(pattern).MatchString(a.Text) {
				since = a.Since
				return nil
			}
		}
		return errors.Join(err, fmt.Errorf("%+v", detail.Apps))
	})
	return since
}

// trade makes sales from the LAN, and wants a version to have acknowledged all but some.
func (s *judgedShop) trade(sales int, version string, refusals int) {
	s.t.Helper()
	answers := map[string]int{}
	for range sales {
		s.sold++
		answer, _ := s.post(fmt.Sprint(s.sold)) // the answer holds the cause
		answers[answer]++
	}
	if s.logf("%d sales: %v", sales, answers); answers["sold by "+version] != sales-refusals {
		s.t.Fatalf("version %s should have sold %d", version, sales-refusals)
	}
}

func (s *judgedShop) post(sale string) (string, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), 15*time.Second)
	defer cancel()
	return s.sales.request(ctx, http.MethodPost, "http://"+s.sales.address+"/sale/"+sale, nil)
}

func (s *judgedShop) nightRelease() {
	s.pushJudged("2", wire.BreachRollback)
	healthy := time.Now()
	s.hubSays(s.release+`-till +Waiting .*wave canary waits for events`, "fleet", "rollout", "list")

	s.work.commit("Receipts", map[string]string{
		"apps/receipts/app.yaml": "dependsOn: [till]\n", "apps/receipts/text.yaml": "{apiVersion: v1, kind: ConfigMap, metadata: {name: receipts}}\n",
	})
	receipts := s.work.push() // the till stays in the rollout of s.release
	s.hubSays(`receipts +healthy`, "fleet", "site", "show", shopName)
	s.hubSays(receipts+` +Done`, "fleet", "rollout", "list")

	s.trade(20, "2", 0)
	before := s.awaitTill(wire.StateHealthy, `waits for events, 20 of 50 so far`)
	noError(s.t, s.nodes[0].Restart(s.t.Context()))
	eventually(s.t, 2*time.Minute, "a report after the restart", func() error {
		if !s.awaitTill(wire.StateHealthy, `waits for events, 20 of 50 so far`).After(before) {
			return errors.New("the report is from before")
		}
		return nil
	})
	time.Sleep(time.Until(healthy.Add(65 * time.Second))) // the deadline passes
	s.awaitHubVerdict(wire.CanTrade, "", "its trade check passes")
	s.hubSays(s.release+`-till +Waiting .*wave canary waits for events`, "fleet", "rollout", "list")
	s.hubSays(`till: metrics pending: sales: waits for events, 20 of 50 so far`, "fleet", "why", shopName)
}

func (s *judgedShop) morningTrade() {
	s.trade(30, "2", 0)
	s.awaitTill(wire.StateHealthy, `^metrics passed: sales: 0 % of 50 events, within .*speed \(observed\): p95 is \S+ s in 50 events, above`)
	s.hubSays(s.release+`-till +Done`, "fleet", "rollout", "list")
}

// laterOutage has every sale fail for a cause outside the release, although the rule asks for a rollback.
func (s *judgedShop) laterOutage() {
	for range 50 {
		if _, err := s.post("no-such-card"); err == nil {
			s.t.Fatal("the till takes any card")
		}
	}
	s.awaitTill(wire.StateHealthy, `^metrics breached: sales: 100 % of 50 events.*warning: rule sales is breached`)
	s.awaitHubVerdict(wire.AtRisk, "MetricBreached", "100 % of 50 events")
	s.hubSays(s.release+`-till +Done +\S+ +\d +1 +0`, "fleet", "rollout", "list")
	s.trade(50, "2", 0)
	s.awaitTill(wire.StateHealthy, `^metrics passed: sales: 0 % of 50 events[^:]*:[^:]*$`)
}

func (s *judgedShop) flakyTillHalts() {
	s.pushJudged("3-flaky", wire.BreachHalt)
	s.trade(50, "3-flaky", 10)
	const figures = `metrics breached: sales: 20 % of 50 events, above the limit of 5 % \(before: 0 % of 50 events\)`
	s.awaitTill(wire.StateDegraded, "^"+figures)
	s.hubSays(s.release+`-till +Halted .*halted in wave canary`, "fleet", "rollout", "list")
	s.hubSays("till: "+figures, "fleet", "why", shopName)
	s.awaitVerdict(s.nodes[0], wire.AtRisk, "MetricBreached", "app till breaches its metric rule sales: 20 % of 50 events")
	s.hubSays("halted in wave canary", "fleet", "why", nextShop, "--app", "till")
	s.hubSays(`receipts +healthy`, "fleet", "site", "show", shopName)

	// The pods began at zero, so their counters are the increase. Only pods that still run have a recent sample.
	const ratio = `sum(last_over_time(till_sales_total{source="customer",result="refused"}[12s])) / ` +
		`sum(last_over_time(till_sales_total{source="customer"}[12s]))`
	eventually(s.t, time.Minute, "the same ratio in Prometheus", func() error {
		if got := s.prometheus.Value(ratio, time.Now()); got != "0.2" {
			return errors.New(got)
		}
		return nil
	})
	s.logf("Prometheus: %s = 0.2", ratio)
}

// flakyTillRollsBack must return to version 2: version 3 was healthy too, but has never passed.
func (s *judgedShop) flakyTillRollsBack() {
	s.pushJudged("4-flaky", wire.BreachRollback)
	noError(s.t, s.site.CutWAN())
	s.trade(50, "4-flaky", 10)
	eventually(s.t, 2*time.Minute, "version 2 without the uplink", func() error {
		if answer, err := s.post("0"); answer != "sold by 2" {
			return errors.Join(err, errors.New(answer))
		}
		return nil
	})
	noError(s.t, s.site.HealWAN())
	s.awaitTill(wire.StateRolledBack, `^rolled back: metrics breached: sales: 20 % of 50 events`)
	s.trade(50, "2", 0)
	s.awaitHubVerdict(wire.CanTrade, "", "its trade check passes")
	s.hubSays(s.release+`-till +Halted`, "fleet", "rollout", "list")
	s.hubSays("till: rolled back: metrics breached", "fleet", "why", shopName)
}
