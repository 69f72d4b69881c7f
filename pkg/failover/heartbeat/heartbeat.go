// Package heartbeat keeps a lease between each server and the datastore's voters, without Raft, so that an election
// neither ends the lease nor restarts the count of a server's silence.
//
// A server's lease is renewed when enough voters have answered to make a majority. A server is silent while so many
// voters have not heard it that the rest could renew nothing. So its lease was last renewed before its silence began.
// Nothing is on disk: a voter that starts counts from then.
package heartbeat

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/retry"
)

// Path is where a server answers heartbeats.
const Path = "/v1-atoll/heartbeat"

const (
	every = 200 * time.Millisecond
	// A witness's answer shows the silence only up to its question, so questions are more frequent while one has just begun.
	hurriedEvery = 50 * time.Millisecond
	hurriedFor   = 10 * time.Second
	// timeout keeps the connection to a voter that is merely busy, since a new one would cost both even more.
	timeout      = 4 * time.Second
	afterFailure = time.Second
	freshFor     = time.Second
	// regroupFor lets every server learn of new voters. Until then one may renew its lease with former ones.
	regroupFor = time.Minute
)

// ErrStranger refuses the heartbeat of a node that is no member, as far as this server knows.
var ErrStranger = errors.New("node is not a datastore member")

// Member is a server. Only voters renew leases.
type Member struct {
	ID    string
	Voter bool
}

// Answer says how long ago a voter has heard each member, by ID. It crosses releases: add fields, and never change what
// one means.
type Answer struct {
	Heard map[string]time.Duration `json:"heard"`
}

// Config is what a Heartbeat needs.
type Config struct {
	Self    string
	Members func() []Member // including this one; none while they are not known
	// Send has a voter call its Hear.
	Send func(ctx context.Context, voter string) (Answer, error)
	// Renew is told when the oldest heartbeat of the latest majority was sent.
	Renew func(sent time.Time)
}

// Heartbeat is the component. It neither logs nor waits for a disk.
type Heartbeat struct {
	cfg Config

	mu        sync.Mutex
	peers     map[string]*peer
	voters    []string // sorted; with this server if it is one
	regrouped time.Time
}

type peer struct {
	heard time.Time // or when this server began to listen for it
	beats bool      // it has been heard at all

	// These are of the last heartbeat that it has answered.
	sent, received time.Time
	answer         Answer
}

// New returns the component.
func New(cfg Config) *Heartbeat { return &Heartbeat{cfg: cfg} }

// Name implements run.Component.
func (*Heartbeat) Name() string { return "heartbeat" }

// Run implements run.Component.
func (h *Heartbeat) Run(ctx context.Context, ready func()) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ready()
	sending := map[string]context.CancelFunc{}
	for range loop.NowAndEvery(ctx, time.Second) {
		voters := h.follow(h.cfg.Members())
		if slices.Equal(voters, []string{h.cfg.Self}) {
			h.cfg.Renew(time.Now())
		}
		for id, stop := range sending {
			if !slices.Contains(voters, id) {
				stop()
				delete(sending, id)
			}
		}
		for _, id := range voters {
			if id != h.cfg.Self && sending[id] == nil {
				ctx, stop := context.WithCancel(ctx)
				sending[id] = stop
				wg.Go(func() { h.beat(ctx, id) })
			}
		}
	}
	return nil
}

// follow takes over the membership, and returns the voters.
func (h *Heartbeat) follow(members []Member) []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(members) == 0 { // a disk error has stopped the datastore
		return h.voters
	}
	peers := map[string]*peer{}
	var voters []string
	for _, m := range members {
		if m.Voter {
			voters = append(voters, m.ID)
		}
		if m.ID == h.cfg.Self {
			continue
		}
		peers[m.ID] = h.peers[m.ID]
		if peers[m.ID] == nil {
			peers[m.ID] = &peer{heard: time.Now()}
		}
	}
	slices.Sort(voters)
	voters = slices.Compact(voters)
	if h.voters != nil && !slices.Equal(voters, h.voters) {
		h.regrouped = time.Now()
	}
	h.peers, h.voters = peers, voters
	return voters
}

func (h *Heartbeat) beat(ctx context.Context, voter string) {
	for {
		sent := time.Now()
		within, cancel := context.WithTimeout(ctx, timeout)
		answer, err := h.cfg.Send(within, voter)
		cancel()
		pause := afterFailure
		if err == nil {
			var renewed time.Time
			renewed, pause = h.note(voter, sent, answer)
			h.cfg.Renew(renewed)
		}
		if !retry.Sleep(ctx, max(0, pause-time.Since(sent))) {
			return
		}
	}
}

// note records an answer. It returns when the lease was renewed, and the time from one heartbeat to the next.
func (h *Heartbeat) note(voter string, sent time.Time, answer Answer) (renewed time.Time, pause time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if p := h.peers[voter]; p != nil {
		p.sent, p.received, p.answer = sent, time.Now(), answer
	}
	var answered []time.Time
	for _, id := range h.voters {
		if id == h.cfg.Self {
			answered = append(answered, time.Now())
		} else {
			answered = append(answered, h.peers[id].sent)
		}
	}
	slices.SortFunc(answered, func(a, b time.Time) int { return b.Compare(a) })
	pause = every
	for p := range maps.Values(h.peers) {
		if ago := time.Since(p.heard); p.beats && ago > 2*every && ago < hurriedFor {
			pause = hurriedEvery
		}
	}
	return answered[len(answered)/2], pause
}

// Hear takes a member's heartbeat. Errors: ErrStranger.
func (h *Heartbeat) Hear(from string) (Answer, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	p := h.peers[from]
	if p == nil {
		return Answer{}, ErrStranger
	}
	p.heard, p.beats = time.Now(), true
	answer := Answer{Heard: map[string]time.Duration{}}
	for id, p := range h.peers {
		answer.Heard[id] = time.Since(p.heard)
	}
	return answer, nil
}

// Silence returns the length of a period that has lasted until just now, and in which a member cannot have renewed its
// lease. known is false if too few voters bear witness, or the member has never sent this server a heartbeat.
func (h *Heartbeat) Silence(member string) (length time.Duration, known bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now, subject := time.Now(), h.peers[member]
	if subject == nil || !subject.beats || now.Sub(h.regrouped) < regroupFor {
		return 0, false
	}
	type period struct{ from, until time.Time }
	var witnessed []period
	for _, id := range h.voters {
		if id == h.cfg.Self {
			witnessed = append(witnessed, period{subject.heard, now})
			continue
		}
		// The voter has answered at some time between sent and received.
		p := h.peers[id]
		if ago, listens := p.answer.Heard[member]; listens && now.Sub(p.sent) < freshFor {
			witnessed = append(witnessed, period{p.received.Add(-ago), p.sent})
		}
	}
	// A majority needs len/2+1 voters, so the other voters and one more are enough to rule it out.
	needed := len(h.voters) - len(h.voters)/2
	if len(witnessed) < needed {
		return 0, false
	}
	slices.SortFunc(witnessed, func(a, b period) int { return a.from.Compare(b.from) })
	until := slices.MinFunc(witnessed[:needed], func(a, b period) int { return a.until.Compare(b.until) }).until
	return max(0, until.Sub(witnessed[needed-1].from)), true
}
