package vip_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/pkg/network/vip"
)

// raft is as much of a Raft group as decides about leaders: terms, votes, and questions answered by a majority. Every message takes
// a random time and may be lost; links are cut in one direction at a time.
type raft struct {
	mu    sync.Mutex
	rnd   *rand.Rand
	nodes []*member
	cut   map[[2]int]bool
}

type member struct {
	raft    *raft
	id      int
	term    uint64
	voted   bool
	leading bool
	stopped bool // as by SIGSTOP: it answers nothing and asks nothing
}

func (r *raft) delay() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.rnd.IntN(4) == 0 { // late enough for a confirmation to arrive at its last useful moment
		return time.Duration(r.rnd.IntN(400)) * ms
	}
	return time.Duration(r.rnd.IntN(40)) * ms
}

// ask sends a question with a term from one member to another and returns the answer of f, run at the other's.
func (r *raft) ask(from, to int, f func(*member) bool) bool {
	time.Sleep(r.delay())
	r.mu.Lock()
	ok := !r.cut[[2]int{from, to}] && !r.nodes[to].stopped && r.rnd.IntN(50) != 0 && f(r.nodes[to])
	r.mu.Unlock()
	time.Sleep(r.delay())
	r.mu.Lock()
	defer r.mu.Unlock()
	return ok && !r.cut[[2]int{to, from}]
}

// majority asks everybody and reports whether more than half say yes; the asker says yes.
func (r *raft) majority(ctx context.Context, from int, f func(*member) bool) bool {
	yes := make(chan bool, len(r.nodes))
	for to := range r.nodes {
		if to != from {
			go func() { yes <- r.ask(from, to, f) }()
		}
	}
	count, asked := 1, len(r.nodes)-1
	for range asked {
		select {
		case ok := <-yes:
			if ok {
				count++
			}
			if 2*count > len(r.nodes) {
				return true
			}
		case <-ctx.Done():
			return false
		}
	}
	return false
}

// campaign lets a member stand for election; without anything that keeps it from doing so too often, which is the harder case.
func (r *raft) campaign(ctx context.Context, id int) {
	r.mu.Lock()
	m := r.nodes[id]
	if m.stopped {
		r.mu.Unlock()
		return
	}
	m.term, m.voted, m.leading = m.term+1, true, false
	term := m.term
	r.mu.Unlock()
	won := r.majority(ctx, id, func(o *member) bool {
		if term > o.term {
			o.term, o.voted, o.leading = term, false, false
		}
		if term < o.term || o.voted {
			return false
		}
		o.voted = true
		return true
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	if won && m.term == term {
		m.leading = true
	}
}

// pause returns when the process of the member is not stopped.
func (m *member) pause() {
	for {
		m.raft.mu.Lock()
		stopped := m.stopped
		m.raft.mu.Unlock()
		if !stopped {
			return
		}
		time.Sleep(5 * ms)
	}
}

func (m *member) Term() (uint64, bool) {
	m.pause()
	m.raft.mu.Lock()
	defer m.raft.mu.Unlock()
	return m.term, m.leading
}

func (m *member) Confirm(ctx context.Context) error {
	term, leading := m.Term()
	if !leading {
		return errors.New("not leading")
	}
	if !m.raft.majority(ctx, m.id, func(o *member) bool {
		if term > o.term {
			o.term, o.voted, o.leading = term, false, false
		}
		return term == o.term && !o.leading
	}) {
		return errors.New("no majority")
	}
	return nil
}

// air is a LAN that remembers until when each kernel answers.
type air struct {
	mu    sync.Mutex
	until map[int]time.Time
	takes int
	t     *testing.T
	stray net.HardwareAddr
}

type card struct {
	air *air
	id  int
}

var errBroken = errors.New("no carrier")

func (c card) Put(_ netip.Addr, lifetime time.Duration) error {
	c.air.mu.Lock()
	defer c.air.mu.Unlock()
	now := time.Now()
	for id, until := range c.air.until {
		if id != c.id && now.Before(until) {
			c.air.t.Errorf("at %v both %d and %d answer", now, id, c.id)
		}
	}
	if !now.Before(c.air.until[c.id]) {
		c.air.takes++
	}
	c.air.until[c.id] = now.Add(lifetime + 250*ms) // a kernel is that late
	return nil
}

func (c card) Drop(netip.Addr) error {
	c.air.mu.Lock()
	defer c.air.mu.Unlock()
	delete(c.air.until, c.id)
	return nil
}

func (c card) Probe(ctx context.Context, _ netip.Addr, p vip.Pace) (net.HardwareAddr, error) {
	time.Sleep(2*p.Between + p.After)
	c.air.mu.Lock()
	defer c.air.mu.Unlock()
	return c.air.stray, ctx.Err()
}

func (c card) Subnet() (netip.Prefix, []netip.Addr, error) {
	return netip.MustParsePrefix("192.168.7.0/24"), nil, nil
}
func (c card) Announce(netip.Addr) error { return nil }
func (c card) Watch(ctx context.Context, _ netip.Addr, _ func(net.HardwareAddr)) error {
	<-ctx.Done()
	return nil
}

func (a *air) holders() (n int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, until := range a.until {
		if time.Now().Before(until) {
			n++
		}
	}
	return n
}

var address = netip.MustParseAddr("192.168.7.250")

// TestNeverTwo runs groups through ten minutes of cuts, stops and needless elections.
func TestNeverTwo(t *testing.T) {
	for seed := range uint64(20) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { trouble(t, seed) })
		})
	}
}

