package liveness

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/failover/fitness"
	"github.com/atollhq/atoll/pkg/network/vip"
)

const (
	// defendEvery keeps two machines that both defend one address from flooding the LAN.
	defendEvery = time.Second
	// rivalLasts is how long another device's claim explains late answers.
	rivalLasts = 30 * time.Second
)

// addressWatch defends the server's own address against a device that claims it, as in RFC 5227. A claim alone is no
// trouble, because some wireless repeaters reflect the server's own frames.
type addressWatch struct {
	mu    sync.Mutex
	rival string
	metAt time.Time
}

func (w *addressWatch) run(ctx context.Context, addr netip.Addr) {
	if !addr.Is4() {
		return
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	newLAN := func() *vip.Interface { return vip.OnLANOf(func() netip.Addr { return addr }) }
	// The rival also answers the other servers' questions, which this server does not see.
	wg.Go(func() {
		for range loop.Every(ctx, defendEvery) {
			if w.suspicion().Exists() {
				_ = newLAN().Announce(addr) // repeated in a second
			}
		}
	})
	for ; ctx.Err() == nil; retry.Sleep(ctx, 5*time.Second) {
		lan := newLAN()
		_ = lan.Watch(ctx, addr, func(by net.HardwareAddr) { // fails while the link is down
			if w.meet(by) {
				_ = lan.Announce(addr) // the next claim is answered again
			}
		})
	}
}

// meet notes a claim, and reports whether to answer it.
func (w *addressWatch) meet(by net.HardwareAddr) bool {
	w.mu.Lock()
	recent := time.Since(w.metAt) < defendEvery
	w.mu.Unlock()
	if recent {
		return false
	}
	links, _ := net.Interfaces() // without the list, a second interface of this machine looks like a rival
	if slices.ContainsFunc(links, func(l net.Interface) bool { return slices.Equal(l.HardwareAddr, by) }) {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.rival, w.metAt = by.String(), time.Now()
	return true
}

// suspicion implements fitness.Config.Suspicion.
func (w *addressWatch) suspicion() fitness.Trouble {
	w.mu.Lock()
	defer w.mu.Unlock()
	if time.Since(w.metAt) > rivalLasts {
		return fitness.Trouble{}
	}
	return fitness.Trouble{
		Cause:  "a device with the hardware address " + w.rival + " uses its IP address",
		Remedy: "unplug that device or give it another address",
	}
}
