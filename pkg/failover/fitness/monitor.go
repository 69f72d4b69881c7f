package fitness

import (
	"context"
	"errors"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	askEvery = time.Second
	// askOftenEvery applies while a server is in doubt: a fit must be timed, and telling one lossy link from a lossy
	// switch takes many samples.
	askOftenEvery = 250 * time.Millisecond
	askTimeout    = 5 * time.Second
	// overdue is the silence of atoll after which its replicator is asked instead.
	overdue           = 1500 * time.Millisecond
	replicatorTimeout = 3 * time.Second
	// freshFor is how long another server's records are used.
	freshFor = 5 * time.Second
)

// Config is what a Monitor needs.
type Config struct {
	Self    string
	Servers func() []Server // including this one
	Quorum  func() bool
	// Ask fetches a server's Report. Errors: ErrUnsupported.
	Ask func(ctx context.Context, server string) (Answer, error)
	// AskReplicator asks the process that outlives atoll on a server, and passes on an order unless its ID is empty.
	// Errors: ErrHung, ErrGone.
	AskReplicator func(ctx context.Context, server string, order Order) (Statement, error)
	// Stop carries out an order on this server, and reports whether none of its pods runs any more.
	Stop func(Order) bool
	// StatefulPods counts the pods that an order would stop on a server, and must not block.
	StatefulPods func(server string) int

	// Disks come before Services in a report. Services count only between Started and Stopping.
	Disks, Services []*Check
	// Compute does a fixed amount of work on the CPU. Without it the CPU is not checked.
	Compute func(context.Context)
	// Suspicion is Report.Suspicion, and must not block.
	Suspicion func() Trouble
	// Relieving, if set, reports whether a known cause of slow work is being removed. It must not block, or be true for long.
	Relieving func() bool
}

// Monitor proves this server's fitness to its peers, and watches theirs. It neither logs nor waits for a disk, so that
// it still answers when the disk hangs.
type Monitor struct {
	cfg      Config
	orders   chan Order
	hardware []*Check // the CPU first, because a starved CPU delays the check of a disk too

	mu                sync.Mutex
	servers           []Server
	quorum            bool
	peers             map[string]*peer
	started, stopping bool
	startedAt         time.Time
	reigns            map[string]reign
	stopped           string
}

// NewMonitor returns the component.
func NewMonitor(cfg Config) *Monitor {
	m := &Monitor{cfg: cfg, orders: make(chan Order, 1), peers: map[string]*peer{}, reigns: map[string]reign{}}
	if cfg.Compute != nil {
		m.hardware = append(m.hardware, m.cpuCheck())
	}
	m.hardware = append(m.hardware, cfg.Disks...)
	return m
}

// Name implements run.Component.
func (*Monitor) Name() string { return "fitness" }

// Run implements run.Component. A site with fewer than three servers asks and checks nothing.
func (m *Monitor) Run(ctx context.Context, ready func()) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ready()
	m.refresh()
	for _, check := range m.hardware {
		every := computeEvery
		if slices.Contains(m.cfg.Disks, check) {
			every = flushEvery
		}
		wg.Go(func() { check.repeat(ctx, every, m.active) })
	}
	for _, check := range m.cfg.Services {
		wg.Go(func() { check.repeat(ctx, checkEvery, m.serving) })
	}
	wg.Go(func() { m.obey(ctx) })
	watching := map[*peer]context.CancelFunc{}
	for {
		current := m.refresh()
		for p, stop := range watching {
			if current[p] == "" {
				stop()
				delete(watching, p)
			}
		}
		for p, name := range current {
			if watching[p] != nil {
				loop.Wake(p.wake)
				continue
			}
			ctx, stop := context.WithCancel(ctx)
			watching[p] = stop
			wg.Go(func() { m.watch(ctx, name, p) })
			wg.Go(func() { m.watchReplicator(ctx, name, p) })
		}
		if !retry.Sleep(ctx, m.pace()) {
			return nil
		}
	}
}

// pace returns the time between two questions to a peer, and between two looks at the orders. It is short towards all
// peers while one server is in doubt, since each comparison needs the third server's view.
func (m *Monitor) pace() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	for _, p := range m.peers {
		saysSo := p.report.Recovered || p.report.Records[m.cfg.Self].Recent.undecided()
		if (saysSo && now.Sub(p.reportedAt) < freshFor) || p.tally(now, recentWindow).undecided() {
			return askOftenEvery
		}
	}
	return askEvery
}

