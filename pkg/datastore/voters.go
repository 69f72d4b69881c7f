package datastore

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/pkg/datastore/etcdapi"
	"github.com/atollhq/atoll/pkg/datastore/ranking"
)

const (
	// askTimeout covers a question and a TLS handshake, on the slowest link over which a leader stays elected.
	askTimeout = 4 * time.Second
	// saidFor is how long an answer counts.
	saidFor = 4 * time.Second
	// pings is the number of round trips of which the quickest counts. Loss delays some; a slow link, all.
	pings = 4
	// kernelEvery spaces the connections that confirm a slow link, which cost a starved CPU a handshake each.
	kernelEvery = 10 * time.Second
)

// voters asks the other voters for their statements, and times the answers.
type voters struct {
	member *member
	byID   map[uint64]*voter
	asking sync.WaitGroup
}

type voter struct {
	busy atomic.Bool // a question is open; its goroutine owns the next three fields
	took []time.Duration
	// slowLink is what the kernel said at kernelAt.
	slowLink bool
	kernelAt time.Time

	last atomic.Pointer[voterAnswer]
}

type voterAnswer struct {
	ranking.Statement
	at        time.Time
	roundTrip time.Duration // 0: unknown
}

// ask puts a question to each of these voters that has none open, and forgets all others.
func (vs *voters) ask(ctx context.Context, ids []uint64) {
	maps.DeleteFunc(vs.byID, func(id uint64, _ *voter) bool { return !slices.Contains(ids, id) })
	for _, id := range ids {
		if vs.byID[id] == nil {
			vs.byID[id] = &voter{}
		}
		if v := vs.byID[id]; v.busy.CompareAndSwap(false, true) {
			vs.asking.Go(func() {
				defer v.busy.Store(false)
				v.ask(ctx, vs.member, id)
			})
		}
	}
}

// ask leaves a failure to the age of the last answer.
func (v *voter) ask(ctx context.Context, m *member, id uint64) {
	conn, err := m.peers.Client(id)
	if err != nil {
		return
	}
	within, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	began := time.Now()
	text, err := etcdapi.AskStatement(within, conn)
	a := voterAnswer{at: time.Now()}
	if err != nil || (text != nil && json.Unmarshal(text, &a.Statement) != nil) {
		return
	}
	v.took = append(v.took[max(0, len(v.took)+1-pings):], a.at.Sub(began))
	a.roundTrip = slices.Min(v.took)
	if a.roundTrip > ranking.FineRoundTrip {
		if time.Since(v.kernelAt) > kernelEvery {
			v.slowLink, v.kernelAt = m.linkIsSlow(ctx, id), time.Now()
		}
		if !v.slowLink {
			a.roundTrip = 0
		}
	}
	v.last.Store(&a)
}

func (v *voter) fresh() *voterAnswer {
	if a := v.last.Load(); a != nil && time.Since(a.at) < saidFor {
		return a
	}
	return nil
}

func (v *voter) said() (_ ranking.Statement, silent bool) {
	if a := v.fresh(); a != nil {
		return a.Statement, false
	}
	return ranking.Statement{}, true
}

// roundTrip returns the time in which this member reaches a majority, or 0 if that is unknown.
func (vs *voters) roundTrip() time.Duration {
	var times []time.Duration
	for _, v := range vs.byID {
		if a := v.fresh(); a != nil && a.roundTrip > 0 {
			times = append(times, a.roundTrip)
		}
	}
	needed := (len(vs.byID) + 1) / 2
	if len(times) < needed {
		return 0
	}
	slices.Sort(times)
	return times[needed-1]
}
