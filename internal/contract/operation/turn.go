package operation

import (
	"context"
	"time"
)

const (
	// OverdueAfter is how long a turn explains a missing node.
	OverdueAfter = 15 * time.Minute
	// RunLabel holds the name of the run that a pod belongs to.
	RunLabel = "fleet.atoll.dev/run"
	// Waiting begins the status of an operation that waits for another one.
	Waiting = "waits for its turn: "
)

// Turn is the right to disturb one node. A site has one turn, which is zero while no operation holds it.
type Turn struct {
	Operation Name
	Node      string
	Since     time.Time
}

func (t Turn) String() string { return "the " + string(t.Operation) + " of node " + t.Node }

// Site is what a server offers to the fleet agent.
type Site interface {
	// Turn reads only memory.
	Turn() Turn
	// Disturbed names the turn until it is overdue, or a low battery, or returns "". It reads only memory.
	Disturbed() string
	// UnderWay returns the operations that the nodes carry out.
	UnderWay(context.Context) Facts
	// UseFleet takes the source of the facts that only the fleet agent knows.
	UseFleet(func(context.Context) Facts)
}

// Stopwatch measures how long a polled condition has been true. The zero value is ready, for one goroutine.
type Stopwatch struct{ since, polled time.Time }

// Read starts anew after a pause in the polling, in which the condition may have been false.
func (s *Stopwatch) Read(condition bool) time.Duration {
	now := time.Now()
	if !condition || now.Sub(s.polled) > time.Minute {
		s.since = now
	}
	s.polled = now
	return now.Sub(s.since)
}

// Decide is the package's Decide for an operation that polls. The stopwatch measures how long the operation yields.
func (s *Stopwatch) Decide(op Name, f Facts) Decision {
	return Decide(op, f, s.Read(Decide(op, f, 0).Action == Yield))
}
