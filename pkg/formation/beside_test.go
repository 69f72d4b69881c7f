package formation_test

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/formation/forming"
)

// A server comes back after years. Its companions were replaced one by one, and nobody is left whom it knows as a member. Who is there tells it.
func TestAServerLearnsThatItWasPutOut(t *testing.T) {
	s := &boxes{t: t, token: siteToken(t, 3)}
	old, companion, replaced := s.add(), s.add(), s.add()
	for _, b := range s.list {
		s.start(b, s.hints()...)
	}
	for _, b := range s.list {
		b.await(t)
		if err := b.Lived(); err != nil {
			t.Fatal(err)
		}
	}
	for _, b := range []*testBox{old, replaced} {
		if err := b.stop(); err != nil {
			t.Fatal(err)
		}
	}
	seats := &giver{granted: map[string]bool{}, removed: map[string]bool{}, standing: formation.Standing{Leader: true}}
	companion.SetSeats(seats)
	s.start(old, companion.listener.Addr().String())
	if err := old.Fence(t.Context()); err != nil {
		t.Fatalf("a member is put out: %v", err)
	}
	if err := old.stop(); err != nil {
		t.Fatal(err)
	}
	seats.mu.Lock()
	seats.removed[old.Fingerprint()] = true
	seats.mu.Unlock()
	before := old.Fingerprint()
	s.start(old, companion.listener.Addr().String())
	if err := old.Fence(t.Context()); !errors.Is(err, formation.ErrFenced) {
		t.Fatalf("it goes on as a member: %v", err)
	}
	if err := old.stop(); err != nil && !errors.Is(err, formation.ErrFenced) {
		t.Fatal(err)
	}
	seats.mu.Lock()
	seats.free = true
	seats.mu.Unlock()
	s.start(old) // where multicast is blocked it still knows whom to ask
	if m := old.await(t); !m.Joined || m.Self.Box == before {
		t.Errorf("it comes back as %+v, it was %s", m, before)
	}
}

// Whoever has the token of a site can not end its servers with a word: what is said unasked does not count, and who has a leader needs nobody to tell.
func TestNobodyPutsAServerOutByAWord(t *testing.T) {
	s := &boxes{t: t, token: siteToken(t, 3)}
	server, liar := s.add(), s.add()
	s.add()
	for _, b := range s.list {
		s.start(b, s.hints()...)
	}
	for _, b := range s.list {
		b.await(t)
		if err := b.Lived(); err != nil {
			t.Fatal(err)
		}
	}
	if err := liar.ClaimRemoved(t.Context(), server.Fingerprint()); err != nil {
		t.Fatal(err)
	}
	if err := server.Fence(t.Context()); err != nil {
		t.Errorf("a request has put it out: %v", err)
	}
	server.SetSeats(&giver{standing: formation.Standing{Leader: true}})
	liar.SetSeats(&giver{removed: map[string]bool{server.Fingerprint(): true}, standing: formation.Standing{Leader: true}})
	if err := server.Fence(t.Context()); err != nil {
		t.Errorf("an answer has put it out while it has a leader: %v", err)
	}
}

// A server that was cut off gives way to the survivor that has all that it has, also while it runs for the first time.
func TestAServerGivesWayInItsFirstRun(t *testing.T) {
	t.Parallel() // mostly waits for timers
	s := &boxes{t: t, token: siteToken(t, 3)}
	survivor, cut := s.add(), s.add()
	s.add()
	for _, b := range s.list {
		s.start(b, s.hints()...)
	}
	for _, b := range s.list {
		b.await(t)
		if err := errors.Join(b.Fence(t.Context()), b.Lived()); err != nil {
			t.Fatal(err)
		}
	}
	has := forming.Entry{Term: 2, Index: 100}
	cut.SetSeats(&giver{standing: formation.Standing{Committed: has}})
	if err := survivor.Recovered(survivor.Group()+1, has); err != nil {
		t.Fatal(err)
	}
	soon(t, "the other one giving way", func() bool {
		_, err := os.Stat(filepath.Join(cut.dir, "server", "box", "fenced"))
		return err == nil
	})
}

