// Package pace holds the intervals of the agent's loops, and how those loops wake one another.
package pace

import (
	"time"

	"github.com/atollhq/atoll/internal/loop"
)

// Intervals is converted from agent.Pace, which documents the fields and sets their defaults.
type Intervals struct {
	Leading, Mirror, Health, Steady, Probe, Verify, Retry, Report, Hello, Silent, Usage, Progress time.Duration
}

// RequestTimeout limits one request to the hub, the datastore or the API.
const RequestTimeout = 30 * time.Second

// Poke wakes the loop that receives from c, and never blocks. c needs a buffer of one.
func Poke(c chan struct{}) { loop.Wake(c) }
