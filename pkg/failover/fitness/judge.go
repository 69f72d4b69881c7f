package fitness

import (
	"fmt"
	"slices"
	"time"
)

const (
	// A server is unfit after recentLimit of recentWindow, or if its trouble comes in fits, after longLimit of longWindow.
	// recentLimit lets a stall of eight seconds pass.
	recentWindow = 20 * time.Second
	recentLimit  = 8500 * time.Millisecond
	longWindow   = 2 * time.Minute
	longLimit    = 25 * time.Second
	// definiteLimit is for a Definite trouble. It outlasts the time in which the same failure on a peer becomes known.
	definiteLimit = 4 * time.Second
	// So many crashes in longWindow are a crash loop, however quickly atoll is back: each refuses some requests.
	crashLimit = 2

	// An unfit server is so many times worse than the worst of its peers. Late answers are the noisier measure.
	troubleFactor = 2
	lateFactor    = 4
	// negligible is the time in recentWindow that a sound server may miss.
	negligible = 2 * time.Second
	// minServers is the fewest servers among which one can be worse than the others.
	minServers = 3
)

// Server is a voting member of the datastore.
type Server struct {
	Name string
	// Spare is set if the owner keeps pods off the server, so that its slow disk excuses no other server's.
	Spare bool
	Leads bool
	// Aside is set while the server is set aside, and Order once its pods must stop.
	Aside bool
	Order Order
}

// Standing is how a server compares with its peers.
type Standing struct {
	// Exempt is set while the site cannot compare its servers: it has too few, or one runs an older release.
	Exempt bool
	// Unfit means that the server fails now, has done so for a while, and that its peers have not.
	Unfit bool
	// Impaired is Unfit for more than one absence of atoll, which pods outlive.
	Impaired bool
	// Overloaded takes the place of both if the load of leading may be the cause.
	Overloaded bool
	// Sound means that the server does about as well as its peers at this moment.
	Sound bool
	// Troubled means that the server's own checks have failed for a while, whatever its peers' do, or fail in fits, or
	// that it has a Suspicion.
	Troubled bool
	Trouble  Trouble
	// Figures says, for the log, how a server that is not sound compares in the recent window.
	Figures string
	// Stopped has the IDs of the orders that the server is known to have carried out.
	Stopped []string
	// Hung is how long atoll has been silent on a machine that is up, beside a replicator that hangs, or that is gone
	// and so cannot confirm an order.
	Hung time.Duration
}

// views holds the records of each observer whose report is fresh, by observer and then by subject.
type views map[string]map[string]Record

// comparison holds one server's figures beside the worst of its peers', for one window.
type comparison struct {
	troubled, late, missed, away                time.Duration
	peersHindered, peersUnprompt, peersUnusable time.Duration
	crashes                                     int
}

// compare blames a server for late answers only as far as all observers agree, because an observer with a bad link
// finds every server late. What a server says against itself needs only one witness.
func (v views) compare(subject string, servers []Server, window func(Record) Tally) comparison {
	c := comparison{late: longWindow, missed: longWindow, away: longWindow, crashes: crashLimit}
	for _, observer := range servers {
		records, fresh := v[observer.Name]
		if observer.Name == subject || !fresh {
			continue
		}
		own := window(records[subject])
		c.troubled = max(c.troubled, own.Troubled)
		c.late = min(c.late, own.Late)
		c.missed = min(c.missed, own.missed())
		c.away = min(c.away, own.missed()+own.Excused)
		c.crashes = min(c.crashes, own.Crashes)
		for _, peer := range servers {
			if peer.Name == subject || peer.Name == observer.Name {
				continue
			}
			its := window(records[peer.Name])
			c.peersUnusable = max(c.peersUnusable, its.missed()+its.Excused)
			c.peersUnprompt = max(c.peersUnprompt, its.missed()+its.Excused+its.Strained)
			if !peer.Spare || observer.Spare {
				c.peersHindered = max(c.peersHindered, its.Hindered)
			}
		}
	}
	return c
}

func (c comparison) String() string {
	return fmt.Sprintf("work failed %.0f s (peers %.0f s), answers missed %.0f s (peers %.0f s)",
		c.troubled.Seconds(), c.peersHindered.Seconds(), c.missed.Seconds(), c.peersUnusable.Seconds())
}

func (c comparison) worseAtWork(limit time.Duration) bool {
	return c.troubled >= limit && c.troubled >= troubleFactor*max(c.peersHindered, c.peersUnusable)
}

// failsAlone is for a Definite trouble, which waiting does not cure.
func (c comparison) failsAlone() bool {
	return c.troubled >= definiteLimit && c.peersHindered == 0 && c.peersUnusable <= negligible
}

func (c comparison) worseAtAnswering(missed, limit time.Duration) bool {
	// Peers that are merely strained already answer several times as fast, so they need a smaller lead.
	return missed >= limit && missed >= lateFactor*c.peersUnusable && 2*missed >= 3*c.peersUnprompt
}

func (c comparison) level() bool {
	return c.troubled <= max(negligible, troubleFactor*c.peersHindered) && c.away <= max(negligible, troubleFactor*c.peersUnprompt)
}

// judge compares one server with its peers. Without a fresh view from each of them it finds nobody unfit.
func (v views) judge(subject string, servers []Server) (s Standing) {
	failing, witnesses := false, 0
	var hindered time.Duration
	for _, observer := range servers {
		records, fresh := v[observer.Name]
		if observer.Name == subject || !fresh {
			continue
		}
		r := records[subject]
		witnesses++
		failing = failing || r.Failing
		hindered = max(hindered, r.Recent.Hindered)
		if r.Trouble.Exists() && (!s.Trouble.Exists() || (s.Trouble.Symptom && !r.Trouble.Symptom)) {
			s.Trouble = r.Trouble
		}
		if r.Stopped != "" && !slices.Contains(s.Stopped, r.Stopped) {
			s.Stopped = append(s.Stopped, r.Stopped)
		}
	}
	recent := v.compare(subject, servers, func(r Record) Tally { return r.Recent })
	long := v.compare(subject, servers, func(r Record) Tally { return r.Long })
	s.Sound = witnesses > 0 && (!failing || recent.level())
	if witnesses > 0 && !s.Sound {
		s.Figures = recent.String()
	}
	inFits := recent.troubled > 0 && long.worseAtWork(recentLimit)
	s.Troubled = ((failing && hindered >= recentLimit) || inFits) && !s.Trouble.Symptom
	if !failing || witnesses < len(servers)-1 {
		return s
	}
	missing := recent.worseAtAnswering(recent.missed, recentLimit)
	repeatedly := long.late >= recentLimit // one absence adds only absenceCap
	// A witness forgets what it has seen when it crashes itself, so a crash loop on all servers blames none.
	crashLoop := long.crashes >= crashLimit
	s.Impaired = crashLoop || (missing && repeatedly) || (s.Trouble.Definite() && recent.failsAlone()) ||
		recent.worseAtWork(recentLimit) || long.worseAtWork(longLimit) || long.worseAtAnswering(long.late, longLimit)
	s.Unfit = s.Impaired || missing
	s.Sound = s.Sound && !s.Unfit
	return s
}
