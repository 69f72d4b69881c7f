package fleet_test

import (
	"net/url"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// hubSeconds is the hub's account of a period.
type hubSeconds struct{ TradingSeconds, CannotTradeSeconds, UnknownSeconds float64 }

func (s *shop) availability(from, to time.Time) hubSeconds {
	s.t.Helper()
	var report struct{ Total hubSeconds }
	query := url.Values{"since": {from.Format(time.RFC3339Nano)}, "until": {to.Format(time.RFC3339Nano)}, "site": {shopName}}
	noError(s.t, s.hubJSON("/v1/history/availability?"+query.Encode(), &report))
	return report.Total
}

// wantAvailabilityOfTill holds the hub's account against the till's own record. The verdict may lag behind each change.
// An outage for which excused is true may count as trading.
func (s *shop) wantAvailabilityOfTill(since time.Time, lag time.Duration, excused func(outage) bool) hubSeconds {
	s.t.Helper()
	now, selling, refused := time.Now(), since, 0.0
	for _, o := range append(s.sales.outages(since), outage{from: now, to: now}) {
		if o.from.After(selling) {
			if got := s.availability(selling, o.from); got.CannotTradeSeconds > lag.Seconds() {
				s.t.Errorf("the till sold from %s to %s, and the hub says %+v", selling.UTC().Format(time.TimeOnly), o.from.UTC().Format(time.TimeOnly), got)
			}
		}
		if selling = o.to; o.to.Sub(o.from) > 5*time.Second {
			got := s.availability(o.from, o.to)
			s.logf("the till was refused for %.0f s from %s; the hub says %+v", o.to.Sub(o.from).Seconds(), o.from.UTC().Format(time.TimeOnly), got)
			if got.TradingSeconds > lag.Seconds() && !excused(o) {
				s.t.Errorf("the hub counts %.0f s of this outage as trading: %s", got.TradingSeconds, o)
			}
		}
		refused += o.to.Sub(o.from).Seconds()
	}
	total := s.availability(since, now)
	s.logf("in %.0f s the till was refused for %.0f s; the hub says %+v", now.Sub(since).Seconds(), refused, total)
	return total
}

// A power cut and a dead node while the uplink is cut reach the hub afterwards, with their own times.
func TestShopHistory(t *testing.T) {
	tier.Soak(t, 9*time.Minute)
	s := openShop(t, shopOptions{plainDisks: true})
	began := time.Now()
	s.readyTillRefusesSales()
	s.awaitTrading(shopName)
	s.hub.atoll("fleet", "kubectl", "--site", shopName, "get", "nodes")

	noError(t, s.site.CutWAN())
	s.kill(s.nodes...)
	time.Sleep(time.Minute)
	s.start(s.nodes...)
	s.awaitSelling()
	awaitPage(t, s.site, s.nodes[0], "Can we trade? Yes")
	dead := s.others(s.databaseNode(s.nodes[0]))[0]
	s.kill(dead)
	awaitPage(t, s.site, s.others(dead)[0], "Can we trade? Yes, but at risk", dead.Hostname()+" No answer")
	s.awaitHubVerdict(wire.TradeUnknown, "", "")
	if offline := s.availability(time.Now().Add(-time.Millisecond), time.Now()); offline.UnknownSeconds == 0 {
		t.Errorf("the hub knows of an offline site: %+v", offline)
	}
	time.Sleep(30 * time.Second)
	noError(t, s.site.HealWAN())
	s.awaitHubVerdict(wire.AtRisk, "ServersMissing", "")
	s.hubSays(`PoweredOff +1 +1\.\d `, "fleet", "availability", "--by", "cause")
	s.hubSays(`(?s)operation +\S+ +enrolled.*release +ann +r-\d+: updated .*cannot trade: check sale.*rollback +ann +r-\d+: till: rolled back`+
		`.*cannot trade: the servers were off.*node `+dead.Hostname()+` is down.*connection +- +connected`, "fleet", "site", "history", shopName)
	s.logf("%s\n%s", s.hub.atoll("fleet", "site", "history", shopName), s.hub.atoll("fleet", "availability", "--by", "cause"))
	total := s.wantAvailabilityOfTill(began, 30*time.Second, func(outage) bool { return false })
	if total.UnknownSeconds > 120 {
		t.Errorf("the site has not accounted for its time offline: %+v", total)
	}
}
