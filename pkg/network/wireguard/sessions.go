package wireguard

import (
	"fmt"
	"net"
	"net/netip"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/atollhq/atoll/internal/remedy"
)

const (
	// keepalive makes idle peers repeat their handshake, so that a missing handshake always means a fault.
	keepalive = 25 * time.Second
	// firstHandshakeWithin allows for several attempts, which the kernel makes five seconds apart.
	firstHandshakeWithin = 20 * time.Second
	// sessionLife is how long WireGuard accepts the keys of one handshake.
	sessionLife = 3 * time.Minute
)

// sessions holds what the kernel cannot tell about each peer.
type sessions map[wgtypes.Key]session

type session struct {
	endpoint  netip.AddrPort // as last published
	handshake time.Time      // the kernel's wall-clock time, only compared for equality because shop clocks jump
	since     time.Time      // monotonic: when handshake last changed
}

func (s session) silent(now time.Time) bool {
	if s.handshake.IsZero() {
		return now.Sub(s.since) > firstHandshakeWithin
	}
	return now.Sub(s.since) > sessionLife
}

// plan returns the changes that turn the kernel's peers into the wanted ones, and a problem for each Ready peer without
// a handshake. Peers that stay keep their session keys.
func (all sessions) plan(want []peer, have []wgtypes.Peer, now time.Time) (changes []wgtypes.PeerConfig, silent []error) {
	surplus := map[wgtypes.Key]wgtypes.Peer{}
	for _, p := range have {
		surplus[p.PublicKey] = p
	}
	for _, p := range want {
		actual := surplus[p.key]
		delete(surplus, p.key)
		s, known := all[p.key]
		// A node that has just come back gets time for its handshake.
		if !known || !p.ready || !s.handshake.Equal(actual.LastHandshakeTime) {
			s.handshake, s.since = actual.LastHandshakeTime, now
		}
		// The kernel follows a peer to a new address, which the peer cannot publish without quorum. That address stays
		// for as long as it works.
		strayed := s.silent(now) && actual.Endpoint.String() != p.endpoint.String()
		routed := len(actual.AllowedIPs) == 1 && actual.AllowedIPs[0].String() == p.pods.String()
		if s.endpoint != p.endpoint || strayed || !routed {
			changes = append(changes, wgtypes.PeerConfig{
				PublicKey: p.key, Endpoint: net.UDPAddrFromAddrPort(p.endpoint), PersistentKeepaliveInterval: new(keepalive),
				ReplaceAllowedIPs: true, AllowedIPs: []net.IPNet{*ipNet(p.pods)},
			})
		}
		s.endpoint = p.endpoint
		all[p.key] = s
		if s.silent(now) {
			silent = append(silent, remedy.Wrap(unreachable(p.name, fmt.Errorf("no WireGuard handshake with %s", p.endpoint)),
				"check that %s is on, and allow UDP port %d between the nodes", p.name, port))
		}
	}
	for key := range surplus {
		delete(all, key)
		changes = append(changes, wgtypes.PeerConfig{PublicKey: key, Remove: true})
	}
	return changes, silent
}
