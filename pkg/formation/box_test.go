package formation_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/formation/forming"
	"github.com/atollhq/atoll/pkg/formation/identity"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
	"github.com/atollhq/atoll/pkg/security/pki"
)

func siteToken(t testing.TB, servers int) sitetoken.Token {
	t.Helper()
	tok, err := sitetoken.Generate("shop", servers, time.Time{})
	if err != nil {
		t.Fatal(err)
	}
	return tok
}

// testBox is a box of a site on the loopback, without multicast.
type testBox struct {
	*formation.Box
	dir, name string
	listener  net.Listener
	log       *lockedBuffer
	stop      func() error
	before    func(*formation.Box) // its parts run
	alike     map[string]string
	behind    time.Duration // its clock
	alone     bool          // it begins a site by itself
	committed forming.Entry // what its datastore has
	damage    error         // of its log
}

type boxes struct {
	t     testing.TB
	token sitetoken.Token
	list  []*testBox
}

// listen takes a port for a box, so that others can be told before it starts.
func (s *boxes) add() *testBox {
	b := &testBox{dir: s.t.TempDir(), name: fmt.Sprintf("n%d", len(s.list)+1), listener: loopback(s.t), log: &lockedBuffer{}}
	s.list = append(s.list, b)
	return b
}

func (s *boxes) hints() (hints []string) {
	for _, b := range s.list {
		hints = append(hints, b.listener.Addr().String())
	}
	return hints
}

// start runs a box until the test ends; again after stop, at another port.
func (s *boxes) start(b *testBox, hints ...string) {
	s.t.Helper()
	if b.listener == nil {
		b.listener = loopback(s.t)
	}
	port := netip.MustParseAddrPort(b.listener.Addr().String()).Port()
	mux := formation.NewMux(b.listener, quiet)
	clock := &pki.Clock{Now: func() time.Time { return time.Now().Add(-b.behind) }}
	var err error
	b.Box, err = formation.OpenBox(formation.BoxConfig{
		DataDir: b.dir, Token: s.token, Name: b.name, Port: port, Hints: hints, Clock: clock, Alike: b.alike, Alone: b.alone,
		Committed: func(context.Context) (forming.Entry, error) { return b.committed, b.damage },
		Addresses: func() []netip.Addr { return []netip.Addr{netip.MustParseAddr("127.0.0.1")} },
		Listener:  mux.Boxes(), Peers: mux.Peers(),
		Links: func() ([]net.Interface, error) { return nil, nil },
		Shared: func() (formation.Shared, error) {
			if err := pki.MakeRoots(b.dir, clock); err != nil {
				return formation.Shared{}, err
			}
			roots, err := pki.ExportRoots(b.dir)
			return formation.Shared{Roots: roots}, err
		},
		Install: func(shared formation.Shared) error { return shared.Roots.Install(b.dir) },
		Wipe:    func() error { return pki.RemoveServer(b.dir) },
	}, slog.New(slog.NewTextHandler(b.log, &slog.HandlerOptions{Level: slog.LevelDebug})))
	if err != nil {
		s.t.Fatal(err)
	}
	var group run.Group
	group.Log = quiet
	if b.before != nil {
		b.before(b.Box)
	}
	group.Add(mux)
	for _, part := range b.Parts() {
		group.Add(part)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- group.Run(ctx) }()
	var once sync.Once
	b.stop = func() (err error) {
		once.Do(func() {
			cancel()
			err = <-done
			b.listener = nil
		})
		return err
	}
	s.t.Cleanup(func() {
		if err := b.stop(); err != nil && !errors.Is(err, formation.ErrFenced) {
			s.t.Error(err)
		}
		if s.t.Failed() {
			s.t.Logf("%s:\n%s", b.name, b.log)
		}
	})
}

func (b *testBox) await(t testing.TB) formation.Membership {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	m, err := b.Await(ctx)
	if err != nil {
		t.Fatalf("%s: %v; it waits for: %v", b.name, err, b.Problem())
	}
	return m
}

