package activator

import (
	"fmt"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/agent/activator/activation"
	"github.com/atollhq/atoll/fleet/agent/health"
	"github.com/atollhq/atoll/fleet/agent/message"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/staging"
	"github.com/atollhq/atoll/internal/remedy"
)

// stall is a staging problem without progress while the hub is connected. One that outlasts the app's deadline counts
// as a failure of the release, or a misspelt registry would stop a rollout without halting it. The stager keeps trying.
type stall struct {
	since     time.Time
	doneBytes int64
}

// describe returns the status of each waiting app. Bytes change all the time, so they are taken over only once per
// Pace.Progress; every other change shows at once.
func (a *Activator) describe(changes []pendingChange, decisions map[string]activation.Decision) map[string]wire.AppStatus {
	due := time.Since(a.shownAt) >= a.cfg.Pace.Progress
	if due {
		a.shownAt = time.Now()
	}
	waits, stalls := map[string]wire.AppStatus{}, a.stalls
	a.stalls = map[string]stall{}
	for _, c := range changes {
		d, waiting := decisions[c.Name]
		if !waiting || c.rejected {
			continue
		}
		if c.progress.Problem != nil && a.Contact.online() {
			now := stalls[c.key]
			if now.since.IsZero() || now.doneBytes != c.progress.DoneBytes {
				now = stall{time.Now(), c.progress.DoneBytes}
			}
			a.stalls[c.key] = now
			c.progress.Permanent = c.progress.Permanent || time.Since(now.since) > health.Deadline(a.facts(c.wanted).progress)
		}
		was := a.waits[c.Name]
		if !due && !c.Staged && was.Wanted == c.wanted && was.Wait.Reason == wire.WaitStaging && was.Wait.BytesTotal > 0 {
			c.progress.DoneBytes, c.progress.TotalBytes = was.Wait.BytesDone, was.Wait.BytesTotal
		}
		// A dependency may be what brings the registry or its credentials.
		c.progress.Permanent = c.progress.Permanent && !slices.ContainsFunc(c.DependsOn, func(on string) bool {
			return !a.healthy(on) || slices.ContainsFunc(changes, func(other pendingChange) bool { return other.Name == on })
		})
		st := waitStatus(c, d)
		st.Since = was.Since
		if was.Wanted != st.Wanted || was.State != st.State || was.Wait.Reason != st.Wait.Reason {
			st.Since = time.Now().UTC().Truncate(time.Second)
		}
		waits[c.Name] = st
	}
	return waits
}

func waitStatus(c pendingChange, d activation.Decision) wire.AppStatus {
	st := wire.AppStatus{Name: c.Name, Bundle: c.running, Wanted: c.wanted, State: wire.StatePending}
	st.Wait = wire.Wait{Reason: d.Reason, Until: d.Until.UTC(), BytesDone: c.progress.DoneBytes, BytesTotal: c.progress.TotalBytes}
	switch {
	case c.Removal:
		st.Text = "to be removed; " + d.Text
	case d.Reason != wire.WaitStaging:
		st.Text = "staged; " + d.Text
	case c.progress.Permanent && c.progress.Problem != nil:
		st.State, st.Text = wire.StateFailed, "cannot be staged: "+withRemedy(c.progress.Problem)
	case c.progress.Paused:
		st.Wait.Paused = true
		st.Text = message.Join(pausedText(c.progress), withRemedy(c.progress.Problem))
	default:
		st.Text = message.Join(progressText(c.progress), withRemedy(c.progress.Problem))
	}
	st.Text = wire.OneLine(st.Text)
	return st
}

func progressText(p staging.Progress) string {
	const megabyte = 1000 * 1000
	left := p.TotalBytes - p.DoneBytes
	switch {
	case p.TotalBytes == 0:
		return "staging images"
	case left <= 0:
		return "downloaded, and being copied to the nodes"
	}
	return fmt.Sprintf("%d %% staged, %d MB to go", 100*p.DoneBytes/p.TotalBytes, (left+megabyte-1)/megabyte)
}

func pausedText(p staging.Progress) string {
	text := "its download is paused while the site is on its backup link"
	if p.DoneBytes < p.TotalBytes {
		text += " (" + progressText(p) + ")"
	}
	return text
}

func withRemedy(err error) string {
	if err == nil {
		return ""
	}
	return message.Join(err.Error(), remedy.Of(err))
}
