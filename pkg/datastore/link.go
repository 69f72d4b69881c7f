package datastore

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/pkg/datastore/etcdapi"
)

const (
	// slowRoundTrip to a majority is far beyond a working LAN, and makes each request of the site wait noticeably.
	slowRoundTrip = 100 * time.Millisecond
	// slowChecks is how many checks in a row, one per election time, must be slow before the leader compares links.
	slowChecks = 3
	// pings is the number of round trips of which the quickest counts. Loss delays some; a slow link, all.
	pings = 4
	// pingTimeout covers those round trips and a TLS handshake, on the slowest link over which a leader stays elected.
	pingTimeout = 6 * time.Second
)

// watchLinks hands the leadership over when this member's link is slow and another member reaches a majority much more
// quickly. Raft keeps a leader for as long as its heartbeats arrive, however late.
func (m *member) watchLinks(ctx context.Context, started func()) error {
	started()
	slow := 0
	for range loop.Every(ctx, m.cfg.Election) {
		if slow++; !m.confirmsSlowly(ctx) {
			slow = 0
		}
		if slow >= slowChecks {
			slow = 0
			m.leaveSlowLink(ctx)
		}
	}
	return nil
}

// confirmsSlowly is the cheap test: one extra heartbeat, on the leader only. With two voters both share the one link.
func (m *member) confirmsSlowly(ctx context.Context) bool {
	if leading, _ := m.group.Leading(); !leading || m.peers == nil || len(m.state.ConfState().Voters) < 3 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, slowRoundTrip)
	defer cancel()
	return m.group.ReadIndex(ctx) != nil
}

func (m *member) leaveSlowLink(ctx context.Context) {
	own := m.quorumRoundTrip(ctx)
	if own <= slowRoundTrip {
		return
	}
	var mu sync.Mutex
	var asking sync.WaitGroup
	others := map[uint64]time.Duration{}
	for _, id := range m.otherVoters() {
		asking.Go(func() {
			its := m.roundTripOf(ctx, id)
			mu.Lock()
			defer mu.Unlock()
			others[id] = its
		})
	}
	asking.Wait()
	heir := quicker(own, others)
	if heir == 0 || !m.linkIsSlow(ctx, heir) {
		return
	}
	m.log.Warn("leadership goes to a member with a quicker link",
		"peer", fmt.Sprintf("%x", heir), "ownRoundTrip", own, "itsRoundTrip", others[heir])
	if err := m.group.TransferLeader(ctx, heir); err != nil && ctx.Err() == nil {
		m.log.Warn("leadership stays behind a slow link, trying again", "err", err)
	}
}

func (m *member) otherVoters() []uint64 {
	self := m.state.Identity().MemberID
	return slices.DeleteFunc(slices.Clone(m.state.ConfState().Voters), func(id uint64) bool { return id == self })
}

// roundTripOf returns another member's quorumRoundTrip, or 0 if that is unknown.
func (m *member) roundTripOf(ctx context.Context, id uint64) (its time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	conn, err := m.peers.Client(id)
	if err == nil {
		its, err = etcdapi.QuorumRoundTrip(ctx, conn)
	}
	if err != nil {
		m.log.Debug("round trip not known", "peer", fmt.Sprintf("%x", id), "err", err)
	}
	return its
}

// quorumRoundTrip measures the time in which this member reaches a majority of the voters. It returns 0 if it reaches
// none, and does not wait for the slower rest.
func (m *member) quorumRoundTrip(ctx context.Context) (slowest time.Duration) {
	var pinging sync.WaitGroup
	defer pinging.Wait()
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	others := m.otherVoters()
	results := make(chan time.Duration, len(others))
	for _, id := range others {
		pinging.Go(func() { results <- m.ping(ctx, id) })
	}
	missing := (len(others) + 1) / 2
	for range others {
		if took := <-results; took > 0 {
			slowest = max(slowest, took)
			if missing--; missing == 0 {
				return slowest
			}
		}
	}
	return 0
}

// ping returns the quickest of several round trips to a member, or 0 if none succeeded.
func (m *member) ping(ctx context.Context, id uint64) (quickest time.Duration) {
	conn, err := m.peers.Client(id)
	if err != nil {
		return 0
	}
	for range pings {
		began := time.Now()
		if etcdapi.Ping(ctx, conn) != nil {
			break
		}
		if took := time.Since(began); quickest == 0 || took < quickest {
			quickest = took
		}
	}
	return quickest
}
