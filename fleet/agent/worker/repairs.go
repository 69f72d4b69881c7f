package worker

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/internal/retry"
)

// promptRepairs is how often an object is repaired without a pause. People stop before that; a controller does not.
const promptRepairs = 5

// repairs remembers the recent drift repairs of an app's objects, so that the agent backs off from a fight.
type repairs map[cluster.Ref]repair

type repair struct {
	count  int
	last   time.Time
	editor string // the field manager that made the change, if known
}

// note records that an object was repaired.
func (h repairs) note(r cluster.Ref, editor string, now time.Time) {
	h[r] = repair{h[r].count + 1, now, cmp.Or(editor, h[r].editor)}
}

// pause returns how long the next repair of an object has to wait. Pauses double from first up to retryMost times that.
func (h repairs) pause(r cluster.Ref, first time.Duration, now time.Time) time.Duration {
	over := h[r].count - promptRepairs
	if over < 0 {
		return 0
	}
	return max(h[r].last.Add(retry.Exact(first, retryMost*first, over)).Sub(now), 0)
}

// expire forgets the objects that have needed no repair for twice the longest pause.
func (h repairs) expire(first time.Duration, now time.Time) {
	maps.DeleteFunc(h, func(_ cluster.Ref, r repair) bool { return now.Sub(r.last) > 2*retryMost*first })
}

// report names the objects whose repair repeats. The text has no counter, because each new text is sent to the hub.
func (h repairs) report() string {
	var names []string
	for r, history := range h {
		switch {
		case history.count < promptRepairs:
		case history.editor == "":
			names = append(names, r.String())
		default:
			names = append(names, fmt.Sprintf("%s (by %s)", r, history.editor))
		}
	}
	if len(names) == 0 {
		return ""
	}
	slices.Sort(names)
	more := ""
	if len(names) > 1 {
		more = fmt.Sprintf(" and %d more", len(names)-1)
	}
	return fmt.Sprintf("drift repair backs off: %s%s changed again and again; leave the field out of the manifest, or set %s: merge or ignore",
		names[0], more, cluster.AnnotationDrift)
}
