package formation_test

import (
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/formation/discovery"
	"github.com/atollhq/atoll/pkg/formation/identity"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
	"github.com/atollhq/atoll/pkg/security/pki"
)

// A till was stolen, and with it a token that never expires.
func TestAfterARotationOlderTokensLetNoAgentIn(t *testing.T) {
	s := &boxes{t: t, token: siteToken(t, 1)}
	server := s.add()
	s.start(server)
	server.await(t)
	site := server.listener.Addr().String()
	if _, _, err := pki.EnsureTokens(server.dir, server.authority(t), "", ""); err != nil {
		t.Fatal(err)
	}
	printed := func() sitetoken.Token { // by `atoll token agent`
		t.Helper()
		key, _, err := formation.AgentRenewalKey(server.dir)
		if err != nil {
			t.Fatal(err)
		}
		return s.token.Renew(time.Now().Add(time.Hour), key).Agents()
	}
	old := []sitetoken.Token{s.token.Agents(), printed()}
	for range 2 {
		secret, err := pki.ReadToken(pki.PathsIn(server.dir).AgentToken)
		if err != nil {
			t.Fatal(err)
		}
		if _, got, err := find(t, old[len(old)-1], site); err != nil || got.Secret() != secret.Secret() {
			t.Fatalf("before the rotation: %v", err)
		}
		if _, err := pki.RotateToken(server.dir, pki.UserAgent, secret.Full(), ""); err != nil {
			t.Fatal(err)
		}
		for i, token := range old {
			if _, _, err := find(t, token, site); err == nil || !strings.Contains(remedy.Of(err), "atoll token agent") {
				t.Errorf("token %d of before the rotation: %v", i, err)
			}
		}
		old = append(old, printed())
	}
	f, err := formation.NewFinder(formation.FinderConfig{Token: old[0], Name: "till", Folder: t.TempDir(), Hints: []string{site}, Links: func() ([]net.Interface, error) { return nil, nil }}, quiet)
	if err != nil {
		t.Fatal(err)
	}
	_, _, refused := f.Find(t.Context())
	if asks := f.Hear(discovery.Announcement{Box: server.Fingerprint(), Name: "n1", Port: 6443}, netip.MustParseAddr("127.0.0.1")); refused == nil || asks {
		t.Errorf("a server refuses it (%v), and it goes on looking for servers: %t", refused, asks)
	}
}

// An agent that has joined before starts again: it wants to hear where the servers are, and then keeps silent: all of them answer whoever asks, each second.
func TestAnAgentThatHasJoinedAsksOnce(t *testing.T) {
	f, err := formation.NewFinder(formation.FinderConfig{Token: siteToken(t, 3), Name: "till", Folder: t.TempDir(), Links: func() ([]net.Interface, error) { return nil, nil }}, quiet)
	if err != nil {
		t.Fatal(err)
	}
	other, err := identity.Passing()
	if err != nil {
		t.Fatal(err)
	}
	from := netip.MustParseAddr("192.0.2.1")
	if !f.Hear(discovery.Announcement{Box: other.Fingerprint(), Name: "till-2", Port: 1, State: "agent"}, from) {
		t.Error("it has heard another agent, and looks for no server any more")
	}
	if f.Hear(discovery.Announcement{Box: other.Fingerprint(), Name: "n1", Port: 6443}, from) {
		t.Error("it has heard a server, and goes on asking")
	}
	if servers := f.Others(); len(servers) != 1 || servers[0].Name != "n1" {
		t.Errorf("it knows %+v", servers)
	}
}
