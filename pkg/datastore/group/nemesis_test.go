package group_test

import (
	"context"
	"errors"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/atollhq/atoll/pkg/datastore/group"
	"github.com/atollhq/atoll/pkg/datastore/state"
)

// labels are the fail points at which a member may lose power.
var labels = []string{
	"group:log:save:before", "group:log:save:after", "group:apply:before", "group:apply:handed-over",
	"group:release:before-sync", "group:release:before-mark", "group:release:after-mark", "group:release:after",
	"group:snapshot:make", "group:snapshot:received", "group:install:before-mark", "group:install:after-mark",
	"group:install:before-swap", "group:install:after-swap",
}

// nemesis makes trouble until ctx ends.
func (w *world) nemesis(ctx context.Context) {
	for ctx.Err() == nil {
		time.Sleep(time.Duration(w.rand.Int64N(int64(1200 * time.Millisecond))))
		w.trouble()
	}
}

func (w *world) trouble() {
	nodes := w.list()
	if len(nodes) == 0 {
		return
	}
	n := nodes[w.rand.IntN(len(nodes))]
	switch w.rand.IntN(15) {
	case 0, 1:
		w.event("power cut")
		n.crash()
	case 2:
		w.event("stop")
		n.stop()
	case 3, 4, 5:
		w.event("start")
		w.startAll()
	case 6:
		w.cut(nodes)
	case 7:
		w.change(func(r *rules) { r.cut = nil })
	case 8:
		w.event("weather")
		w.change(func(r *rules) {
			r.loss = []float64{0, 0, 0.02, 0.2}[w.rand.IntN(4)]
			r.delay = []time.Duration{time.Millisecond, 10 * time.Millisecond, 300 * time.Millisecond}[w.rand.IntN(3)]
			r.stall = []float64{0, 0, 0.01, 0.1}[w.rand.IntN(4)]
			r.pause = []float64{0, 0, 0, 0.01}[w.rand.IntN(4)]
			r.syncFor = []time.Duration{time.Millisecond, 20 * time.Millisecond}[w.rand.IntN(2)]
		})
	case 9:
		w.change(func(r *rules) { r.crashAt = labels[w.rand.IntN(len(labels))] })
	case 10:
		w.event("disk error")
		n.disk.breakWith(errBroken)
	case 11:
		w.transfer(nodes)
	case 12:
		w.refill(n, nodes[w.rand.IntN(len(nodes))])
	default:
		w.changeMembers(nodes)
	}
}

func (w *world) change(f func(*rules)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f(&w.rules)
}

// cut parts the network in some way.
func (w *world) cut(nodes []*node) {
	side := map[uint64]int{}
	for _, n := range nodes {
		side[n.id] = w.rand.IntN(2)
	}
	kind := w.rand.IntN(3)
	w.event([]string{"cut in two", "one-way cut", "all cut off"}[kind])
	w.change(func(r *rules) {
		switch kind {
		case 0:
			r.cut = func(from, to uint64) bool { return side[from] != side[to] }
		case 1:
			r.cut = func(from, to uint64) bool { return side[from] < side[to] }
		case 2:
			r.cut = func(from, to uint64) bool { return true }
		}
	})
}

// refill has a member lose its state, but for its log, and take that of another one: a repair, as the datastore does it.
func (w *world) refill(n, from *node) {
	_, st := from.running()
	if n == from || st == nil {
		return
	}
	n.crash()
	n.disk.on() // what power has left of the last write
	log, err := n.disk.Read()
	if err != nil || len(log.Snapshots) == 0 {
		return
	}
	c := st.copy()
	if c.Index < max(1, log.Snapshots[0].GetIndex()) {
		w.event("refill refused")
		return
	}
	w.event("refill")
	c.Identity = st.Identity()
	c.Identity.MemberID = n.id
	n.store.put(c, true)
	n.refilled = true
}

// startAll starts the boxes whose members have ended.
func (w *world) startAll() {
	for _, n := range w.list() {
		g, st := n.running()
		if g != nil && !st.isDead() {
			continue
		}
		if g != nil {
			n.crash() // the power went at a fail point
		}
		n.start()
	}
}

func (f *fakeState) isDead() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.dead
}

func (w *world) leader(nodes []*node) *group.Group {
	for _, n := range nodes {
		if g, _ := n.running(); g != nil {
			if leads, _ := g.Leading(); leads {
				return g
			}
		}
	}
	return nil
}

func (w *world) transfer(nodes []*node) {
	if g := w.leader(nodes); g != nil {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		to := uint64(0)
		if w.rand.IntN(2) == 0 {
			to = nodes[w.rand.IntN(len(nodes))].id
		}
		if g.TransferLeader(ctx, to) == nil {
			w.event("leader transfer")
		}
	}
}

