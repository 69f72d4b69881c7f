package fitness

import (
	"context"
	"slices"
	"time"

	"github.com/atollhq/atoll/internal/loop"
)

// lastCheckWithin bounds what the last check of the disks adds to a stop.
const lastCheckWithin = 200 * time.Millisecond

// Started ends this server's start.
func (m *Monitor) Started() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.started, m.startedAt = true, time.Now()
}

// Stopping announces a restart. It checks the disks once more, because a failed disk stops atoll, and the peers would
// otherwise wait for its return.
func (m *Monitor) Stopping(ctx context.Context) {
	m.mu.Lock()
	m.stopping = true
	m.mu.Unlock()
	if !m.active() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, lastCheckWithin)
	defer cancel()
	for _, check := range m.cfg.Disks {
		loop.Wait(ctx, check.Start(ctx))
	}
}

// explainedDelay is how many times its own delay a starved CPU may hold up another check.
const explainedDelay = 10

// worst returns the first failure of the checks, or else the first delay that explains the later ones, and the longest
// time that a check takes.
func worst(checks []*Check) (first Trouble, longest time.Duration) {
	for _, check := range checks {
		trouble, took := check.Result()
		longest = max(longest, took)
		worse := trouble.Definite() || trouble.Delay > explainedDelay*first.Delay
		if !first.Exists() || (worse && first.Delay > 0) {
			first = trouble
		}
	}
	return first, longest
}

// Blame returns the trouble of a CPU's check if that explains the trouble of the disk's check, and otherwise the disk's.
func Blame(cpu, disk *Check) Trouble {
	trouble, _ := worst([]*Check{cpu, disk})
	return trouble
}

// Trouble returns what this server's own checks have found.
func (m *Monitor) Trouble() Trouble {
	trouble, _ := worst(m.hardware)
	if !trouble.Exists() && m.serving() {
		trouble, _ = worst(m.cfg.Services)
	}
	if trouble.Delay > 0 && m.cfg.Relieving != nil && m.cfg.Relieving() { // moving the pods would take longer
		return Trouble{}
	}
	return trouble
}

// Report returns the answer to a peer's question.
func (m *Monitor) Report() Report {
	r := Report{Statement: Statement{Trouble: m.Trouble()}, Suspicion: m.cfg.Suspicion(), Orders: map[string]Order{}}
	r.Recovered = !r.Trouble.Exists() && slices.ContainsFunc(slices.Concat(m.hardware, m.cfg.Services), (*Check).wary)
	m.mu.Lock()
	defer m.mu.Unlock()
	r.Stopped, r.Quorum, r.Records = m.stopped, m.quorum, m.records(time.Now())
	r.Starting, r.Stopping = !m.started, m.stopping
	for _, s := range m.servers {
		if m.quorum && s.Order.ID != "" {
			r.Orders[s.Name] = s.Order
		}
	}
	return r
}

// records is called with mu held.
func (m *Monitor) records(now time.Time) map[string]Record {
	records := map[string]Record{}
	for name, p := range m.peers {
		records[name] = p.record(now)
	}
	return records
}

// Standings compares each server, including this one, with its peers.
func (m *Monitor) Standings() map[string]Standing {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	exempt := len(m.servers) < minServers
	v := views{m.cfg.Self: m.records(now)}
	for name, p := range m.peers {
		exempt = exempt || p.unsupported
		if now.Sub(p.reportedAt) < freshFor && len(p.report.Records) > 0 {
			v[name] = p.report.Records
		}
	}
	loser, cut := v.loserOfCut(m.servers, m.cfg.StatefulPods)
	standings := map[string]Standing{}
	for _, server := range m.servers {
		s := Standing{Exempt: true}
		if !exempt {
			s = m.reigns[server.Name].allowFor(v.judge(server.Name, m.servers), now)
		}
		if !exempt && !s.Unfit && server.Name == loser {
			s.Unfit, s.Impaired, s.Sound, s.Trouble = true, true, false, cut
		}
		p := m.peers[server.Name]
		if p != nil && !p.hungSince.IsZero() {
			s.Hung = now.Sub(p.hungSince)
		}
		// A suspicion moves nothing while the answers are prompt, but somebody must still remove its cause.
		suspicion := m.suspicionOf(server.Name, now)
		if !exempt && !s.Trouble.Exists() && suspicion.Exists() {
			s.Troubled, s.Trouble = true, suspicion
		}
		standings[server.Name] = s
	}
	return standings
}

// suspicionOf is called with mu held.
func (m *Monitor) suspicionOf(server string, now time.Time) Trouble {
	p := m.peers[server]
	switch {
	case server == m.cfg.Self:
		return m.cfg.Suspicion()
	case p != nil && now.Sub(p.reportedAt) < freshFor:
		return p.report.Suspicion
	}
	return Trouble{}
}

// OthersHaveQuorum reports whether another server has lately said that it knows a leader.
func (m *Monitor) OthersHaveQuorum() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range m.peers {
		if p.report.Quorum && time.Since(p.reportedAt) < 2*freshFor {
			return true
		}
	}
	return false
}

// QuorumInReach reports whether the site has quorum without this server, or enough servers answer to form one.
func (m *Monitor) QuorumInReach() bool {
	if m.OthersHaveQuorum() {
		return true
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	answering := 1
	for _, p := range m.peers {
		if time.Since(p.reportedAt) < 2*freshFor {
			answering++
		}
	}
	return len(m.peers) > 0 && 2*answering > len(m.servers)
}
