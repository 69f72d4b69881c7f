package fleet_test

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	earlier "github.com/atollhq/atoll/tests/compat/released"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// checkPeriod is the pause of a passing trade check. Where in that pause an outage begins changes its length by as much.
const checkPeriod = 10 * time.Second

// rollbackSeries is one row of the benchmark, measured on a shop of its own.
type rollbackSeries struct {
	name, title, binary string
	push                func(s *teamShop, round int) (bad appChange, good []appChange)
	// closed has the seconds of each round, and centred the same had the outage begun midway between two checks.
	closed, centred []float64
}

// TestShopRollbackBenchmark measures how long bad pushes close a canary. The two versions run side by side, and so
// under the same load. It fails on a wrong blame or a lost sale, and never on a time.
func TestShopRollbackBenchmark(t *testing.T) {
	tier.Manual(t, "ATOLL_BENCH_ROLLBACK")
	rounds, err := strconv.Atoi(cmp.Or(os.Getenv("ATOLL_BENCH_ROUNDS"), "3"))
	if err != nil || rounds < 1 {
		t.Fatal("ATOLL_BENCH_ROUNDS must be a positive number")
	}
	all := []*rollbackSeries{
		{name: "released", title: "One bad push, 0.4", binary: earlier.FourthBinary(t), push: (*teamShop).pushOneBad},
		{name: "one", title: "One bad push", push: (*teamShop).pushOneBad},
		{name: "three", title: "One bad among three pushes", push: (*teamShop).pushOneBadOfThree},
	}
	var shops sync.WaitGroup
	for _, series := range all[:2] { // a third lab would starve the nodes on two cores
		shops.Go(func() { t.Run(series.name, func(t *testing.T) { series.measure(t, rounds) }) })
	}
	shops.Wait()
	t.Run(all[2].name, func(t *testing.T) { all[2].measure(t, rounds) })

	fmt.Print("\n| Seconds closed | Rounds | Mean | Mean, centred between two checks | Longest |\n|---|---|---|---|---|\n")
	cell := func(seconds float64, released []float64) string {
		if len(released) == 0 {
			return fmt.Sprintf("%.1f", seconds)
		}
		return fmt.Sprintf("%.1f (%.2f times 0.4's mean)", seconds, seconds/meanOf(released))
	}
	for _, r := range all {
		if len(r.closed) > 0 {
			fmt.Printf("| %s | %.1f | %s | %s | %s |\n", r.title, r.closed, cell(meanOf(r.closed), all[0].closed),
				cell(meanOf(r.centred), all[0].centred), cell(slices.Max(r.closed), all[0].closed))
		}
	}
}

func meanOf(values []float64) (mean float64) {
	for _, v := range values {
		mean += v / float64(len(values))
	}
	return mean
}

func (r *rollbackSeries) measure(t *testing.T, rounds int) {
	s := openTeamShop(t, shopOptions{plainDisks: true, binary: r.binary})
	for round := range rounds {
		s.awaitSteady()
		// Every series pushes at the same points of the check's period, which are spread evenly.
		offset := checkPeriod * time.Duration(round) / time.Duration(rounds)
		time.Sleep(time.Until(s.provider.checkBefore(time.Now()).Add(checkPeriod+offset)) % checkPeriod)
		pushed := time.Now()
		bad, good := r.push(s, round)
		s.awaitHalted(bad, stoppedTheTrade)
		s.awaitPassed(good...)
		s.awaitSelling()

		from, to := s.closure(pushed)
		phase := from.Sub(s.provider.checkBefore(from))
		r.closed = append(r.closed, to.Sub(from).Seconds())
		r.centred = append(r.centred, (to.Sub(from) + phase - checkPeriod/2).Seconds())
		s.logf("%s closed the shop %.1f s after a check, for %v", bad.app, phase.Seconds(), s.sales.outages(pushed))
		if round < rounds-1 {
			s.revertApp(bad)
		}
	}
	s.wantAllSales()
}

func (s *teamShop) pushOneBad(round int) (bad appChange, good []appChange) {
	return s.releaseTill(posTill{version: fmt.Sprint(round+2, "-wrong")}), nil
}

// pushOneBadOfThree takes turns: a bad till comes last, a bad till comes first, and a bad policy comes before a good
// till, which is then the likelier suspect.
func (s *teamShop) pushOneBadOfThree(round int) (bad appChange, good []appChange) {
	version := fmt.Sprint(round + 2)
	isolate := func(app string) appChange {
		const policy = "{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: rule, labels: {version: %q}}, " +
			"spec: {podSelector: {matchLabels: {app: %s}}, policyTypes: [Ingress]}}\n"
		return s.pushApp(s.work, "security", map[string]string{
			"security/app.yaml": "namespace: pos\n", "security/policy.yaml": fmt.Sprintf(policy, version, app),
		})
	}
	switch round % 3 {
	case 0:
		good = []appChange{s.releaseBoard(version), isolate("none")}
		return s.releaseTill(posTill{version: version + "-wrong"}), good
	case 1:
		return s.releaseTill(posTill{version: version + "-wrong"}), []appChange{isolate("none"), s.releaseBoard(version)}
	}
	return isolate("db"), []appChange{s.releaseTill(posTill{version: version}), s.releaseBoard(version)}
}