// changeMembers adds, promotes, removes or replaces somebody.
func (w *world) changeMembers(nodes []*node) {
	g := w.leader(nodes)
	if g == nil {
		return
	}
	var voters, learners []uint64
	_, st := nodes[slices.IndexFunc(nodes, func(n *node) bool { h, _ := n.running(); return h == g })].running()
	if st == nil {
		return
	}
	cs := st.ConfState()
	voters, learners = cs.Voters, cs.Learners
	var change state.Change
	what := ""
	switch k := w.rand.IntN(5); {
	case k == 0 && len(learners) < 2 || len(voters) == 1 && len(learners) == 0:
		what = "add learner"
		n := w.newNode(w.lastID+1, nil)
		n.start()
		change.Set = []*pb.Member{{ID: n.id, IsLearner: true}}
	case k <= 2 && len(learners) > 0:
		what = "promote"
		change.Set = []*pb.Member{{ID: learners[0]}}
		if w.rand.IntN(2) == 0 && len(voters) > 2 {
			what = "replace"
			change.Remove = []uint64{voters[w.rand.IntN(len(voters))]}
			if i := slices.IndexFunc(nodes, func(n *node) bool { g, _ := n.running(); return g == nil && slices.Contains(voters, n.id) }); i >= 0 {
				what = "replace a dead one"
				change.Remove = []uint64{nodes[i].id}
			}
			if w.rand.IntN(2) == 0 {
				what += ", which stays without a vote"
				change.Set, change.Remove = append(change.Set, &pb.Member{ID: change.Remove[0], IsLearner: true}), nil
			}
		}
	case k == 3 && len(voters) > 1:
		what = "remove voter"
		change.Remove = []uint64{voters[w.rand.IntN(len(voters))]}
	case k == 4 && len(learners) > 0:
		what = "remove learner"
		change.Remove = []uint64{learners[0]}
	default:
		what = "move"
		change.Set = []*pb.Member{{ID: voters[0], PeerURLs: []string{"http://elsewhere"}}}
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Duration(w.rand.Int64N(int64(4*time.Second))))
	defer cancel()
	err := g.ChangeMembers(ctx, change)
	switch {
	case err == nil:
		w.event(what)
	case errors.Is(err, group.ErrChange), errors.Is(err, group.ErrBusy), errors.Is(err, group.ErrNotLeader):
		w.event(what + " refused")
		if what == "add learner" {
			// It will never be: nobody knows the id.
			n := w.nodes[change.Set[0].ID]
			n.stop()
			w.mu.Lock()
			n.gone = true
			w.mu.Unlock()
		}
	default:
		w.event(what + " without an answer")
	}
}

// heal ends all trouble and waits until everybody who belongs to the group serves.
func (w *world) heal() bool {
	w.change(func(r *rules) {
		*r = rules{rand: r.rand, delay: 2 * time.Millisecond, syncFor: 2 * time.Millisecond}
	})
	for _, n := range w.list() {
		n.disk.breakWith(nil)
	}
	deadline := time.Now().Add(2 * time.Minute)
	for {
		w.startAll()
		ok := true
		for _, n := range w.members() {
			g, st := n.running()
			if g == nil || st.isDead() {
				ok = false
				continue
			}
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			ok = ok && g.ReadIndex(ctx) == nil
			cancel()
		}
		if ok && len(w.members()) > 0 {
			return true
		}
		if time.Now().After(deadline) {
			for _, n := range w.list() {
				if g, st := n.running(); g != nil {
					w.t.Errorf("member %d: %+v, conf %v", n.id, g.Status(), st.ConfState())
				}
			}
			for _, n := range w.nodes {
				if g, _ := n.running(); g == nil {
					w.t.Errorf("member %d does not run, gone %v: %v", n.id, n.gone, n.err)
				}
			}
			w.t.Error("the group does not come back")
			return false
		}
		time.Sleep(200 * time.Millisecond)
	}
}

// members returns the boxes that belong to the group, as the most advanced of them knows it.
func (w *world) members() []*node {
	var best *fakeState
	for _, n := range w.list() {
		if _, st := n.running(); st != nil {
			if i, _ := st.Applied(); best == nil || i > first(best.Applied()) {
				best = st
			}
		}
	}
	if best == nil {
		return nil
	}
	var all []*node
	for _, m := range best.Members() {
		w.mu.Lock()
		n := w.nodes[m.ID]
		w.mu.Unlock()
		all = append(all, n)
	}
	return all
}

func first(a, _ uint64) uint64 { return a }

// verify reads everything on all members: these reads are part of the history, and see what was acknowledged last.
func (w *world) verify() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	type end struct{ index, chain uint64 }
	for range 100 {
		w.startAll()
		var ends []end
		for _, n := range w.members() {
			g, st := n.running()
			if g == nil {
				ends = append(ends, end{}) // was removed this instant
				continue
			}
			for _, key := range []string{"k0", "k1", "k2"} {
				op := operation{kind: 'r', call: w.record.now()}
				if err := g.ReadIndex(ctx); err != nil {
					if g, _ := n.running(); g != nil && ctx.Err() != nil {
						w.t.Errorf("member %d: %v", n.id, err)
						return
					}
					continue // was removed this instant, or its disk has failed
				}
				op.value = st.get(key)
				op.ret = w.record.now()
				w.record.add(key, op)
			}
			i, c := st.chain()
			ends = append(ends, end{i, c})
		}
		if slices.Equal(slices.Compact(slices.Clone(ends)), ends[:1]) {
			return
		}
		time.Sleep(50 * time.Millisecond)
	}
	for _, n := range w.list() {
		if g, st := n.running(); g != nil {
			i, c := st.chain()
			w.t.Errorf("member %d: at %d, %x, %+v, conf %v", n.id, i, c, g.Status(), st.ConfState())
		}
	}
	w.t.Error("members do not come to the same state")
}
