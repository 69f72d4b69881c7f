package health

import (
	"context"
	"strings"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/pkg/status"
)

const (
	// reportWithin is longer than a report's own deadlines add up to, and shorter than the client waits.
	reportWithin = 10 * time.Second
	// mostStuck bounds the threads that wait for a hung disk.
	mostStuck = 4
)

// Bounded returns collect with a deadline, which a call to a hung disk ignores. After the deadline the result is brief,
// which must not wait for anything.
func Bounded(collect func(context.Context) status.Report, brief func() status.Report) func(context.Context) status.Report {
	var stuck atomic.Int32
	return func(ctx context.Context) status.Report {
		if stuck.Load() < mostStuck {
			done := make(chan status.Report, 1)
			go func() { done <- collect(ctx) }()
			select {
			case r := <-done:
				return r
			case <-time.After(reportWithin):
			}
			stuck.Add(1)
			go func() {
				<-done
				stuck.Add(-1)
			}()
		}
		r := brief()
		r.Problems = append(r.Problems, status.Problem{
			Severity: status.Failing, Text: "the full status does not finish, which usually means that this node's disk hangs",
			Remedy: "look for the disk's errors in `dmesg`, and switch the machine off and on; `atoll status` on another server shows the site",
		})
		r.Conclude()
		return r
	}
}

// WithdrawRecovery replaces the advice to recover as the last survivor, for a server that knows that the others are
// not lost. Following that advice would split the site.
func WithdrawRecovery(r *status.Report) {
	withdraw := func(remedy *string) {
		if strings.Contains(*remedy, "member recover") {
			*remedy = "other servers still answer, so do not recover the quorum: check this server's cable, its switch port and its load"
		}
	}
	for i := range r.Problems {
		withdraw(&r.Problems[i].Remedy)
	}
	if r.Trade != nil {
		for i := range r.Trade.Reasons {
			withdraw(&r.Trade.Reasons[i].Remedy)
		}
	}
}
