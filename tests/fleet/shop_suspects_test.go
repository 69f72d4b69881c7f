package fleet_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// A shop with three owners finds out which release, if any, has stopped its trade. Each case has a shop of its own, so
// that no case inherits a suspect.
func TestShopSuspects(t *testing.T) {
	tier.Soak(t, 20*time.Minute)
	for _, c := range []struct {
		name      string
		play      func(*teamShop)
		cutsPower bool
	}{
		{"offline", (*teamShop).searchSurvivesAPowerCutOffline, true},
		{"migration", (*teamShop).providerFailsAfterAMigration, false},
		{"unexplained", (*teamShop).noReleaseExplainsTheOutage, false},
		{"owners", (*teamShop).threeOwnersPush, false},
		{"quota", (*teamShop).quotaIsLowered, false},
		{"retry", (*teamShop).operatorRetries, false},
		{"undo", (*teamShop).providerFailsAfterAnUndo, false},
		{"hold", (*teamShop).teamHolds, false},
		{"stuck", (*teamShop).boardIsStuck, false},
		{"fix", (*teamShop).fixReachesAClosedShop, true},
		{"secret", (*teamShop).secretIsDeleted, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := openTeamShop(t, shopOptions{plainDisks: !c.cutsPower})
			opened := time.Now()
			c.play(s)
			s.awaitSelling()
			s.awaitHubVerdict(wire.CanTrade, "", "its trade check passes")
			s.wantAllSales()
			s.logf("no sales for %v", s.sales.outages(opened))
		})
	}
}

// migrationJob takes a name, annotations, the hub's address and a statement. The Job records its run before the
// statement, so that a repetition counts even if it fails.
const migrationJob = `apiVersion: batch/v1
kind: Job
metadata: {name: %[1]s, annotations: {%[2]s}}
spec:
  template:
    spec:
      restartPolicy: OnFailure
      containers:
        - name: main
          image: %[3]s/pos/app:1
          args: ["begin; create table if not exists runs(job text); insert into runs values ('%[1]s'); commit; %[4]s"]
          ` + restrictedContainer + "\n"

// passMigration releases till 2, after which till 1 has neither its schema nor its payment key.
func (s *teamShop) passMigration() appChange {
	files := s.tillFiles(posTill{version: "2", key: secondPaymentKey, column: "receipt"})
	files["till/templates/hook.yaml"] = fmt.Sprintf(migrationJob, "hook", "helm.sh/hook: pre-upgrade", s.hub.address,
		"alter table sales rename column n to receipt")
	files["till/templates/job.yaml"] = fmt.Sprintf(migrationJob, "job", "", s.hub.address, "analyze sales")
	till := s.pushApp(s.pos, "till", files)
	s.awaitPassed(till)
	s.awaitSaleBy("2", time.Minute)
	s.wantOneMigration()
	s.provider.setRefused(firstPaymentKey, true)
	return till
}

func (s *teamShop) wantOneMigration() {
	s.t.Helper()
	runs := s.kubectl("pos", "exec", "deployment/till", "--", "/bin/till", "select job from runs order by job")
	if runs != "hook\njob" {
		s.t.Errorf("the hook and the Job should have run once each, but the database lists %q", runs)
	}
}

func (s *teamShop) providerFailsAfterAMigration() {
	till := s.passMigration()
	s.provider.setDown(true)
	s.provider.awaitKey(firstPaymentKey)
	s.provider.setDown(false)
	s.awaitApp("till", wire.StateProgressing, "rolling back: "+stoppedTheTrade)
	s.awaitHubVerdict(wire.CannotTrade, "CheckFailed", "check sale fails")
	s.wantRefusals()

	s.awaitSaleBy("2", 2*time.Minute)
	s.awaitPassed(till)
	s.wantOneMigration()
}