// Whoever is to be made the last survivor looks for the others before: a cut cable looks like their death.
func TestTheSurvivorLooksForTheOthers(t *testing.T) {
	t.Parallel() // mostly waits for timers
	s := &boxes{t: t, token: siteToken(t, 3)}
	last := s.add()
	s.add()
	s.add()
	for _, b := range s.list {
		s.start(b, s.hints()...)
	}
	for _, b := range s.list {
		b.await(t)
	}
	survey := func() formation.Around {
		t.Helper()
		b, err := formation.OpenBox(formation.BoxConfig{
			DataDir: last.dir, Token: s.token, Port: 1, Addresses: func() []netip.Addr { return nil }, Links: func() ([]net.Interface, error) { return nil, nil },
		}, quiet)
		if err != nil {
			t.Fatal(err)
		}
		around, err := b.Survey(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return around
	}
	if err := last.stop(); err != nil {
		t.Fatal(err)
	}
	if err := s.list[2].Lived(); err != nil { // nobody has read yet what it has
		t.Fatal(err)
	}
	if around := survey(); around.Same.Names != "n2 (127.0.0.1) and n3 (127.0.0.1)" || around.Same.Lives || around.Same.With != "" || around.Others.Names != "" {
		t.Errorf("it finds %+v", around)
	}
	applied := forming.Entry{Term: 2, Index: 90}
	s.list[2].committed, s.list[2].damage = applied, errors.New("a damaged log")
	if err := s.list[2].Fence(t.Context()); err != nil {
		t.Fatal(err)
	}
	if around := survey(); around.Same.Most != applied || around.Same.With != "n3 (127.0.0.1)" {
		t.Errorf("one has a damaged log, and it finds %+v", around)
	}
	has := forming.Entry{Term: 2, Index: 100}
	s.list[2].SetSeats(&giver{standing: formation.Standing{Committed: has}})
	if around := survey(); around.Same.Most != has || around.Same.With != "n3 (127.0.0.1)" {
		t.Errorf("one has more than the others, and it finds %+v", around)
	}
	s.list[1].SetSeats(&giver{removed: map[string]bool{last.Fingerprint(): true}, standing: formation.Standing{Leader: true}})
	if around := survey(); !around.Same.Lives {
		t.Errorf("one says that this server was put out, and it finds %+v", around)
	}
	if err := s.list[1].Recovered(1, forming.Entry{Index: 1}); err != nil {
		t.Fatal(err)
	}
	if err := s.list[2].stop(); err != nil {
		t.Fatal(err)
	}
	if around := survey(); around.Same.Names != "" || around.Others.Names != "n2 (127.0.0.1)" {
		t.Errorf("it finds %+v", around)
	}
}

// A member that has lost the others asks at the addresses that it was given, however long it has been a member.
func TestAMemberAsksGivenAddressesAgain(t *testing.T) {
	s := &boxes{t: t, token: siteToken(t, 3)}
	a, b := s.add(), s.add()
	a.alone = true
	place := b.listener.Addr().String()
	b.listener.Close()
	s.start(a, place)
	a.await(t)
	if err := a.Lived(); err != nil {
		t.Fatal(err)
	}
	b.listener = listenAt(t, place)
	s.start(b)
	soon(t, "the other box being found", func() bool { return len(a.Boxes()) > 0 })
}

// Boxes that have met wait for others, and are started again. Now each knows the address of the first only, who tells them that they are both back.
func TestBoxesMeetAgainThroughAThird(t *testing.T) {
	t.Parallel() // mostly waits for timers
	s := &boxes{t: t, token: siteToken(t, 5)}
	first, a, b := s.add(), s.add(), s.add()
	hints := s.hints()
	for _, box := range s.list {
		s.start(box, hints...)
	}
	for _, box := range s.list {
		box.waitsFor(t, "3 of 5 servers are here")
	}
	for _, box := range []*testBox{a, b} {
		if err := box.stop(); err != nil {
			t.Fatal(err)
		}
	}
	first.waitsFor(t, "1 of 5 servers are here")
	s.start(a, hints[0])
	s.start(b, hints[0])
	for _, box := range s.list {
		box.waitsFor(t, "3 of 5 servers are here")
	}
}
