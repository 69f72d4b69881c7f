package fleet_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	earlier "github.com/atollhq/atoll/tests/compat/released"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// rollbackCase is one row of the benchmark.
type rollbackCase struct {
	name, title string
	// push may be nil, for the outage of the fault alone.
	push func(s *teamShop, version string) (bad appChange, good []appChange)
	// fault comes three seconds after the sales have stopped. It may be nil.
	fault func(s *teamShop) (repair func())
}

func rollbackCases() []rollbackCase {
	one, unready := (*teamShop).pushBadTill, (*teamShop).pushBadPolicyUnderAProbe
	return []rollbackCase{
		{name: "one", title: "A till that refuses sales", push: one},
		{name: "service", title: "A Service that selects nothing", push: (*teamShop).pushBadService},
		{name: "policy", title: "A policy that cuts off the database", push: (*teamShop).pushBadPolicy},
		{name: "three", title: "A bad policy before two good pushes", push: (*teamShop).pushBadPolicyOfThree},
		{name: "ten", title: "A bad till among nine good pushes", push: (*teamShop).pushBadTillOfTen},
		{name: "together", title: "A bad Service and four good pushes of its owner, after a cut uplink", push: (*teamShop).pushWhileCutOff},
		{name: "restart", title: "atoll restarts on the leader, without a push", fault: (*teamShop).restartLeader},
		{name: "restart", title: "A bad till, and atoll restarts on the leader", push: one, fault: (*teamShop).restartLeader},
		{name: "death", title: "The leader dies, without a push", fault: (*teamShop).killLeader},
		{name: "death", title: "A bad till, and the leader dies", push: one, fault: (*teamShop).killLeader},
		{name: "power", title: "A power cut, without a push", fault: (*teamShop).cutAllPower},
		{name: "power", title: "A bad till, and a power cut", push: one, fault: (*teamShop).cutAllPower},
		{name: "unready", title: "A policy keeps the till unready, and atoll restarts on the leader", push: unready, fault: (*teamShop).restartLeader},
		{name: "unready", title: "The same policy, and the leader dies", push: unready, fault: (*teamShop).killLeader},
		{name: "unready", title: "The same policy, and a power cut", push: unready, fault: (*teamShop).cutAllPower},
	}
}

// TestShopRollbackBenchmark measures how long bad pushes close a canary of three servers. The two versions run side by
// side, and so under the same load. It fails on a wrong blame or a lost sale, and never on a time.
// ATOLL_SHOP_STEPS=one,ten selects cases.
func TestShopRollbackBenchmark(t *testing.T) {
	tier.Manual(t, "ATOLL_BENCH_ROLLBACK")
	only := os.Getenv("ATOLL_SHOP_STEPS")
	cases := slices.DeleteFunc(rollbackCases(), func(c rollbackCase) bool {
		return only != "" && !slices.Contains(strings.Split(only, ","), c.name)
	})
	today, released := make([]string, len(cases)), make([]string, len(cases))
	var shops sync.WaitGroup
	shops.Go(func() { t.Run("today", func(t *testing.T) { measureRollbacks(t, "", cases, today) }) })
	shops.Go(func() {
		t.Run("released", func(t *testing.T) { measureRollbacks(t, earlier.V05.Binary(t), cases, released) })
	})
	shops.Wait()

	fmt.Print("\n| Seconds closed | Today | 0.5 |\n|---|---|---|\n")
	for i, c := range cases {
		fmt.Printf("| %s | %s | %s |\n", c.title, today[i], released[i])
	}
}

func measureRollbacks(t *testing.T, binary string, cases []rollbackCase, cells []string) {
	s := openTeamShop(t, shopOptions{plainDisks: true, threeServers: true, binary: binary})
	for i, c := range cases {
		if c.name == "together" && binary != "" { // 0.5 blames all five pushes
			continue
		}
		s.awaitWhole()
		s.awaitSteady()
		began := time.Now()
		var bad appChange
		var good []appChange
		if c.push != nil {
			bad, good = c.push(s, fmt.Sprint(i+2))
		}
		repair := func() {}
		if c.fault != nil {
			if c.push != nil {
				s.awaitClosedFor(began, 3*time.Second)
			}
			repair = c.fault(s)
		}
		if c.push != nil {
			s.awaitRollbackOf(bad)
			s.awaitPassed(good...)
		} else {
			time.Sleep(20 * time.Second) // for the fault to show
		}
		s.awaitSelling()

		var closed time.Duration
		for _, o := range s.sales.outages(began) {
			closed += o.to.Sub(o.from)
		}
		cells[i] = fmt.Sprintf("%.1f", closed.Seconds())
		s.logf("result %s: %s s: %v", c.title, cells[i], s.sales.outages(began))
		repair()
		if c.push != nil {
			s.revertApp(bad)
		}
	}
	s.wantAllSales()
}

