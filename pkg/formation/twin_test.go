package formation_test

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/formation/discovery"
)

// Somebody copies the disk of a server as a spare, and plugs it in: the copy does not start its datastore, whatever the other one does.
func TestACopiedDiskDoesNotStart(t *testing.T) {
	s := &boxes{t: t, token: siteToken(t, 3)}
	original, spare := s.add(), s.add()
	all := []*testBox{original, s.add(), s.add()}
	for _, b := range all {
		s.start(b, all[0].listener.Addr().String(), all[1].listener.Addr().String(), all[2].listener.Addr().String())
	}
	for _, b := range all {
		b.await(t)
	}
	if err := original.Lived(); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(spare.dir, os.DirFS(original.dir)); err != nil {
		t.Fatal(err)
	}
	own := original.listener.Addr().String()
	if err := original.stop(); err != nil {
		t.Fatal(err)
	}
	restart := func() {
		t.Helper()
		s.start(original, own, spare.listener.Addr().String()) // its own address is no twin
		if err := original.Fence(t.Context()); err != nil {
			t.Fatalf("the original: %v, %v", err, original.Problem())
		}
	}
	original.listener = listenAt(t, own)
	restart()
	s.start(spare, own)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	fenced := make(chan error, 1)
	go func() { fenced <- spare.Fence(ctx) }()
	spare.waitsFor(t, "runs with a copy of this node's disk; the datastore of this one is not started")
	if err := original.stop(); err != nil {
		t.Fatal(err)
	}
	original.listener = listenAt(t, own)
	restart() // an upgrade: the copy is there, and neither hinders it nor takes its place meanwhile
	select {
	case err := <-fenced:
		t.Errorf("the copy was let through: %v", err)
	default:
	}
	cancel()
	if err := <-fenced; !errors.Is(err, context.Canceled) {
		t.Errorf("it ended with %v", err)
	}
}

// Somebody without the token repeats what a box said on the LAN before it was started again: it keeps its key, and accuses no copy.
func TestARecordIsNoCopy(t *testing.T) {
	t.Parallel() // mostly waits for timers
	s := &boxes{t: t, token: siteToken(t, 3)}
	member, blank := s.add(), s.add()
	one := &boxes{t: t, token: siteToken(t, 1)}
	one.start(member)
	member.await(t)
	s.start(blank)
	before := blank.Fingerprint()
	for _, b := range []*testBox{member, blank} {
		old := netip.MustParseAddrPort(b.listener.Addr().String()).Port()
		for range 6 { // for longer than a chance would last
			b.Hear(discovery.Announcement{Box: b.Fingerprint(), Instance: 1, Name: b.name, Port: old}, netip.MustParseAddr("127.0.0.1"))
			time.Sleep(500 * time.Millisecond)
		}
	}
	if err := member.Problem(); err != nil {
		t.Errorf("a member says: %v", err)
	}
	if blank.Fingerprint() != before {
		t.Error("a blank box has thrown its key away")
	}
}

// Boxes that are made from one disk image, which was started once, get keys of their own.
func TestBlankCopiesPart(t *testing.T) {
	s := &boxes{t: t, token: siteToken(t, 3)}
	first, second := s.add(), s.add()
	s.start(first)
	if err := first.stop(); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(second.dir, os.DirFS(first.dir)); err != nil {
		t.Fatal(err)
	}
	s.start(first)
	s.start(second)
	port := netip.MustParseAddrPort(second.listener.Addr().String()).Port()
	first.Hear(discovery.Announcement{Box: first.Fingerprint(), Instance: 1, Name: "n1", Port: port}, netip.MustParseAddr("127.0.0.1"))
	soon(t, "keys of their own", func() bool { return first.Fingerprint() != second.Fingerprint() })
}

// A site of one box has no votes to protect: of two copies each would be a site of its own, and a shop with one is not to wait for a person.
func TestTheOnlyBoxLooksForNoCopy(t *testing.T) {
	s := &boxes{t: t, token: siteToken(t, 1)}
	box := s.add()
	s.start(box)
	box.await(t)
	if err := box.Lived(); err != nil {
		t.Fatal(err)
	}
	// The search for a copy fails with the context's error, so only a node that skips the search passes.
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := box.Fence(ctx); err != nil {
		t.Errorf("the only node searched for a copy: %v", err)
	}
}

func listenAt(t testing.TB, address string) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	return l
}
