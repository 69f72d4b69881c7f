package ranking_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/datastore/ranking"
)

const ms = time.Millisecond

type (
	server = ranking.Server
	says   = ranking.Statement
)

// site runs a Hysteresis for each voter, and grants every request. IDs count from 1.
type site struct {
	// resting and leading describe each server. It shows the second from onset after it took the lead, and until linger
	// after it lost it.
	resting, leading []server
	onset, linger    time.Duration

	now, movedAt   time.Duration
	leader, former uint64
	voters         []ranking.Hysteresis
	moves          []move
}

type move struct {
	at  time.Duration
	to  uint64
	why ranking.Flaw
}

func newSite(servers ...server) *site {
	s := &site{resting: servers, leading: slices.Clone(servers), leader: 1}
	for i := range servers {
		s.voters = append(s.voters, ranking.Hysteresis{Self: uint64(i + 1)})
	}
	return s
}

func (s *site) run(length, step time.Duration) {
	servers := make([]server, len(s.resting))
	for end := s.now + length; s.now < end; s.now += step {
		for i := range servers {
			id, since := uint64(i+1), s.now-s.movedAt
			servers[i] = s.resting[i]
			if (id == s.leader && since >= s.onset) || (id == s.former && since < s.linger) {
				servers[i] = s.leading[i]
			}
			servers[i].ID, servers[i].Relieved = id, s.voters[i].Relieved()
		}
		granted := move{}
		for i := range s.voters {
			if d := s.voters[i].Next(time.Unix(1, 0).Add(s.now), s.leader, servers); d.Ask != ranking.None {
				granted = move{s.now, uint64(i + 1), d.Ask}
			}
		}
		if granted.to != 0 {
			s.former, s.leader, s.movedAt, s.moves = s.leader, granted.to, s.now, append(s.moves, granted)
		}
	}
}

func disk(sync time.Duration) server { return server{Statement: says{Sync: sync}} }
func link(trip time.Duration) server { return server{Statement: says{RoundTrip: trip}} }

func TestWhereTheLeadGoes(t *testing.T) {
	const s = time.Second
	sick, small, stalled := server{Sick: true}, server{Tainted: true, Statement: says{Sync: ms}}, server{Statement: says{Stalled: true}}
	for name, row := range map[string]struct {
		servers []server // the first one leads
		want    []move
	}{
		"equals":                           {[]server{{}, {}, {}}, nil},
		"a sick leader":                    {[]server{sick, small, {}}, []move{{0, 3, ranking.Sick}}},
		"a tainted server when it must":    {[]server{sick, small, {Doubtful: true}}, []move{{0, 2, ranking.Sick}}},
		"a cordoned server when it must":   {[]server{sick, sick, {Cordoned: true}}, []move{{0, 3, ranking.Sick}}},
		"no server that starts or stops":   {[]server{sick, sick, {Statement: says{Away: true}}}, nil},
		"a tainted leader":                 {[]server{small, {Cordoned: true}, {}}, []move{{4 * s, 3, ranking.Tainted}}},
		"a cordoned leader":                {[]server{{Cordoned: true}, {}, {}}, nil},
		"a failing pod network":            {[]server{{NoPods: true}, {NoPods: true}, {Lacks: 1}}, []move{{4 * s, 3, ranking.NoPods}}},
		"the most networks, even tainted":  {[]server{{Lacks: 2}, {Lacks: 2}, {Lacks: 1, Tainted: true}}, []move{{4 * s, 3, ranking.LacksNetwork}}},
		"a stalled API":                    {[]server{stalled, stalled, {}}, []move{{8 * s, 3, ranking.Stalled}}},
		"no network given up for an API":   {[]server{stalled, {Lacks: 1}, {Lacks: 1}}, nil},
		"a slow link":                      {[]server{link(400 * ms), link(ms), link(ms)}, []move{{4 * s, 2, ranking.SlowLink}}},
		"slow links":                       {[]server{link(400 * ms), link(90 * ms), link(0)}, nil},
		"a much slower disk":               {[]server{disk(400 * ms), disk(0), disk(10 * ms)}, []move{{300 * s, 3, ranking.SlowDisk}}},
		"a disk that is quick enough":      {[]server{disk(50 * ms), disk(ms), disk(ms)}, nil},
		"a disk that is not much slower":   {[]server{disk(400 * ms), disk(80 * ms), disk(90 * ms)}, nil},
		"a quick disk in a tainted server": {[]server{disk(80 * ms), disk(80 * ms), small}, nil},
		"a quick disk in a sick server":    {[]server{disk(80 * ms), disk(80 * ms), {Sick: true, Statement: says{Sync: ms}}}, nil},
	} {
		site := newSite(row.servers...)
		if site.run(20*time.Minute, s); !slices.Equal(site.moves, row.want) {
			t.Errorf("%s: the moves are %v, want %v", name, site.moves, row.want)
		}
	}
}

