package fleet_test

import (
	"cmp"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab/tier"
)

// One trade check in twenty fails, and each new till is ready but refuses its first two seconds of sales. Most pushes
// are replaced before they have passed, because each proof takes 40 seconds.
func TestShopKeepsGoodPushesWithAFlakyCheck(t *testing.T) {
	tier.Soak(t, 15*time.Minute)
	pushes, err := strconv.Atoi(cmp.Or(os.Getenv("ATOLL_PUSHES"), "50"))
	noError(t, err)
	s := openTeamShop(t, shopOptions{plainDisks: true})
	s.provider.beFlaky()
	for i := 1; i <= pushes; i++ {
		version := fmt.Sprint(i, "-cold")
		if i%50 == 10 {
			version = "slow-" + version
		}
		till := s.releaseTill(posTill{version: version})
		s.awaitSaleBy(version, 2*time.Minute)
		time.Sleep(3 * time.Second) // a search that the cold start had caused would have begun by then
		if i%25 == 0 {
			s.awaitPassed(till)
			s.wantNothingTakenBack()
		}
	}
	failed, all := s.provider.countChecks()
	s.logf("%d of %d checks failed at the provider", failed, all)
	if failed == 0 {
		t.Error("the check was not flaky")
	}
	s.wantAllSales()
}

func (s *teamShop) wantNothingTakenBack() {
	s.t.Helper()
	log, err := s.nodes[0].Logs()
	noError(s.t, err)
	if strings.Contains(log, "release is taken back") || strings.Contains(log, "has stopped the trade") {
		s.t.Fatal("the site has taken a good release back")
	}
}
