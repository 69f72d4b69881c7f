package agent

import (
	"context"
	"maps"
	"strconv"
	"time"

	"github.com/atollhq/atoll/fleet/agent/depot"
	"github.com/atollhq/atoll/fleet/agent/journal"
	"github.com/atollhq/atoll/fleet/agent/pace"
	"github.com/atollhq/atoll/fleet/agent/report"
	"github.com/atollhq/atoll/fleet/agent/turns"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/timeline"
)

// newJournal returns nil at a site without a verdict, such as an adopted cluster, whose timeline the hub derives.
func (t *talk) newJournal() *journal.Journal {
	if t.cfg.Trade == nil {
		return nil
	}
	return journal.New(journal.Config{
		KV: t.cfg.KV, Dir: t.cfg.Dir, Node: t.cfg.Node, Epoch: t.epoch, Observe: t.observe, Servers: t.servers,
		Every: t.cfg.Pace.Health / 3, Gather: 4 * t.cfg.Pace.Mirror, Changed: func() { pace.Poke(t.states.Changed) }, Log: t.cfg.Log,
	})
}

// observe skips what a new leader does not know yet, which would otherwise look as if it had been removed.
func (t *talk) observe(s *timeline.Snapshot, now time.Time) []wire.Event {
	events := s.SeeVerdict(t.verdict.Now(), now)
	nodes := map[string]timeline.NodeState{}
	for _, n := range t.boxes.All() {
		nodes[n.Name] = timeline.NodeState{Ready: n.Ready, Atoll: n.Atoll, Kernel: n.Kernel}
	}
	events = append(events, s.SeeNodes(nodes, now)...)
	if devices := t.devices.Now(); devices != nil {
		events = append(events, s.SeeDevices(devices.Items, now)...)
	}
	review, active := t.states.Reviewed(), t.depot.Current()
	if review == nil {
		return events
	}
	var hold *wire.Hold
	if review.Hold != (wire.Hold{}) {
		hold = &review.Hold
	}
	events = append(events, s.SeeOperations(turns.Report(t.cfg.Operations), hold, now)...)
	if active != nil && t.states.Whole() {
		events = append(events, t.observeApps(s, review, active, now)...)
	}
	return events
}

// observeApps skips the moment between a decision of the judge and the review that publishes the decision. The apps'
// states would then show the site's own move as a release.
func (t *talk) observeApps(s *timeline.Snapshot, review *report.Review, active *wire.Desired, now time.Time) []wire.Event {
	apps, out := t.states.Running(), takenBack(review.Probations)
	if !maps.Equal(out, takenBack(t.judge.Statuses())) {
		return nil
	}
	runs := depot.ByName(active)
	for i, a := range apps {
		_, isOut := out[a.Name]
		if !isOut && a.Wanted != "" && runs[a.Name].Name == "" { // the worker has not reported on the removal yet
			apps[i] = wire.AppStatus{Name: a.Name, State: wire.StateProgressing}
		}
	}
	events := s.SeeApps(apps, active, t.depot.Assigned(), now)
	return append(events, s.SeeSearch(out, active.Release, now)...)
}

func takenBack(probations map[string]report.Probation) map[string]timeline.TakenBack {
	out := map[string]timeline.TakenBack{}
	for app, p := range probations {
		if p.RolledBack {
			out[app] = timeline.TakenBack{To: p.Before, Reason: p.Failure}
		}
	}
	return out
}

func (t *talk) servers() (n int) {
	for _, node := range t.boxes.All() {
		if node.Role == "server" {
			n++
		}
	}
	return n
}

// handInGap tells each new leader once what this follower saw before the election.
func (a *Agent) handInGap(ctx context.Context) error {
	if a.cfg.Trade == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, pace.RequestTimeout)
	defer cancel()
	text, _, err := a.cfg.KV.Get(ctx, keyEpoch)
	epoch, _ := strconv.ParseUint(string(text), 10, 64) // 0 before the first leader
	if err != nil || epoch == a.handedIn {
		return err
	}
	if err = journal.HandIn(ctx, a.cfg.KV, a.cfg.Dir, a.cfg.Node, epoch); err == nil {
		a.handedIn = epoch
	}
	return err
}
