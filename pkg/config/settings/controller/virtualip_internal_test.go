package controller

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/contract/settings"
)

func TestAVirtualIPThatNoClientReachesIsRefused(t *testing.T) {
	lan := settings.Cluster{LAN: netip.MustParsePrefix("192.0.2.0/24")}
	published := settings.Document{Accepted: settings.Resolved{Spec: settings.Spec{VirtualIP: "192.0.2.9"}}}
	for name, row := range map[string]struct {
		address          string
		cluster          settings.Cluster
		inForce, refusal string
	}{
		"a free address":        {"192.0.2.10", lan, "192.0.2.10", ""},
		"none":                  {"", lan, "", ""},
		"auto":                  {"auto", lan, "192.0.2.9", "not an IPv4 address"},
		"IPv6":                  {"2001:db8::9", lan, "192.0.2.9", "not an IPv4 address"},
		"a node's":              {"192.0.2.2", lan, "192.0.2.9", "the address of a node"},
		"another shop's":        {"198.51.100.9", lan, "192.0.2.9", "subnet 192.0.2.0/24"},
		"the broadcast address": {"192.0.2.255", lan, "192.0.2.9", "not a host address"},
		"the leader has no LAN": {"192.0.2.9", settings.Cluster{LAN: netip.MustParsePrefix("203.0.113.1/32")}, "192.0.2.9", ""},
		"an external datastore": {"192.0.2.10", settings.Cluster{ExternalDatastore: true}, "192.0.2.10", "has no effect"},
	} {
		in := input{object: &object{Spec: settings.Spec{VirtualIP: row.address}}, nodes: []netip.Addr{netip.MustParseAddr("192.0.2.2")}}
		next, _ := decide(published, in, row.cluster)
		if next.Accepted.Spec.VirtualIP != row.inForce || (len(next.Refused) > 0) != (row.refusal != "") ||
			!strings.Contains(fmt.Sprint(next.Refused), row.refusal) {
			t.Errorf("%s: %q is in force, with the refusals %v", name, next.Accepted.Spec.VirtualIP, next.Refused)
		}
	}
}

// lanWithPrinter has servers with the vip 192.0.2.5, and a printer at 192.0.2.50.
type lanWithPrinter struct{}

func (lanWithPrinter) Configured() netip.Addr { return netip.MustParseAddr("192.0.2.5") }

func (l lanWithPrinter) Check(_ context.Context, addr netip.Addr) error { return l.Fault(addr) }

func (lanWithPrinter) Fault(addr netip.Addr) error {
	if addr.String() == "192.0.2.50" {
		return errors.New("occupied")
	}
	return nil
}

func TestAFormerVirtualIPStaysUntilItIsReleased(t *testing.T) {
	spec := func(address string, released ...string) *object {
		return &object{Spec: settings.Spec{VirtualIP: address, ReleasedVirtualIPs: released}}
	}
	c, published := Controller{VirtualIP: lanWithPrinter{}}, settings.Document{}
	for _, step := range []struct {
		name   string
		object *object
		want   string // in force, former, last refusal
	}{
		{"no settings", nil, "[]"},
		{"the flag's address", spec("192.0.2.5"), "192.0.2.5 []"},
		{"the flag again", spec(""), "[]"},
		{"a move", spec("192.0.2.9"), "192.0.2.9 [192.0.2.5]"},
		{"a typo", spec("192.0.2.90"), "192.0.2.90 [192.0.2.9 192.0.2.5]"},
		{"an undo", spec("192.0.2.9"), "192.0.2.9 [192.0.2.90 192.0.2.5]"},
		{"a refused move releases nothing", spec("192.0.2.50", "192.0.2.9", "192.0.2.5"), "192.0.2.9 [192.0.2.90 192.0.2.5] occupied"},
		{"a release", spec("192.0.2.9", "192.0.2.90", "", "192.0.2.5"), "192.0.2.9 [] occupied"},
		{"the release is undone", spec("192.0.2.9"), "192.0.2.9 [192.0.2.90 192.0.2.5] occupied"},
		{"and resumed", spec("192.0.2.9", "192.0.2.90", "192.0.2.5", "192.0.2.77"), "192.0.2.9 [] occupied"},
		{"an undo to a released address", spec("192.0.2.90", "192.0.2.5"), "192.0.2.90 [192.0.2.9]"},
		{"the object is deleted", nil, "[192.0.2.90 192.0.2.9]"},
	} {
		for range 2 {
			in := input{object: step.object}
			c.inspectVirtualIP(t.Context(), published, &in)
			published, _ = decide(published, in, settings.Cluster{})
			got := fmt.Sprintln(published.Accepted.Spec.VirtualIP, published.FormerVirtualIPs, published.RefusedVirtualIP.Text)
			if strings.TrimSpace(got) != step.want {
				t.Fatalf("%s: %q, want %q", step.name, got, step.want)
			}
		}
	}
}

func TestAReleasedVirtualIPReturnsOnlyWhereItCanWork(t *testing.T) {
	free, node, foreign := netip.MustParseAddr("192.0.2.9"), netip.MustParseAddr("192.0.2.2"), netip.MustParseAddr("198.51.100.9")
	published := settings.Document{ReleasedVirtualIPs: []netip.Addr{free, node, foreign}}
	next, _ := decide(published, input{nodes: []netip.Addr{node}}, settings.Cluster{LAN: netip.MustParsePrefix("192.0.2.0/24")})
	if got := fmt.Sprint(next.FormerVirtualIPs, next.ReleasedVirtualIPs); got != "[192.0.2.9] [192.0.2.2 198.51.100.9]" {
		t.Errorf("former and released: %s", got)
	}
}
