package datastore

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/pkg/datastore/ranking"
)

// rankEvery is the time between two rankings, and between two questions to each voter.
const rankEvery = time.Second

// Describer adds what a site knows to what the datastore knows of its voters. It must not block.
type Describer func(servers []ranking.Server)

// leadState is what the ranking shares with other goroutines.
type leadState struct {
	describe  atomic.Pointer[Describer]
	statement atomic.Pointer[ranking.Statement]
	contends  atomic.Bool
}

// RankWith sets the Describer. Without one, voters are ranked by their disks and links alone.
func (s *Store) RankWith(describe Describer) { s.lead.describe.Store(&describe) }

// Contends reports whether ranking.Statement.Stalled of this member could move the lead.
func (s *Store) Contends() bool { return s.lead.contends.Load() }

func (m *member) statement() []byte {
	text, _ := json.Marshal(m.lead.statement.Load()) // numbers and booleans always encode
	return text
}

// rank is the one place that moves the lead to a better server. Every voter ranks, and the better one asks, since the
// leader may be too sick to notice.
func (m *member) rank(ctx context.Context, started func()) error {
	started()
	self := m.state.Identity().MemberID
	hysteresis := ranking.Hysteresis{Self: self, SlowDiskAfter: m.cfg.SlowDiskAfter}
	others := voters{member: m, byID: map[uint64]*voter{}}
	defer others.asking.Wait()
	var logging sync.WaitGroup // a log on a disk that hangs must not delay the next request
	defer logging.Wait()
	var loggedTerm uint64
	for range loop.NowAndEvery(ctx, rankEvery) {
		servers := m.describeVoters(ctx, &others, hysteresis.Relieved())
		leader, term := m.group.Leader()
		d := hysteresis.Next(time.Now(), leader, servers)
		m.lead.contends.Store(d.Contends)
		if d.Order != nil {
			m.group.Prefer(d.Order)
		}
		if d.Ask == ranking.None {
			continue
		}
		m.group.RequestLeadership()
		if term != loggedTerm {
			loggedTerm = term
			name := servers[slices.IndexFunc(servers, func(s ranking.Server) bool { return s.ID == leader })].Name
			logging.Go(func() { m.log.Warn("asking for the leadership", "reason", d.Ask.String(), "leader", name) })
		}
	}
	return nil
}

// describeVoters returns nothing in a group with one voter.
func (m *member) describeVoters(ctx context.Context, others *voters, relieved uint64) (servers []ranking.Server) {
	self, ids := m.state.Identity().MemberID, m.state.ConfState().Voters
	if m.peers == nil || len(ids) < 2 {
		return nil
	}
	others.ask(ctx, slices.DeleteFunc(slices.Clone(ids), func(id uint64) bool { return id == self }))
	for _, member := range m.state.Members() {
		if !slices.Contains(ids, member.ID) {
			continue
		}
		s := ranking.Server{ID: member.ID, Name: member.Name}
		if s.ID == self {
			s.RoundTrip, s.Relieved = others.roundTrip(), relieved
			if m.cfg.DiskBusy == nil || !m.cfg.DiskBusy() {
				s.Sync = m.group.Status().SyncP99
			}
		} else {
			s.Statement, s.Doubtful = others.byID[s.ID].said()
		}
		servers = append(servers, s)
	}
	if describe := m.lead.describe.Load(); describe != nil {
		(*describe)(servers)
	}
	if i := slices.IndexFunc(servers, func(s ranking.Server) bool { return s.ID == self }); i >= 0 {
		m.lead.statement.Store(new(servers[i].Statement))
	}
	return servers
}
