package commitstatus

import (
	"errors"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	firstRetry, lastRetry = 2 * time.Second, 5 * time.Minute
	// rateLimitPause is the least that GitHub asks for after a rate limit whose headers name no time.
	rateLimitPause = time.Minute
	// maxRefusals ends the attempts for an older commit, which the host may have lost in a force push. It takes the
	// hub several minutes to reach that number.
	maxRefusals = 8
)

// outbox paces the posts of one source.
type outbox struct {
	failures  int // in a row
	refusals  int // of an older commit, in a row
	limits    int // rate limits since the last success
	notBefore time.Time
	failed    api.ReportedCommit // the older commit that the pause is for, or zero if the pause is for all
}

// next returns the index of the commit to post now, or -1. The newest goes first, so that no lost commit blocks it.
func (o *outbox) next(commits []api.ReportedCommit, now time.Time) int {
	i := slices.IndexFunc(commits, isPending)
	if i >= 0 && now.Before(o.notBefore) && (o.failed.Commit == "" || o.failed == commits[i]) {
		return -1
	}
	return i
}

// record enters the result of posting commit i into the report.
func (o *outbox) record(report *api.CommitStatusReport, i int, err error, now time.Time) {
	commit := &report.Commits[i]
	if err == nil {
		commit.Delivery, report.Message, *o = api.DeliveryPosted, "", outbox{}
		return
	}
	pause := retry.Delay(firstRetry, lastRetry, o.failures)
	o.failures++
	o.failed = api.ReportedCommit{}
	if r, ok := errors.AsType[*refusal](err); ok {
		if r.isRateLimit() && r.retryAfter == 0 { // GitHub asks for growing pauses, and may ban a client that goes on
			pause = retry.Exact(rateLimitPause, maxRetryAfter, o.limits)
			o.limits++
		}
		pause = max(pause, r.retryAfter)
		if i > 0 && r.mayBeOfCommit() && r.retryAfter == 0 {
			o.failed = *commit
			o.refusals++
		}
	}
	o.notBefore, report.Message = now.Add(pause), explain(err)
	if o.refusals >= maxRefusals {
		commit.Delivery, report.Message, *o = api.DeliveryRejected, "", outbox{}
	}
}

func explain(err error) string {
	text := prose.Truncate(err.Error(), 1000)
	if try := remedy.Of(err); try != "" {
		text += "; try: " + try
	}
	return text
}
