package clusterdns

import (
	"context"
	"crypto/rand"
	"errors"
	"net"
	"net/netip"
	"time"

	"github.com/atollhq/atoll/internal/retry"
)

const (
	syncPoll = 100 * time.Millisecond
	// syncPatience ends the wait, because a site's own DNS rules may keep the test query from ever being answered.
	syncPatience = 30 * time.Second
)

// AwaitSynced returns when the DNS server knows the cluster's names. CoreDNS starts to listen after five seconds even if
// it has not listed the Services yet, and answers SERVFAIL until it has.
func AwaitSynced(ctx context.Context, server netip.AddrPort, domain string) {
	ctx, cancel := context.WithTimeout(ctx, syncPatience)
	defer cancel()
	for !synced(ctx, server, domain) && retry.Sleep(ctx, syncPoll) {
	}
}

// AwaitSyncedForGood is AwaitSynced without its limit, for a server that would get lookups although the API is away.
func AwaitSyncedForGood(ctx context.Context, server netip.AddrPort, domain string) {
	for backoff := (retry.Backoff{First: syncPoll, Max: 2 * time.Second}); !synced(ctx, server, domain) && backoff.Wait(ctx); {
	}
}

func synced(ctx context.Context, server netip.AddrPort, domain string) bool {
	resolver := net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, server.String())
	}}
	// Only a synced server denies a name. The name is new each time, because failures are cached.
	_, err := resolver.LookupNetIP(ctx, "ip4", rand.Text()+".default.svc."+domain+".")
	failure, ok := errors.AsType[*net.DNSError](err)
	return !ok || failure.IsNotFound
}