func (s *teamShop) searchSurvivesAPowerCutOffline() {
	till := s.passMigration()
	noError(s.t, s.site.CutWAN())
	s.provider.setDown(true)
	s.provider.awaitKey(firstPaymentKey)
	s.powerCut()
	s.provider.setDown(false)
	s.awaitSaleBy("2", 6*time.Minute) // a site gets three minutes to recover from a boot
	awaitPage(s.t, s.site, s.nodes[0], "Can we trade? Yes")

	healed := time.Now()
	noError(s.t, s.site.HealWAN())
	// After minutes without an uplink, the site's random backoff can be as long as its limit of 15 minutes.
	eventually(s.t, 16*time.Minute, "the site's next connection", func() error {
		if _, open := s.logged(healed, "channel to the hub is open", s.nodes...); !open {
			return errors.New("the channel to the hub is closed")
		}
		return nil
	})
	s.hubSays("cannot trade: check sale", "fleet", "site", "history", shopName) // so the hub's view is no longer the old one
	s.awaitPassed(till)
	s.wantOneMigration()
}

func (s *teamShop) noReleaseExplainsTheOutage() {
	board := s.releaseBoard("2")
	s.awaitApp("board", wire.StateProgressing, "")
	s.provider.setDown(true)
	s.awaitApp("board", wire.StateProgressing, "no release explains the outage")
	s.wantRefusals()
	s.wantBoard("1")
	expectMatch(s.t, s.hub.atoll("fleet", "why", shopName), "Verdict: cannot trade", "no release explains the outage")
	s.wantUndecided(board)

	s.provider.setDown(false)
	s.awaitPassed(board)
	s.wantBoard("2")
}

func (s *teamShop) threeOwnersPush() {
	signsHaveThePort := func() bool {
		const bounds = `jsonpath={.metadata.annotations.fleet\.atoll\.dev/team-bounds}`
		return strings.Contains(s.kubectl("signs", "get", "validatingadmissionpolicy/atoll-team-signs", "-o", bounds), "8443")
	}
	if !signsHaveThePort() {
		s.t.Fatal("the admission policy of signs lacks the port that is to be revoked")
	}
	board := s.releaseBoard("2")
	revocation := s.pushApp(s.work, "team-signs", s.edited("fleet.yaml", ", ports: [8443]", ""))
	till := s.releaseTill(posTill{version: "2-wrong"})
	s.awaitHalted(till, stoppedTheTrade)
	s.awaitSaleBy("1", time.Minute)
	reopened := time.Now()
	s.awaitPassed(board, revocation)
	s.wantBoard("2")

	// Without the halt the bad till stays assigned, and only the site keeps the next push from trying it again.
	s.hub.atoll("fleet", "rollout", "resume", "--reason", "only one shop has failed", till.rollout)
	s.awaitPassed(s.releaseBoard("3"))
	s.wantBoard("3")
	s.awaitApp("till", wire.StateRolledBack, stoppedTheTrade)
	s.wantNoOutageSince(reopened)
	if signsHaveThePort() {
		s.t.Error("signs have the revoked port again")
	}
}

func (s *teamShop) boardIsStuck() {
	files := s.boardFiles("2")
	files["board/app.yaml"] += "strategy: {progressDeadline: 1h}\n"
	files["board/board.yaml"] = strings.Replace(files["board/board.yaml"], "{port: 8080}", "{port: 8081}", 1)
	board := s.pushApp(s.signs, "board", files)
	s.awaitApp("board", wire.StateProgressing, "Deployment/signs/board")

	till := s.releaseTill(posTill{version: "2-wrong"})
	s.awaitHubVerdict(wire.CannotTrade, "CheckFailed", "status 500")
	s.wantRefusals()
	s.awaitSaleBy("1", 2*time.Minute)
	s.awaitHalted(till, stoppedTheTrade)
	s.awaitApp("board", wire.StateProgressing, "Deployment/signs/board")
	s.wantBoard("2")
	s.wantUndecided(board)
}

func (s *teamShop) fixReachesAClosedShop() {
	files := s.tillFiles(posTill{version: "1", strategy: "progressDeadline: 10m"})
	files["till/templates/secret.yaml"] = ""
	s.pushApp(s.pos, "till", files)
	s.kubectl("pos", "wait", "secret/pay", "--for", "delete", "--timeout", "1m")
	s.powerCut()
	s.awaitShown(shopName, "Verdict: cannot trade")
	s.wantRefusals()

	fix := s.releaseTill(posTill{version: "2"})
	s.awaitSaleBy("2", 2*time.Minute) // less than the three minutes in which a site may recover from a boot
	s.awaitPassed(fix)
}