// refresh follows the membership and the orders, and returns the names of the peers to watch.
func (m *Monitor) refresh() map[*peer]string {
	servers, quorum := m.cfg.Servers(), m.cfg.Quorum()
	m.mu.Lock()
	defer m.mu.Unlock()
	now, names, peers := time.Now(), map[*peer]string{}, map[string]*peer{}
	for _, s := range servers {
		m.noteLead(s, now)
		if s.Name == m.cfg.Self && quorum {
			m.accept(s.Order)
		}
		if s.Name == m.cfg.Self || len(servers) < minServers {
			continue
		}
		p := m.peers[s.Name]
		if p == nil {
			p = newPeer(now)
		}
		if m.server(s.Name).Aside && !s.Aside { // else one blip would add to the record for which it was set aside
			p.answers.forgive()
			p.work.forgive()
		}
		p.expire(now)
		peers[s.Name], names[p] = p, s.Name
	}
	m.servers, m.quorum, m.peers = servers, quorum, peers
	return names
}

// server is called with mu held.
func (m *Monitor) server(name string) Server {
	i := slices.IndexFunc(m.servers, func(s Server) bool { return s.Name == name })
	if i < 0 {
		return Server{}
	}
	return m.servers[i]
}

func (m *Monitor) active() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.peers) > 0
}

func (m *Monitor) serving() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.peers) > 0 && m.started && !m.stopping
}

func (m *Monitor) watch(ctx context.Context, name string, p *peer) {
	for {
		began := time.Now()
		m.mu.Lock()
		p.asking = began
		m.mu.Unlock()
		within, cancel := context.WithTimeout(ctx, askTimeout)
		answer, err := m.cfg.Ask(within, name)
		cancel()
		m.note(p, answer, err)
		pause := askEvery
		if err == nil {
			pause = m.pace()
		}
		if !retry.Sleep(ctx, max(0, pause-time.Since(began))) {
			return
		}
	}
}

// note records the result of a question.
func (m *Monitor) note(p *peer, answer Answer, err error) {
	_, ownDelay := worst(m.hardware)
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	if err != nil {
		p.unsupported = p.unsupported || errors.Is(err, ErrUnsupported)
		p.noteSilence()
		if errors.Is(err, syscall.ECONNREFUSED) {
			p.noteEnd(now)
		}
		return
	}
	p.noteAnswer(now, answer, ownDelay)
	m.accept(answer.Orders[m.cfg.Self])
}

// watchReplicator asks a peer's replicator while atoll is silent there, or has not confirmed an order.
func (m *Monitor) watchReplicator(ctx context.Context, name string, p *peer) {
	var began time.Time
	passedOn := ""
	for loop.Wait(ctx, p.wake) {
		m.mu.Lock()
		order := m.server(name).Order
		if !m.quorum || order.ID == p.stopped { // without quorum the order may have been withdrawn
			order = Order{}
		}
		wanted := !p.unsupported && (order.ID != "" || time.Since(p.reportedAt) > overdue)
		m.mu.Unlock()
		if !wanted || (order.ID == passedOn && time.Since(began) < askEvery-askOftenEvery) {
			continue
		}
		began, passedOn = time.Now(), order.ID
		within, cancel := context.WithTimeout(ctx, replicatorTimeout)
		statement, err := m.cfg.AskReplicator(within, name, order)
		cancel()
		// A server without mounted volumes needs no replicator, so its absence counts only while an order waits.
		if order.ID != "" && errors.Is(err, ErrGone) {
			err = ErrHung
		}
		m.noteReplicator(p, began, statement, err)
	}
}

func (m *Monitor) noteReplicator(p *peer, began time.Time, s Statement, err error) {
	_, ownDelay := worst(m.hardware)
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	silent := now.Sub(p.reportedAt) > overdue
	if !silent || !errors.Is(err, ErrHung) {
		p.hungSince = time.Time{}
	} else if p.hungSince.IsZero() {
		p.hungSince = began
	}
	switch {
	case err == nil && silent:
		p.noteStatement(now, s, ownDelay)
	case !p.hungSince.IsZero():
		p.noteHang(began, now, ownDelay)
	case err == nil && s.Stopped != "": // atoll's own statement covers more than the replicator's
		p.stopped = s.Stopped
	}
}

// accept queues an order for this server. It is called with mu held.
func (m *Monitor) accept(order Order) {
	if order.ID == "" || order.ID == m.stopped {
		return
	}
	select {
	case m.orders <- order:
	default: // orders are repeated until they are confirmed
	}
}

func (m *Monitor) obey(ctx context.Context) {
	done := ""
	for {
		select {
		case <-ctx.Done():
			return
		case order := <-m.orders:
			if order.ID == done || !m.cfg.Stop(order) {
				continue
			}
			done = order.ID
			m.mu.Lock()
			m.stopped = done
			m.mu.Unlock()
		}
	}
}
