package ranking

import (
	"cmp"
	"slices"
	"time"
)

const (
	// nextInLine is how much later each further server asks, in case a better one sees the site differently.
	nextInLine = 2 * time.Second
	// askAgain spaces requests that can wait, because writes stop during a handover that fails.
	askAgain = 5 * time.Second
	// provenAfter is how long a server must lead without a flaw for its earlier losses to be forgotten.
	provenAfter = time.Hour
)

// heldFor is how long leaders must be free of a flaw before a server that lost the lead with it gets another try: after
// the first loss, the second and the third. There is no try after the fourth.
var heldFor = []time.Duration{2 * time.Minute, 20 * time.Minute, 3 * time.Hour}

// Hysteresis is one voter's memory of the lead. It lets a flaw pass that is brief. And it holds a flaw that the work of
// leading can cause against the server that lost the lead with it, which looks well again only because it rests.
type Hysteresis struct {
	Self uint64
	// SlowDiskAfter replaces the patience with a slow disk, unless it is zero.
	SlowDiskAfter time.Duration

	reign, former reign
	records       map[uint64]*[None]record
}

type reign struct {
	leader        uint64
	began         time.Time
	outranked     time.Time // since when; zero while it is not
	asked         time.Time
	flawed        [None]time.Time // when it last had each flaw
	ending, blame flaws           // for which it is about to lose the lead; for which it has
}

// record is one server's history with one flaw.
type record struct {
	losses int
	held   bool
	since  time.Time // from when leaders have been free of the flaw
}

// Decision is the result of one round.
type Decision struct {
	Order []uint64 // the voters, the best leader first
	// Ask is why this server should ask for the lead now, or None.
	Ask Flaw
	// Contends is set if the state of this server's API matters, which is costly to check.
	Contends bool
}

// Next is told the voters and their leader about once a second. It decides nothing while none of them leads.
func (h *Hysteresis) Next(now time.Time, leader uint64, servers []Server) Decision {
	d := Decision{Ask: None}
	if !slices.ContainsFunc(servers, func(s Server) bool { return s.ID == leader }) {
		return d
	}
	if leader != h.reign.leader {
		h.former, h.reign = h.reign, reign{leader: leader, began: now}
	}
	servers = h.remember(now, servers)
	places := Rank(servers)
	head := find(places, leader)
	h.observe(now, head)

	reason, own, ahead := None, None, 0
	for _, p := range places {
		d.Order = append(d.Order, p.ID)
		flaw := p.outranks(head)
		reason = min(reason, flaw)
		if p.ID == h.Self {
			own = flaw
			p.flaws[Stalled] = p.held[Stalled]
			d.Contends = p.ID == leader || p.outranks(head) != None
		} else if flaw != None && own == None {
			ahead++
		}
	}
	r := &h.reign
	r.ending = flaws{}
	if reason == None {
		r.outranked = time.Time{}
		return d
	}
	r.outranked = cmp.Or(r.outranked, now)
	lasted := now.Sub(r.outranked)
	if lasted >= h.patience(reason)/2 { // the voter that asks may have begun to count earlier
		r.ending = head.flaws
	}
	if own != None && lasted >= h.patience(own)+time.Duration(ahead)*nextInLine && now.Sub(r.asked) >= min(h.patience(own), askAgain) {
		d.Ask, r.asked = own, now
	}
	return d
}

// Relieved returns this server's Statement.Relieved.
func (h *Hysteresis) Relieved() uint64 {
	if h.reign.leader == h.Self && h.former.blame[Overloaded] > 0 {
		return h.former.leader
	}
	return 0
}

func (h *Hysteresis) patience(f Flaw) time.Duration {
	if f == SlowDisk && h.SlowDiskAfter > 0 {
		return h.SlowDiskAfter
	}
	return rules[f].patience
}

func find(places []Place, id uint64) Place {
	return places[slices.IndexFunc(places, func(p Place) bool { return p.ID == id })]
}

// remember records why the former leader has lost the lead, and returns the servers with what is held against them.
func (h *Hysteresis) remember(now time.Time, servers []Server) []Server {
	if slices.ContainsFunc(servers, func(s Server) bool { return s.Relieved == h.former.leader }) {
		h.former.ending[Overloaded] = 1
	}
	before := h.records
	h.records, servers = map[uint64]*[None]record{}, slices.Clone(servers)
	for i, s := range servers {
		records := before[s.ID]
		if records == nil || s.Away || s.Sick { // a restart or a fault of its own explains what went before
			records = new([None]record)
		}
		h.records[s.ID] = records
		if s.ID == h.reign.leader {
			continue
		}
		for flaw := range None {
			if s.ID == h.former.leader && rules[flaw].ofLoad && h.former.ending[flaw] > h.former.blame[flaw] {
				h.former.blame[flaw] = 1
				records[flaw] = record{losses: records[flaw].losses + 1, held: true, since: now}
			}
			servers[i].held[flaw] = count(records[flaw].held)
		}
	}
	return servers
}

// observe releases the flaws that have turned out not to come with the lead.
func (h *Hysteresis) observe(now time.Time, leader Place) {
	for flaw := range None {
		// These flaws come from a comparison with the others, whose past may hide them.
		has := leader.flaws[flaw] > 0 || (flaw == SlowDisk && leader.Sync > fineSync) || (flaw == Overloaded && leader.Doubtful)
		if has {
			h.reign.flawed[flaw] = now
		}
		if now.Sub(cmp.Or(h.reign.flawed[flaw], h.reign.began)) >= provenAfter {
			h.records[leader.ID][flaw] = record{}
		}
		for _, records := range h.records {
			r := &records[flaw]
			if has {
				r.since = now
			}
			r.held = r.held && (r.losses > len(heldFor) || now.Sub(r.since) < heldFor[r.losses-1])
		}
	}
}
