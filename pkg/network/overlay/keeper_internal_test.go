package overlay

import (
	"context"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/flannel-io/flannel/pkg/ip"
	"github.com/flannel-io/flannel/pkg/lease"
	"github.com/flannel-io/flannel/pkg/subnet"
)

// board is where nodes say where they are.
type board struct {
	subnet.Manager
	pods   ip.IP4Net
	says   chan ip.IP4
	events chan lease.Event
}

func (b *board) AcquireLease(_ context.Context, attrs *lease.LeaseAttrs) (*lease.Lease, error) {
	b.says <- attrs.PublicIP
	return &lease.Lease{Subnet: b.pods, Attrs: *attrs}, nil
}

func (b *board) WatchLeases(ctx context.Context, out chan []lease.LeaseWatchResult) error {
	defer close(out)
	for {
		select {
		case e := <-b.events:
			out <- []lease.LeaseWatchResult{{Events: []lease.Event{e}}}
		case <-ctx.Done():
			return nil
		}
	}
}

// A machine that was replaced comes back and says that it is the node: all others would send there what is for the pods of its successor.
func TestANodeInsistsOnWhereItIs(t *testing.T) {
	address := func(text string) ip.IP4 { return ip.FromIP(net.ParseIP(text)) }
	own, former := address("192.0.2.7"), address("192.0.2.6")
	b := &board{pods: ip.IP4Net{IP: address("10.42.1.0"), PrefixLen: 24}, says: make(chan ip.IP4, 10), events: make(chan lease.Event)}
	lo, err := net.InterfaceByName("lo")
	if err != nil {
		t.Fatal(err)
	}
	k := &keeper{Manager: b, backend: "vxlan", link: *lo, gone: func(err error) { t.Error(err) }, log: slog.New(slog.DiscardHandler)}
	if _, err := k.AcquireLease(t.Context(), &lease.LeaseAttrs{PublicIP: own, BackendType: "vxlan"}); err != nil || <-b.says != own {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	out := make(chan []lease.LeaseWatchResult)
	go func() { _ = k.WatchLeases(ctx, out) }()
	go func() {
		b.events <- lease.Event{Type: lease.EventAdded, Lease: lease.Lease{Subnet: b.pods, Attrs: lease.LeaseAttrs{PublicIP: former, BackendType: "vxlan"}}}
	}()
	<-out // flannel knows its own
	select {
	case said := <-b.says:
		if said != own {
			t.Errorf("it says %s", said)
		}
	case <-time.After(time.Minute):
		t.Error("it lets the other one be the node")
	}
	cancel()
	for range out { //nolint:revive // until it ends
	}
}
