package proxy

import (
	"net/netip"
	"testing"
)

// FuzzForwardedHeaders checks that nothing a client sends outweighs what a trusted proxy appends.
func FuzzForwardedHeaders(f *testing.F) {
	for _, seed := range []string{"", "10.0.0.1", "unknown, [fe80::1%eth0]:80", "::ffff:10.0.0.2,,", "https"} {
		f.Add(seed)
	}
	peer, client := netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("192.0.2.1")
	trusted := []netip.Prefix{netip.MustParsePrefix("10.0.0.0/28")}
	f.Fuzz(func(t *testing.T, sent string) {
		got := forwardedClient([]string{sent}, peer, trusted)
		if !got.IsValid() || got.Is4In6() || got.Zone() != "" {
			t.Errorf("%q gives the client %s, which source ranges cannot match", sent, got)
		}
		got = forwardedClient([]string{sent + ", " + client.String()}, peer, trusted)
		if got != client || forwardedScheme([]string{sent, "http"}) != "http" {
			t.Errorf("%q outweighs the proxy's entry", sent)
		}
	})
}
