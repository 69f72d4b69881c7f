package fitness

import "time"

// The leader runs the site's controllers and takes its traffic, so on small machines any leader does worse than its
// peers. Setting it aside would only pass the load on. A want of CPU therefore costs a leader at most the lead, and
// counts against the server only from then on.

// The causes that load explains. They are told by their texts, which older releases pass on too.
const (
	starvedCPU  = "its CPU is starved or throttled"
	slowAnswers = "it answers too slowly"
)

func (t Trouble) ofLoad() bool { return t.Cause == starvedCPU || t.Cause == slowAnswers }

// reign is when this server first and last saw another, or itself, in its latest time as the leader.
type reign struct{ first, last time.Time }

// noteLead is called with mu held, before m.servers is replaced.
func (m *Monitor) noteLead(s Server, now time.Time) {
	switch led, p := m.server(s.Name).Leads, m.peers[s.Name]; {
	case s.Leads && !led:
		m.reigns[s.Name] = reign{now, now}
	case s.Leads:
		m.reigns[s.Name] = reign{m.reigns[s.Name].first, now}
	case led && p != nil && p.cause(now, p.tally(now, recentWindow)).ofLoad():
		p.answers.before(p.reportedAt).forgive() // a silence that still lasts may be its death
		p.work.forgive()
	}
}

// allowFor turns unfitness that the load of leading explains into Overloaded. That outlasts the reign by the time for
// which the records of other observers may still include it.
func (r reign) allowFor(s Standing, now time.Time) Standing {
	if !s.Unfit || !s.Trouble.ofLoad() || now.Sub(r.last) > freshFor {
		return s
	}
	s.Unfit, s.Impaired = false, false
	s.Overloaded = s.Trouble.Cause == slowAnswers || r.last.Sub(r.first) >= busyAfterStart
	return s
}