// awaitRollbackOf allows for nine good pushes that are put back first, one at a time.
func (s *teamShop) awaitRollbackOf(bad appChange) {
	eventually(s.t, 15*time.Minute, "the rollback of "+bad.app, func() error {
		a := s.appsAtHub()[bad.app]
		if !a.is(wire.StateRolledBack) {
			return fmt.Errorf("%s", a)
		}
		return nil
	})
	s.awaitHalted(bad, stoppedTheTrade)
}

func (s *teamShop) awaitClosedFor(since time.Time, length time.Duration) {
	eventually(s.t, 2*time.Minute, "a refused sale", func() error {
		if len(s.sales.outages(since)) == 0 {
			return fmt.Errorf("none since %s", since)
		}
		return nil
	})
	time.Sleep(time.Until(s.sales.outages(since)[0].from.Add(length)))
}

func (s *teamShop) pushBadTill(version string) (bad appChange, good []appChange) {
	return s.releaseTill(posTill{version: version + "-wrong"}), nil
}

func (s *teamShop) pushBadService(version string) (bad appChange, good []appChange) {
	const file = "till/templates/till.yaml"
	manifest := s.tillFiles(posTill{version: "1"})[file]
	broken := strings.Replace(manifest, "spec: {selector: {app: till}", "spec: {selector: {app: none-"+version+"}", 1)
	return s.pushApp(s.pos, "till", map[string]string{file: broken}), nil
}

// pushBadPolicy puts the version into the policy's name, because the hub holds back content that has halted before.
func (s *teamShop) pushBadPolicy(version string) (bad appChange, good []appChange) {
	policy := "{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: rule-" + version + "}, " +
		"spec: {podSelector: {matchLabels: {app: db}}, policyTypes: [Ingress]}}\n"
	return s.pushApp(s.work, "security", map[string]string{"security/app.yaml": "namespace: pos\n", "security/policy.yaml": policy}), nil
}

// pushBadPolicyOfThree makes the bad push the least likely suspect.
func (s *teamShop) pushBadPolicyOfThree(version string) (bad appChange, good []appChange) {
	bad, _ = s.pushBadPolicy(version)
	return bad, []appChange{s.releaseTill(posTill{version: version}), s.releaseBoard(version)}
}

// pushBadPolicyUnderAProbe first releases a till whose readiness probe asks the database.
func (s *teamShop) pushBadPolicyUnderAProbe(version string) (bad appChange, good []appChange) {
	const file = "till/templates/till.yaml"
	manifest := s.tillFiles(posTill{version: version})[file]
	probing := strings.Replace(manifest, "tcpSocket: {port: 8080}", "httpGet: {path: /healthz, port: 8080}", 1)
	s.awaitPassed(s.pushApp(s.pos, "till", map[string]string{file: probing}))
	return s.pushBadPolicy(version)
}

func (s *teamShop) pushBadTillOfTen(version string) (bad appChange, good []appChange) {
	for i := range 9 {
		if i == 7 {
			bad, _ = s.pushBadTill(version)
		}
		good = append(good, s.pushNotice(s.signs, "signs", fmt.Sprint("notice", i)))
	}
	return bad, good
}

func (s *teamShop) pushNotice(w *worktree, namespace, app string) appChange {
	return s.pushApp(w, app, map[string]string{
		app + "/app.yaml":    "namespace: " + namespace + "\n",
		app + "/notice.yaml": fmt.Sprintf("{apiVersion: v1, kind: ConfigMap, metadata: {name: %s}}\n", app),
	})
}

func (s *teamShop) pushWhileCutOff(version string) (bad appChange, good []appChange) {
	noError(s.t, s.site.CutWAN())
	bad, _ = s.pushBadService(version)
	for i := range 4 {
		good = append(good, s.pushNotice(s.pos, "pos", fmt.Sprint("receipt", i)))
	}
	noError(s.t, s.site.HealWAN())
	return bad, good
}

func (s *teamShop) restartLeader() (repair func()) {
	noError(s.t, s.vipHolder().Restart(s.t.Context()))
	return func() {}
}

func (s *teamShop) killLeader() (repair func()) {
	leader := s.vipHolder()
	s.kill(leader)
	return func() { s.start(leader) }
}

func (s *teamShop) cutAllPower() (repair func()) {
	s.powerCut()
	return func() {}
}
