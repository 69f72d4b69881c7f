package alert_test

import (
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/alert"
)

func TestAnExpiringCertificateAlertsUntilItIsReplaced(t *testing.T) {
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	site := &api.Site{Status: api.SiteStatus{Phase: api.PhaseConnected}}
	want := func(days int, text string, critical bool) {
		t.Helper()
		found := alert.AppendCertificates(nil, site, now.AddDate(0, 0, days))
		if len(found) != 1 || found[0].Text != `the certificate "pay" of Secret shop/till `+text || found[0].Critical != critical {
			t.Errorf("after %d days: %+v", days, found)
		}
	}
	due := &wire.Expiring{Certificates: []wire.ExpiringCertificate{{Source: "Secret shop/till", Name: "pay", NotAfter: now.AddDate(0, 0, 29)}}}
	site.Status.TakeTrade(wire.Trade{State: wire.CanTrade, Expiring: due}, "", now)
	want(0, "expires on 2030-01-30", false)
	site.Status.TakeTrade(wire.Trade{State: wire.TradeUnknown, Cause: wire.CauseNotAssessed}, "", now) // a restart
	want(23, "expires on 2030-01-30", true)
	want(30, "expired on 2030-01-30", true)
	site.Status.TakeTrade(wire.Trade{State: wire.CanTrade}, "", now)
	if found := alert.AppendCertificates(nil, site, now); len(found) > 0 {
		t.Errorf("after the replacement: %+v", found)
	}
}
