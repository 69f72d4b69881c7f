package podconn_test

import (
	"context"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/network/netnstest"
	"github.com/atollhq/atoll/pkg/network/podconn"
)

func TestNewHolderResetsOnlyTheFormerHoldersClients(t *testing.T) {
	t.Parallel()
	ip := netip.MustParseAddr
	s, vip, lan := &shop{t: t}, ip("192.168.1.9"), netnstest.New(t, "lan")
	lan.Sysctl("net/ipv4/ip_forward", "1")
	gateway := []netip.Addr{ip("192.168.1.1")}
	screen, n1, n2 := lan.Attach("screen", gateway, ip(screenIP)), lan.Attach("n1", gateway, ip(nodeIP)), lan.Attach("n2", gateway, ip(farNodeIP))

	var holder atomic.Pointer[netnstest.Namespace]
	run := func(n *netnstest.Namespace, send func(context.Context, podconn.ClientList) error) *podconn.Clients {
		n.AddAddress(vip)
		n.NFT(`table ip tracking { chain in { type filter hook input priority 0; ct state new accept; }; }`)
		s.serve(n, ":80")
		clients := podconn.NewClients(func() map[netip.Addr]time.Time {
			if holder.Load() != n {
				return nil
			}
			return map[netip.Addr]time.Time{vip: {}}
		}, send, slog.New(slog.DiscardHandler))
		var wg sync.WaitGroup
		t.Cleanup(wg.Wait)
		wg.Go(func() {
			if err := n.Do(func() error { return clients.Run(t.Context(), func() {}) }); err != nil {
				t.Error(err)
			}
		})
		return clients
	}
	successor := run(n2, func(context.Context, podconn.ClientList) error { return nil })
	var known atomic.Int64
	run(n1, func(ctx context.Context, list podconn.ClientList) error {
		_, err := successor.Receive(ctx, list)
		known.Store(int64(len(list.Clients[vip])))
		return err
	})
	lan.Route(netip.PrefixFrom(vip, 24).Masked(), ip(nodeIP))
	waiting, reconnected := s.connect(screen, vip.String()+":80"), checktest.Must(dial(screen, vip.String()+":80", 4000))
	holder.Store(n1)
	checktest.Eventually(t, "the successor knows both connections", func() bool { return known.Load() == 2 })

	holder.Store(nil)
	lan.Route(netip.PrefixFrom(vip, 32), ip(farNodeIP))
	if _, err := ask(reconnected); err == nil {
		t.Fatal("a connection has survived the move")
	}
	checktest.NoError(t, reconnected.Close())
	reconnected = checktest.Must(dial(screen, vip.String()+":80", 4000)) // the list has these ports
	holder.Store(n2)
	s.wantReset("the screen that only listens", waiting)
	s.wantAnswer(reconnected, "n2")
	checktest.NoError(t, reconnected.Close())
}