func trouble(t *testing.T, seed uint64) {
	began := time.Now().Add(-time.Hour)
	rnd := rand.New(rand.NewPCG(seed, 1))
	size := 3 + 2*rnd.IntN(2)
	r := &raft{rnd: rnd, cut: map[[2]int]bool{}}
	lan := &air{t: t, until: map[int]time.Time{}}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for id := range size {
		r.nodes = append(r.nodes, &member{raft: r, id: id})
	}
	for id := range size {
		h, err := vip.New(vip.Config{Address: address, Leadership: r.nodes[id], LAN: card{lan, id}, Clock: func() time.Duration { r.nodes[id].pause(); return time.Since(began) }}, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		wg.Go(func() {
			if err := h.Run(ctx, func() {}); err != nil {
				t.Error(err)
			}
		})
	}
	pick := func(n int) int { r.mu.Lock(); defer r.mu.Unlock(); return rnd.IntN(n) }
	held := 0
	for end := time.Now().Add(10 * time.Minute); time.Now().Before(end); {
		r.mu.Lock()
		for from := range size {
			for to := range size {
				r.cut[[2]int{from, to}] = rnd.IntN(5) == 0
			}
			r.nodes[from].stopped = rnd.IntN(6) == 0
		}
		r.mu.Unlock()
		for range 1 + pick(3) {
			id := pick(size)
			go r.campaign(ctx, id)
			time.Sleep(time.Duration(pick(4000)) * ms)
		}
		for range pick(100) {
			time.Sleep(100 * ms)
			held += lan.holders()
		}
	}
	r.mu.Lock()
	for _, m := range r.nodes {
		m.stopped = false
	}
	r.mu.Unlock()
	cancel()
	wg.Wait()
	time.Sleep(5 * time.Second) // answers under way
	if lan.takes < 5 || held < 100 {
		t.Errorf("taken %d times, seen held %d times: nothing was tested", lan.takes, held)
	}
	if n := lan.holders(); n != 0 {
		t.Errorf("%d still answer after the end", n)
	}
}

// memory is what three servers share.
type memory struct {
	mu   sync.Mutex
	addr netip.Addr
	won  int
}

func (m *memory) Load(context.Context) (netip.Addr, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.addr, nil
}

func (m *memory) Save(_ context.Context, old, addr netip.Addr) (netip.Addr, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.addr == old {
		m.addr, m.won = addr, m.won+1
	}
	return m.addr, nil
}

// lone leads a group of one.
type lone struct{ confirm error }

func (lone) Term() (uint64, bool)            { return 1, true }
func (l lone) Confirm(context.Context) error { return l.confirm }

func run(t *testing.T, cfg vip.Config) *vip.Holder {
	t.Helper()
	began := time.Now().Add(-time.Hour)
	cfg.Clock = func() time.Duration { return time.Since(began) }
	h, err := vip.New(cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- h.Run(ctx, func() {}) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return h
}

func TestAutoChoosesOnceAndRemembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, lan := &memory{}, &air{t: t, until: map[int]time.Time{}}
		var told []netip.Addr
		h := run(t, vip.Config{Leadership: lone{}, LAN: card{lan, 0}, Memory: mem, Changed: func(a netip.Addr) { told = append(told, a) }})
		time.Sleep(15 * time.Second)
		want := netip.MustParseAddr("192.168.7.253")
		if s := h.Status(); !s.Holding || s.Address != want || mem.addr != want || len(told) != 1 {
			t.Fatalf("%+v, remembered %v, told %v", s, mem.addr, told)
		}
		// The site moves to another subnet: the old choice does not fit any more.
		mem.mu.Lock()
		mem.addr = netip.MustParseAddr("10.1.1.1")
		mem.mu.Unlock()
		time.Sleep(time.Minute)
		if s := h.Status(); mem.won != 2 || s.Address != want || !s.Holding {
			t.Errorf("%+v, chosen %d times", s, mem.won)
		}
	})
}

func TestAStrangerKeepsTheAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lan := &air{t: t, until: map[int]time.Time{}, stray: net.HardwareAddr{2, 0, 0, 0, 0, 9}}
		h := run(t, vip.Config{Address: address, Leadership: lone{}, LAN: card{lan, 0}})
		time.Sleep(10 * time.Second)
		if s := h.Status(); s.Holding || lan.takes != 0 || len(h.Problems()) != 1 {
			t.Fatalf("%+v %v", s, h.Problems())
		}
		lan.mu.Lock()
		lan.stray = nil
		lan.mu.Unlock()
		time.Sleep(10 * time.Second)
		if s := h.Status(); !s.Holding || len(h.Problems()) != 0 {
			t.Fatalf("%+v %v", s, h.Problems())
		}
	})
}

func TestWhatDoesNotWorkIsNotFronted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lan := &air{t: t, until: map[int]time.Time{}}
		var mu sync.Mutex
		well := true
		set := func(v bool) { mu.Lock(); defer mu.Unlock(); well = v }
		h := run(t, vip.Config{
			Address: address, Leadership: lone{}, LAN: card{lan, 0},
			Healthy: func() bool { mu.Lock(); defer mu.Unlock(); return well },
		})
		time.Sleep(5 * time.Second)
		set(false)
		time.Sleep(time.Second)
		set(true)
		time.Sleep(time.Second)
		if s := h.Status(); !s.Holding || s.Takes != 1 {
			t.Fatalf("a hiccup: %+v", s)
		}
		set(false)
		time.Sleep(10 * time.Second)
		if s := h.Status(); s.Holding {
			t.Fatalf("sick: %+v", s)
		}
	})
}

func TestNoMajorityNoAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lan := &air{t: t, until: map[int]time.Time{}}
		h := run(t, vip.Config{Address: address, Leadership: lone{errBroken}, LAN: card{lan, 0}})
		time.Sleep(time.Minute)
		if s := h.Status(); s.Holding || lan.takes != 0 {
			t.Fatalf("%+v", s)
		}
	})
}
