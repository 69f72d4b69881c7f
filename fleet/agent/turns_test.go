package agent_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/operation"
)

func TestTheDeadlineWaitsWhileTheSiteIsDisturbed(t *testing.T) {
	s, node := openShop(t, 1), &rebootingSite{}
	s.operations = node
	s.restart(0, 0)
	s.applied(s.hub.Push(t, s.name, nil, judged(s.name, "yes")))
	node.disturbed.Store("the UPS battery is low")
	s.hub.Push(t, s.name, nil, judged(s.name, "no"))
	s.await("pos", wire.StateProgressing)
	<-time.After(3 * time.Second)
	if st, _ := s.hub.State(s.name, "pos"); st.State != wire.StateProgressing || s.till() != "no" {
		t.Fatalf("after three times its deadline the app is %+v", st)
	}
	node.disturbed.Store("")
	s.await("pos", wire.StateRolledBack)
}

// rebootingSite plays the node's side of the turn.
type rebootingSite struct {
	disturbed atomic.Value // string
	rebooting atomic.Bool
	fleet     func(context.Context) operation.Facts
}

func (r *rebootingSite) UseFleet(f func(context.Context) operation.Facts) { r.fleet = f }

func (r *rebootingSite) Disturbed() string {
	why, _ := r.disturbed.Load().(string)
	return why
}

func (r *rebootingSite) Turn() operation.Turn {
	if r.rebooting.Load() {
		return operation.Turn{Operation: operation.Reboot, Node: "n2"}
	}
	return operation.Turn{}
}

func (r *rebootingSite) UnderWay(context.Context) operation.Facts {
	t := r.Turn()
	return operation.Facts{t.Operation: t.String()}
}

func TestAReleaseAndARebootTakeTurns(t *testing.T) {
	s, node := openShop(t, 1), &rebootingSite{}
	s.applied(s.hub.Push(t, s.name, nil, judged(s.name, "yes")))
	s.boxes[0].stop()
	node.rebooting.Store(true)
	s.operations = node
	s.start(s.boxes[0], 0)
	releasing := func() string { return node.fleet(t.Context())[operation.Release] }

	slow := judged(s.name, "no")
	slow.Progress.Deadline = time.Hour
	s.hub.Push(t, s.name, nil, slow)
	s.eventually("the release names the reboot", func() bool {
		st, _ := s.hub.State(s.name, "pos")
		return st.Wait.Reason == wire.WaitTurn && strings.Contains(st.Text, "the reboot of node n2")
	})
	if s.till() != "yes" || releasing() != "" {
		t.Errorf("during the reboot the till says %q, and the node hears %q", s.till(), releasing())
	}
	if node.rebooting.Store(false); releasing() == "" {
		t.Error("the next reboot would overtake the release")
	}
	if s.await("pos", wire.StateProgressing); releasing() == "" {
		t.Error("the next reboot would interrupt the trial")
	}
	s.applied(s.hub.Push(t, s.name, nil, judged(s.name, "yes, again")))
	if why := releasing(); why != "" {
		t.Errorf("after the trial: %s", why)
	}
}