func TestABriefFlawMovesNothing(t *testing.T) {
	s := newSite(server{}, server{}, server{})
	for range 10 {
		s.leading[0].Stalled = true
		s.run(7*time.Second, time.Second)
		s.leading[0].Stalled = false
		s.run(time.Second, time.Second)
	}
	if len(s.moves) > 0 {
		t.Errorf("the moves are %v", s.moves)
	}
}

func TestTheNextInLineAsksIfTheBestDoesNot(t *testing.T) {
	s := newSite(server{Sick: true}, server{}, server{})
	s.voters[1].Self = 0
	if s.run(time.Minute, time.Second); !slices.Equal(s.moves, []move{{2 * time.Second, 3, ranking.Sick}}) {
		t.Errorf("the moves are %v", s.moves)
	}
}

func TestTheLoadOfLeadingTriesEachServerOnce(t *testing.T) {
	s := newSite(server{}, server{}, server{})
	s.onset = 50 * time.Second
	for i := range s.leading {
		s.leading[i].Overloaded = true
	}
	if s.run(6*time.Hour, time.Second); len(s.moves) != 2 {
		t.Fatalf("the moves are %v", s.moves)
	}
	s.leading[s.leader-1].Sick = true
	if s.run(time.Second, time.Second); len(s.moves) != 3 {
		t.Errorf("a sick leader has kept the lead: %v", s.moves)
	}
}

func TestAServerThatStalledOnceGetsTheLeadBack(t *testing.T) {
	s := newSite(server{}, server{Tainted: true}, server{Tainted: true})
	s.leading[0].Stalled = true
	s.run(20*time.Second, time.Second)
	s.leading[0].Stalled = false
	if s.run(3*time.Minute, time.Second); len(s.moves) != 2 || s.leader != 1 {
		t.Errorf("the moves are %v", s.moves)
	}
}

func randomServer(r *rand.Rand) server {
	oneIn := func(n int) bool { return r.IntN(n) == 0 }
	times := []time.Duration{0, ms, 20 * ms, 80 * ms, 150 * ms, 900 * ms}
	s := server{
		Sick: oneIn(12), NoPods: oneIn(10), Lacks: r.IntN(6) / 4 * r.IntN(3), Tainted: oneIn(3), Doubtful: oneIn(12), Cordoned: oneIn(8),
		Statement: says{Away: oneIn(15), Stalled: oneIn(10), Sync: times[r.IntN(len(times))], RoundTrip: ms},
	}
	if oneIn(5) {
		s.RoundTrip = times[r.IntN(len(times))]
	}
	return s
}

// underLoad returns a server as it may look while it leads.
func underLoad(r *rand.Rand, s server) server {
	s.Overloaded = r.IntN(2) == 0
	s.NoPods = s.NoPods || (s.Overloaded && r.IntN(2) == 0)
	s.Stalled = s.Stalled || r.IntN(3) == 0
	s.Sync *= time.Duration(1 + 9*r.IntN(2))
	return s
}

func TestTheLeadComesToRest(t *testing.T) {
	for _, follows := range []bool{false, true} {
		t.Run(fmt.Sprint("conditions follow the leader: ", follows), func(t *testing.T) {
			most := 0
			for seed := range uint64(150) {
				r := rand.New(rand.NewPCG(seed, 1))
				servers := make([]server, []int{2, 3, 3, 3, 5}[r.IntN(5)])
				for i := range servers {
					servers[i] = randomServer(r)
				}
				s := newSite(servers...)
				limit, settled := len(servers)-1, 20*time.Minute
				if follows {
					for i := range servers {
						s.leading[i] = underLoad(r, servers[i])
					}
					s.onset, s.linger = time.Duration(r.IntN(60))*time.Second, time.Duration(r.IntN(20))*time.Second
					limit, settled = 10*len(servers), 16*time.Hour
				}
				// A quiet site needs no fine steps.
				for s.now < 2*settled {
					step := time.Second
					if s.now-s.movedAt > 90*time.Second {
						step = 2 * time.Minute
					}
					s.run(step, step)
				}
				if most = max(most, len(s.moves)); len(s.moves) > limit || s.movedAt > settled {
					t.Fatalf("seed %d: %d moves: %v\nresting: %+v\nleading: %+v", seed, len(s.moves), s.moves[:min(40, len(s.moves))], s.resting, s.leading)
				}
			}
			t.Logf("at most %d moves", most)
		})
	}
}
