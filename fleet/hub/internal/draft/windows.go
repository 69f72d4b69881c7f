package draft

import (
	"fmt"
	"io"
	"time"

	"github.com/atollhq/atoll/fleet/hub/internal/history"
	"github.com/atollhq/atoll/fleet/hub/internal/schedule"
	"github.com/atollhq/atoll/fleet/rollout"
	"github.com/atollhq/atoll/fleet/sites"
	"github.com/atollhq/atoll/internal/prose"
)

// timing counts, for the plan, when the sites that a release changes can activate it.
type timing struct {
	openings schedule.Openings

	open, waiting, postponed, held int
	lastOpens                      time.Time // of the waiting sites' next windows
	older, noZone                  int       // among the sites with a schedule
}

// postponed records when a site can activate the release, and reports whether that is too late to make it a canary.
func (b *builder) postponed(s *sites.Seat) bool {
	t, zone := &b.timing, s.TimeZone
	if declared := b.Fleet.Site(s.Site); declared != nil {
		zone = declared.TimeZone
	}
	site := b.Windows.For(s.Labels, zone)
	if site != nil && zone == "" {
		t.noZone++
	}
	if site != nil && !history.Stages(s) {
		t.older++
	}
	switch {
	case s.Hold != nil:
		t.held++
		return true
	case t.openings.OpensWithin(site, 0), len(s.States) == 0:
		t.open++
	case t.openings.OpensWithin(site, rollout.LongestWait):
		t.waiting++
		if next := t.openings.Next(site); next.After(t.lastOpens) {
			t.lastOpens = next
		}
	default:
		t.postponed++
		return true
	}
	return false
}

func (t *timing) print(out io.Writer) {
	if t.waiting+t.postponed+t.held+t.noZone > 0 {
		fmt.Fprintf(out, "\n%s can activate now\n", prose.Count(t.open, "site"))
	}
	line := func(n int, format string, args ...any) {
		if n > 0 {
			fmt.Fprintf(out, "%s: %s\n", prose.Count(n, "site"), fmt.Sprintf(format, args...))
		}
	}
	line(t.waiting, "waiting for a window; the last one opens %s", t.lastOpens.UTC().Format("Mon 2 Jan 15:04 UTC"))
	line(t.postponed, "no window within a week; waves pass on the results of other sites")
	line(t.held, "on hold at the site; waves pass on the results of other sites")
	if t.waiting+t.postponed > 0 {
		line(t.older, "too old to stage, and assigned only inside a window; upgrade atoll there")
	}
	line(t.noZone, "no time zone, so windows apply in UTC; set timeZone")
}
