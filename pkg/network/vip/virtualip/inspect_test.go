package virtualip

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/network/vip"
	"github.com/atollhq/atoll/pkg/trade"
)

// scriptedLAN has the server n2, and gives one round of answers for the virtual IP after another.
type scriptedLAN struct {
	rounds [][]string
	end    func()
}

func (*scriptedLAN) Outside(netip.Addr) (netip.Prefix, error) { return netip.Prefix{}, nil }
func (*scriptedLAN) Kept(netip.Addr) bool                     { return false }

func (l *scriptedLAN) Answerers(ctx context.Context, addr netip.Addr, _ vip.Pace) (answerers []string, err error) {
	switch {
	case addr.String() == "192.0.2.2":
		answerers = []string{"n2"}
	case len(l.rounds) == 0:
		l.end()
	default:
		answerers, l.rounds = l.rounds[0], l.rounds[1:]
	}
	return answerers, ctx.Err()
}

func TestOnlyALastingForeignAnswerIsAFault(t *testing.T) {
	addr := netip.MustParseAddr("192.0.2.9")
	server, both, printer := []string{"n2"}, []string{"n2", "printer"}, []string{"printer"}
	contested, taken := trade.AddressFault{Address: addr, Occupant: "printer", Held: true}, trade.AddressFault{Address: addr, Occupant: "printer"}
	for name, row := range map[string]struct {
		rounds [][]string
		want   []trade.AddressFault
	}{
		"a failover":       {[][]string{server, server, nil, nil, server}, nil},
		"one stray answer": {[][]string{server, both, server, server}, nil},
		"one lost answer":  {[][]string{both, both, server, both, both}, []trade.AddressFault{contested}},
		"comes and leaves": {[][]string{both, both, printer, printer, server, server}, []trade.AddressFault{contested, taken, {}}},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			lan := &scriptedLAN{row.rounds, cancel}
			i := Load(config.Config{}, "").Inspector(netip.Addr{}, func() []string { return []string{"https://192.0.2.2:6443"} })
			i.lan = func() network { return lan }
			var got []trade.AddressFault
			i.watch(ctx, func() netip.Addr { return addr }, slog.New(slog.DiscardHandler), func(f trade.AddressFault) { got = append(got, f) })
			if !slices.Equal(got, row.want) {
				t.Errorf("%s: reported %v, want %v", name, got, row.want)
			}
		})
	}
}
