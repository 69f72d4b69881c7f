package fleet_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// TestShopMovesItsVirtualIP moves the address on purpose, under tills that keep their connections and one that does not.
func TestShopMovesItsVirtualIP(t *testing.T) {
	tier.Soak(t, 5*time.Minute)
	s := openShop(t, shopOptions{})
	ctx, stop := context.WithCancel(t.Context())
	var tills sync.WaitGroup
	defer tills.Wait()
	defer stop()
	for _, scheme := range []string{"http", "https"} {
		for _, every := range []time.Duration{100 * time.Millisecond, 7 * time.Second} {
			tills.Go(func() { s.sellOnOneConnection(ctx, scheme, every) })
		}
	}
	for range 5 {
		s.withoutRefusal("a stop of the cordoned holder", func() { s.moveLeader(s.vipHolder()) })
	}
	s.withoutRefusal("a handover by a leader whose API stalls", s.stallLeadersAPI)
	s.wantAllSales()
	s.awaitTrading(shopName)
}

// moveLeader stops atoll on the cordoned leader until another server has the virtual IP.
func (s *shop) moveLeader(leader *lab.Node) {
	s.t.Helper()
	other, began := s.others(leader)[0], time.Now()
	s.on(other, "kubectl", "cordon", leader.Hostname())
	noError(s.t, leader.Stop(s.t.Context()))
	s.awaitLogged(began, "this server holds the site's address", s.others(leader)...)
	s.start(leader)
	s.awaitLogged(began, "node is ready", leader)
	s.on(other, "kubectl", "uncordon", leader.Hostname())
	s.awaitWhole()
}

// sellOnOneConnection fails the test if a sale is refused. It speaks HTTP/2 with the scheme https.
func (s *shop) sellOnOneConnection(ctx context.Context, scheme string, every time.Duration) {
	client := &http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{
		ForceAttemptHTTP2: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
		DialContext: func(_ context.Context, _, address string) (net.Conn, error) { return dialIn(s.sales.netns, address) },
	}}
	defer client.CloseIdleConnections()
	for range loop.NowAndEvery(ctx, every) {
		response, err := client.Post(fmt.Sprintf("%s://%s/sale/0", scheme, s.vip), "", nil)
		if err == nil {
			var body []byte
			if body, err = io.ReadAll(response.Body); response.StatusCode != http.StatusOK {
				err = fmt.Errorf("%s: %s", response.Status, body)
			}
			_ = response.Body.Close()
		}
		if err != nil {
			s.t.Errorf("%s a till that sells every %s: %v", time.Now().UTC().Format(time.TimeOnly), every, err)
		}
	}
}