func (s *teamShop) providerFailsAfterAnUndo() {
	wrong := s.releaseTill(posTill{version: "2"})
	s.awaitPassed(wrong)
	s.logf("%s", s.hub.atoll("fleet", "rollout", "undo", "--reason", "wrong prices", wrong.rollout))
	s.awaitApp("till", wire.StateHealthy, "")
	board := s.releaseBoard("2") // so that there is a search
	undone := time.Now()
	s.provider.setDown(true)
	s.awaitApp("board", wire.StateProgressing, "no release explains the outage")
	s.provider.setDown(false)
	s.awaitPassed(board)
	s.awaitSaleBy("1", time.Minute)
	for _, sale := range s.sales.since(undone) {
		if sale.version == "2" {
			s.t.Fatalf("the undone till has answered at %s", sale.began)
		}
	}
}

func (s *teamShop) teamHolds() {
	till := s.releaseTill(posTill{version: "2-wrong", strategy: "rollback: hold"})
	s.awaitHubVerdict(wire.CannotTrade, "CheckFailed", "status 500")
	closed := time.Now()
	s.awaitApp("till", wire.StateDegraded, stoppedTheTrade)
	s.awaitOutcome(till, api.RolloutHalted)
	time.Sleep(15 * time.Second) // a rollback would have started till 1 by then
	for _, sale := range s.sales.since(closed) {
		if sale.err == nil {
			s.t.Fatalf("till %s has sold in place of the held release", sale.version)
		}
	}
	s.awaitPassed(s.releaseTill(posTill{version: "3"}))
	s.awaitSaleBy("3", time.Minute)
}

// operatorRetries releases a till before the provider has activated its key, so the repair needs no commit.
func (s *teamShop) operatorRetries() {
	s.provider.setRefused(secondPaymentKey, true)
	till := s.releaseTill(posTill{version: "2", key: secondPaymentKey})
	s.awaitHalted(till, stoppedTheTrade)
	s.provider.setRefused(secondPaymentKey, false)
	s.awaitSaleBy("1", time.Minute)

	s.logf("%s", s.hub.atoll("fleet", "rollout", "retry", "--reason", "the key is active now", till.rollout))
	s.awaitSaleBy("2", 2*time.Minute)
	eventually(s.t, time.Minute, "a report of the new attempt", func() error {
		a := s.appsAtHub()["till"]
		if a.is(wire.StateRolledBack) {
			return errors.New(a.String())
		}
		return nil
	})
	s.awaitApp("till", wire.StateHealthy, "")
	s.hub.atoll("fleet", "rollout", "resume", "--reason", "the retry has passed", till.rollout)
	s.awaitRollout(till.rollout, "done", hasState(api.RolloutDone))
}

const wouldNotStart = "pods would not start again"

func (s *teamShop) secretIsDeleted() {
	pushed := time.Now()
	s.pos.git("rm", "-q", "db/secret.yaml")
	db := s.pushApp(s.pos, "db", nil)
	expectMatch(s.t, db.printed, "app db deletes .*, without which the pods of .* cannot start")
	s.awaitHalted(db, wouldNotStart+`.*(?i:secret)`)
	s.wantNoOutageSince(pushed)
	s.powerCut()
	s.awaitSaleBy("1", 3*time.Minute)
}

// quotaIsLowered allows 200Mi to pods that have 512Mi, first by a push and then by hand.
func (s *teamShop) quotaIsLowered() {
	pushed := time.Now()
	bounds := s.pushApp(s.work, "team-pos", s.edited("fleet.yaml", "2Gi", "200Mi"))
	expectMatch(s.t, bounds.printed, "team pos has a quota of 200Mi")
	s.awaitHalted(bounds, wouldNotStart+`.*(?i:quota)`)
	s.wantText(s.kubectl("pos", "get", "resourcequota/atoll-team", "-o", "jsonpath={.spec.hard}"), "2Gi")
	s.awaitHubVerdict(wire.CanTrade, "", "")

	s.kubectl("pos", "create", "quota", "by-hand", "--hard", "limits.memory=200Mi")
	s.awaitPassed(s.releaseBoard("2")) // the trouble was there before this release
	s.awaitVerdict(s.nodes[0], wire.AtRisk, "CannotRestart", "by-hand")
	s.kubectl("pos", "delete", "quota", "by-hand")
	s.wantNoOutageSince(pushed)
}
