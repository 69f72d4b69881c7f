package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
)

// chartedRollouts bounds the requests of each refresh, and the chart's height: lines that have scrolled off the
// terminal cannot be redrawn.
const chartedRollouts = 2

// waveChart draws the waves of the newest release's rollouts.
type waveChart struct {
	rollouts []*api.Rollout
	unread   bool
}

// refresh reads the rollouts that are under way. One that finishes stays in the chart while there is room.
func (c *waveChart) refresh(ctx context.Context, h watchedHub, st hubapi.Status) {
	var moving, finished []string
	for _, r := range st.Rollouts {
		switch {
		case r.State != api.RolloutDone || r.Left > 0:
			moving = append(moving, r.Name)
		case slices.ContainsFunc(c.rollouts, func(drawn *api.Rollout) bool { return drawn.Name == r.Name }):
			finished = append(finished, r.Name)
		}
	}
	names := slices.Concat(moving, finished)
	*c = waveChart{}
	for _, name := range names[:min(len(names), chartedRollouts)] {
		r, err := h.Rollout(ctx, name)
		if err != nil {
			c.unread = true
		} else if r.Status.Totals.Sites > 0 {
			c.rollouts = append(c.rollouts, r)
		}
	}
}

// draw keeps its lines within 80 columns, because a line that wraps would not be drawn over.
func (c *waveChart) draw(now time.Time) string {
	var text strings.Builder
	for _, r := range c.rollouts {
		fmt.Fprintf(&text, "\nwaves of %.70s\n", r.Name)
		for i, w := range r.Status.Waves {
			name, count := cmp.Or(w.Name, strconv.Itoa(i+1)), fmt.Sprintf("%d/%d", w.Healthy, w.Sites)
			line := fmt.Sprintf("  %-12.12s %s %9s  %s", name, waveBar(w.SiteCounts), count, waveState(w, now))
			text.WriteString(strings.TrimRight(line, " ") + "\n")
		}
	}
	if c.unread {
		text.WriteString("\nwaves are missing; `atoll fleet rollout show` says why\n")
	}
	if text.Len() > 0 {
		text.WriteString("\n")
	}
	return text.String()
}

// waveBar shows healthy sites as #, failed ones as x, and changing ones as >. A single failure is always visible.
func waveBar(n api.SiteCounts) string {
	sites := max(n.Sites, 1)
	failed := min(barWidth, ((n.Failed+n.RolledBack)*barWidth+sites-1)/sites)
	healthy := min(barWidth-failed, n.Healthy*barWidth/sites)
	changing := min(barWidth-failed-healthy, (n.Changing+n.Staging)*barWidth/sites)
	drawn := strings.Repeat("#", healthy) + strings.Repeat("x", failed) + strings.Repeat(">", changing)
	return "[" + drawn + strings.Repeat(".", barWidth-len(drawn)) + "]"
}

func waveState(w api.WaveStatus, now time.Time) string {
	switch {
	case w.Failed > 0:
		return fmt.Sprintf("%d failed", w.Failed+w.RolledBack)
	case w.RolledBack > 0:
		return fmt.Sprintf("%d rolled back", w.RolledBack)
	case w.EndedAt != nil:
		return "passed"
	case w.BakeUntil != nil && w.BakeUntil.After(now):
		return "bakes for " + w.BakeUntil.Sub(now).Round(time.Second).String()
	case w.Changing > 0:
		return fmt.Sprintf("%d changing", w.Changing)
	}
	return ""
}
