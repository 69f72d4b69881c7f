package alerting

import (
	"net/http/httptest"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
)

func TestTheCertificateOfALoadBalancerIsAnnounced(t *testing.T) {
	balancer := httptest.NewTLSServer(nil)
	defer balancer.Close()
	chain, err := chainAt(t.Context(), balancer.URL)
	checktest.NoError(t, err)
	var f front
	f.chain.Store(&chain)
	end := balancer.Certificate().NotAfter
	for _, row := range []struct {
		name       string
		own        time.Time
		days, want int
	}{{"early", time.Time{}, 31, 0}, {"due", time.Time{}, 29, 1}, {"the hub's own", end, 29, 0}} {
		if due := f.expiring(Config{}, row.own, end.AddDate(0, 0, -row.days)); len(due) != row.want {
			t.Errorf("%s: %v", row.name, due)
		}
	}
}
