package fleet_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// A good till and a bad policy are rolled back together. The next till reaches both shops without the policy, and
// resuming the policy closes only the canary.
func TestShopCorrectsOneOfTwoApps(t *testing.T) {
	tier.Soak(t, 10*time.Minute)
	s := openWavedShops(t, shopOptions{oneNode: true})
	opened := time.Now()
	s.work.commit("Deny by default", badPushes()[0].edit(s.shop))
	halted := s.pushTill("with-policy")
	s.wantHalt(halted)
	s.awaitTradeRollback("security", opened)
	s.awaitTradeRollback("till", opened)
	s.awaitSteady()

	corrected := time.Now()
	s.work.commit("Till alone", map[string]string{"apps/till/till.yaml": fmt.Sprintf(shopTill, s.hub.address, "alone")})
	out := s.work.git("push", "hub", "main")
	expectMatch(t, out, "security stays at "+s.release)
	expectMatch(t, out, "halted by the hub in "+halted)
	s.release = s.work.released(out)
	ended := func(st api.RolloutStatus) bool { return st.State == "Done" || st.State == "Halted" }
	if st := s.awaitRollout(s.release, "ended", ended); st.Totals.Healthy != 2 {
		t.Fatalf("the till alone: %s", st.Message)
	}
	s.wantNoOutageSince(corrected)
	s.hubSays(halted+" is halted", "fleet", "why", shopName)

	resumed := time.Now()
	s.hub.atoll("fleet", "rollout", "resume", "--reason", "the policy looks right", halted)
	s.awaitTradeRollback("security", resumed) // first, or the status could still be that of the earlier halt
	if st := s.awaitRollout(halted, "decided", canaryDecided); st.State != "Halted" || st.Waves[0].EndedAt != nil {
		t.Fatalf("the policy has passed its canary: %s", st.Message)
	}
	if outages := s.follower.outages(opened); len(outages) > 0 {
		t.Errorf("the second shop had no sales for %v", outages)
	}
}