func (b *testBox) authority(t testing.TB) string {
	t.Helper()
	hash, err := pki.CAHash(b.dir)
	if err != nil {
		t.Fatal(err)
	}
	return hash
}

// waitsFor returns when a box says that it waits for something.
func (b *testBox) waitsFor(t testing.TB, text string) {
	t.Helper()
	deadline := time.Now().Add(30 * time.Second)
	for {
		err := b.Problem()
		if err != nil && strings.Contains(err.Error(), text) {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s waits for %q, not for %q", b.name, err, text)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// soon returns when something is true.
func soon(t testing.TB, what string, is func() bool) {
	t.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(30 * time.Second); !is(); <-tick.C {
		if time.Now().After(deadline) {
			t.Fatalf("waited 30 s for %s", what)
		}
	}
}

func TestThreeBlankBoxesFormASite(t *testing.T) {
	s := &boxes{t: t, token: siteToken(t, 3)}
	for range 3 {
		s.add()
	}
	hints := s.hints()
	s.start(s.list[0], hints...)
	s.start(s.list[1], hints...)
	s.list[0].waitsFor(t, "2 of 3 servers are here")
	s.start(s.list[2], hints...)
	first := s.list[0].await(t)
	if len(first.Members) != 3 || first.Group == 0 {
		t.Fatalf("%+v", first)
	}
	for _, b := range s.list[1:] {
		if m := b.await(t); m.Group != first.Group || b.authority(t) != s.list[0].authority(t) {
			t.Errorf("%s: group %x of %x, authority %s", b.name, m.Group, first.Group, b.authority(t))
		}
	}
	// All go down and come back at other ports: they are the members that they were, and know it without asking.
	for _, b := range s.list {
		if err := b.stop(); err != nil {
			t.Fatal(err)
		}
	}
	for _, b := range s.list {
		s.start(b)
		if m := b.await(t); m.Group != first.Group {
			t.Errorf("%s came back to group %x", b.name, m.Group)
		}
	}
}

// Five boxes are started for a site of three: three of them form it, and the others ask it for a seat.
func TestFiveBoxesForThreeSeats(t *testing.T) {
	s := &boxes{t: t, token: siteToken(t, 3)}
	for range 5 {
		s.add()
	}
	hints := s.hints()
	for _, b := range s.list {
		b.before = func(box *formation.Box) { box.SetSeats(&giver{granted: map[string]bool{}}) }
		s.start(b, hints...)
	}
	in := map[string]bool{}
	soon(t, "three members and two that ask for a seat", func() bool {
		asking := 0
		for _, b := range s.list {
			if err := b.Problem(); err != nil && strings.Contains(err.Error(), "all 3 seats are taken, "+b.name) {
				asking++
			}
			if b.Decided() {
				in[b.name] = true
			}
		}
		return asking == 2 && len(in) >= 3
	})
	if len(in) != 3 {
		t.Errorf("the members are %v", in)
	}
	var group uint64
	for _, b := range s.list {
		if in[b.name] {
			m := b.await(t)
			if group = max(group, m.Group); m.Group != group || len(m.Members) != 3 {
				t.Errorf("%s belongs to %+v", b.name, m)
			}
		}
	}
}

func TestAnotherTokenStaysOutside(t *testing.T) {
	s := &boxes{t: t, token: siteToken(t, 3)}
	other := &boxes{t: t, token: siteToken(t, 3)}
	a, b, stranger := s.add(), s.add(), other.add()
	stranger.name = "stranger"
	hints := append(s.hints(), other.hints()...)
	s.start(a, hints...)
	s.start(b, hints...)
	other.start(stranger, hints...)
	stranger.waitsFor(t, "1 of 3 servers are here, waiting for the others; nodes with another token are on this network: 127.0.0.1")
	a.waitsFor(t, "2 of 3 servers are here (with n2), waiting for the others; nodes with another token")
	for _, p := range a.Boxes() {
		if p.Box == stranger.Fingerprint() {
			t.Error("the stranger is known")
		}
	}
}

// giver is a site with one seat to give, at one box.
type giver struct {
	mu      sync.Mutex
	granted map[string]bool
	free    bool
	ask     string
	members []forming.Member

	namesake bool // a server with the name of the one that asks is alive
	spare    bool // what the last one said of itself

	removed  map[string]bool
	standing formation.Standing
}

func (g *giver) Removed(_ context.Context, box string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.removed[box]
}

func (g *giver) Standing() formation.Standing {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.standing
}

func (g *giver) Seat(_ context.Context, box, name string, spare bool) (formation.Seat, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.spare = spare
	if g.ask != "" {
		return formation.Seat{Ask: g.ask}, nil
	}
	if g.free {
		g.granted[box] = true
	}
	return formation.Seat{Granted: g.granted[box], Members: g.members, Wait: "all 3 seats are taken, " + name, Spare: g.namesake}, nil
}

func (g *giver) Has(_ context.Context, box string) (bool, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.granted[box], nil
}

func TestABoxJoinsARunningSite(t *testing.T) {
	s := &boxes{t: t, token: siteToken(t, 3)}
	for range 4 {
		s.add()
	}
	hints := s.hints()
	for _, b := range s.list[:3] {
		s.start(b, hints...)
	}
	first := s.list[0].await(t)
	for _, b := range s.list[:3] {
		b.await(t)
		if err := b.Lived(); err != nil {
			t.Fatal(err)
		}
	}
	decides := &giver{granted: map[string]bool{}, members: first.Members}
	s.list[0].SetSeats(decides)
	for _, b := range s.list[1:3] {
		b.SetSeats(&giver{ask: s.list[0].Fingerprint(), granted: decides.granted})
	}
	late := s.list[3]
	s.start(late, hints[1:3]...) // it does not know the one that decides
	late.waitsFor(t, "all 3 seats are taken, n4")
	decides.mu.Lock()
	if decides.spare {
		t.Error("a box says that it is a spare before anybody told it")
	}
	decides.namesake = true
	decides.mu.Unlock()
	saysSpare := func() bool { decides.mu.Lock(); defer decides.mu.Unlock(); return decides.spare }
	soon(t, "the box knowing that it is a spare", saysSpare)
	if err := late.stop(); err != nil { // and it still knows after a power cut of the shop
		t.Fatal(err)
	}
	decides.mu.Lock()
	decides.namesake, decides.spare = false, false
	decides.mu.Unlock()
	s.start(late, hints[1:3]...)
	soon(t, "the spare saying so again", saysSpare)
	decides.mu.Lock()
	decides.free = true
	decides.mu.Unlock()
	if m := late.await(t); m.Group != first.Group || !m.Joined || len(m.Members) != 3 || late.authority(t) != s.list[0].authority(t) {
		t.Errorf("%+v", m)
	}
	before := late.Fingerprint()
	if err := late.StartOver(); err != nil {
		t.Fatal(err)
	}
	if late.authority(t) != s.list[0].authority(t) {
		t.Error("what the box has is removed while it is in use")
	}
	if err := late.stop(); err != nil {
		t.Fatal(err)
	}
	s.start(late)
	if late.Fingerprint() == before {
		t.Error("the box goes on under the key that was put out")
	}
	if _, err := pki.CAHash(late.dir); err == nil {
		t.Error("the box still has the authorities of the site")
	}
	late.waitsFor(t, "looking for the servers of the site")
}

// Who began a site alone and was put out of it is a blank box like any other: it looks for the site, and founds no second one.
func TestAFounderThatWasPutOutLooksForTheSite(t *testing.T) {
	for _, seats := range []int{1, 3} {
		s := &boxes{t: t, token: siteToken(t, seats)}
		founder := s.add()
		founder.alone = true
		s.start(founder)
		founder.await(t)
		if err := founder.StartOver(); err != nil {
			t.Fatal(err)
		}
		for range 2 { // the first process knows what it was before it knows that it was put out
			if err := founder.stop(); err != nil {
				t.Fatal(err)
			}
			s.start(founder)
			founder.waitsFor(t, "looking for the servers of the site")
			if founder.Decided() {
				t.Error("it begins alone again")
			}
		}
	}
}

// A box whose record is lost, or whose key is not the one in its record, never acts as the old one.
func TestABoxKnowsWhatItPromised(t *testing.T) {
	s := &boxes{t: t, token: siteToken(t, 3)}
	a := s.add()
	s.start(a)
	before := a.Fingerprint()
	if err := a.stop(); err != nil {
		t.Fatal(err)
	}
	if err := removeFile(filepath.Join(a.dir, "server", "box", "forming.json")); err != nil {
		t.Fatal(err)
	}
	s.start(a)
	if a.Fingerprint() == before {
		t.Error("the box forgot what it promised and goes on under the same key")
	}
	if err := a.stop(); err != nil {
		t.Fatal(err)
	}
	if _, err := identity.Make(filepath.Join(a.dir, "server", "box")); err != nil {
		t.Fatal(err)
	}
	_, err := formation.OpenBox(formation.BoxConfig{DataDir: a.dir, Token: s.token}, quiet)
	if err == nil {
		t.Error("the key of another box is taken")
	}
}

func TestAnAgentFindsItsSite(t *testing.T) {
	s := &boxes{t: t, token: siteToken(t, 1)}
	a := s.add()
	hints := s.hints()
	s.start(a, hints...)
	a.await(t) // a site of one, after it has listened for others
	if _, _, err := pki.EnsureTokens(a.dir, a.authority(t), "secret-of-servers", "secret-of-agents"); err != nil {
		t.Fatal(err)
	}
	for name, form := range map[string]sitetoken.Token{"of the site": s.token, "of agents": s.token.Agents()} {
		server, token, err := find(t, form, hints...)
		if err != nil || server != "https://"+hints[0] || token.CAHash() != a.authority(t) || token.Secret() != "secret-of-agents" {
			t.Errorf("with the token %s: %v: %s, %s", name, err, server, token.CAHash())
		}
	}
	if _, _, err := find(t, siteToken(t, 1), hints...); err == nil {
		t.Error("found with another token")
	}
}

// The last survivor goes on alone; a member of before hears of it, and comes back as a new box that asks for a seat.
func TestTheSurvivorFencesTheOthers(t *testing.T) {
	t.Parallel() // mostly waits for timers
	s := &boxes{t: t, token: siteToken(t, 3)}
	for range 3 {
		s.add()
	}
	hints := s.hints()
	for _, b := range s.list {
		s.start(b, hints...)
	}
	first := s.list[0].await(t)
	for _, b := range s.list {
		b.await(t)
		if err := b.Lived(); err != nil {
			t.Fatal(err)
		}
	}
	survivor, old, later := s.list[0], s.list[1], s.list[2]
	itsAPI := "https://" + survivor.listener.Addr().String()
	soon(t, "the API of all three", func() bool { return len(old.Servers()) == 3 && slices.Contains(old.Servers(), itsAPI) })
	for _, b := range s.list {
		if err := b.stop(); err != nil {
			t.Fatal(err)
		}
	}
	s.start(old)
	s.start(later)
	for _, b := range []*testBox{old, later} { // each other is all that they see: nothing has changed for them
		if err := b.Fence(t.Context()); err != nil {
			t.Fatalf("%s: %v", b.name, err)
		}
	}
	if err := later.stop(); err != nil {
		t.Fatal(err)
	}
	s.start(survivor, old.listener.Addr().String())
	if err := survivor.Recovered(first.Group+1, forming.Entry{Index: 100}); err != nil {
		t.Fatal(err)
	}
	survivor.SetSeats(&giver{granted: map[string]bool{}, standing: formation.Standing{Lives: true, Voters: 3}})
	before := old.Fingerprint()
	if err := old.stop(); err != nil {
		t.Fatal(err)
	}
	old.committed = forming.Entry{Index: 101} // the others traded on, and power failed there; nobody but them has that, however many joined the survivor
	s.start(old, survivor.listener.Addr().String())
	if err := old.Fence(t.Context()); err != nil {
		t.Fatalf("it gives up what the survivor lacks: %v", err)
	}
	soon(t, "the survivor being heard", func() bool { return old.Met(survivor.Fingerprint()) })
	if slices.Contains(old.Servers(), "https://"+survivor.listener.Addr().String()) {
		t.Error("programs of one group may write to the API of the other one")
	}
	if err := errors.Join(old.Fence(t.Context()), old.stop()); err != nil {
		t.Fatalf("it gives up what the survivor lacks: %v", err)
	}
	old.committed = forming.Entry{Index: 100}
	s.start(old, survivor.listener.Addr().String())
	deadline := time.Now().Add(30 * time.Second)
	for err := old.Fence(t.Context()); !errors.Is(err, formation.ErrFenced); err = old.Fence(t.Context()) {
		if time.Now().After(deadline) {
			t.Fatalf("not fenced: %v", err)
		}
	}
	if err := old.stop(); err != nil && !errors.Is(err, formation.ErrFenced) {
		t.Fatal(err)
	}
	s.start(old, survivor.listener.Addr().String())
	if old.Fingerprint() == before {
		t.Error("the box goes on under the key of a member")
	}
	old.waitsFor(t, "all 3 seats are taken, "+old.name)
}

// With a token that has expired no new site is formed, and one that lives takes nobody in until a server renews it. Who belongs to it stays.
func TestAnExpiredToken(t *testing.T) {
	token, err := sitetoken.Generate("shop", 1, time.Now().Add(-time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	s := &boxes{t: t, token: token}
	first, late, lost := s.add(), s.add(), s.add()
	first.behind = 3 * time.Hour
	s.start(first)
	group := first.await(t).Group
	if err := first.stop(); err != nil {
		t.Fatal(err)
	}
	first.behind = 0
	s.start(first)
	if m := first.await(t); m.Group != group {
		t.Errorf("the server came back to group %x", m.Group)
	}
	seats := &giver{granted: map[string]bool{}, free: true}
	first.SetSeats(seats)
	site := first.listener.Addr().String()
	s.start(lost)
	s.start(late, site)
	lost.waitsFor(t, "no new one is formed: the site token has expired")
	late.waitsFor(t, "by the clock of the server it is")
	if try := remedy.Of(late.Problem()); !strings.Contains(try, "atoll token site") {
		t.Errorf("it says: %s", try)
	}
	if _, _, err := pki.EnsureTokens(first.dir, first.authority(t), "secret-of-servers", "secret-of-agents"); err != nil {
		t.Fatal(err)
	}
	if _, _, err := find(t, token, site); err == nil || !strings.Contains(err.Error(), "has expired") || !strings.Contains(remedy.Of(err), "atoll token agent") {
		t.Errorf("an agent hears: %v", err)
	}

	key, err := formation.RenewalKey(first.dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := late.stop(); err != nil {
		t.Fatal(err)
	}
	s.token = token.Renew(time.Now().Add(time.Hour), key)
	s.start(late, site)
	if m := late.await(t); !m.Joined || late.authority(t) != first.authority(t) {
		t.Errorf("%+v", m)
	}
	if _, got, err := find(t, s.token.Agents(), site); err != nil || got.Secret() != "secret-of-agents" {
		t.Errorf("an agent with the renewed token: %v", err)
	}
}

// find is what an agent with a token does.
func find(t *testing.T, token sitetoken.Token, hints ...string) (string, pki.Token, error) {
	t.Helper()
	f, err := formation.NewFinder(formation.FinderConfig{Token: token, Name: "agent", Folder: t.TempDir(), Hints: hints, Links: func() ([]net.Interface, error) { return nil, nil }}, quiet)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- f.Run(ctx, func() {}) }()
	defer func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}()
	ask, stop := context.WithTimeout(ctx, 30*time.Second)
	defer stop()
	return f.Find(ask)
}
