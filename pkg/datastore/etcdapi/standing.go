package etcdapi

import "time"

// progressStands covers the 100 ms that kube-apiserver leaves between two requests for progress. A consistent list
// within that time would otherwise wait for the next request.
const progressStands = 150 * time.Millisecond

// standingProgress is a request for progress that the stream keeps answering for a moment.
type standingProgress struct {
	until    time.Time
	answered int64 // the revision of the last progress message
}

// renewProgress asks for progress on the client's behalf if the revision has moved, or else has the hub wake the stream
// when it does. It leaves out streams with a watch that has not agreed to messages without events.
func (t *stream) renewProgress() {
	if t.wanted != 0 || len(t.watches) == 0 || time.Now().After(t.standing.until) {
		return
	}
	for _, w := range t.watches {
		if !w.progress {
			return
		}
	}
	revision := t.hub.wakeAfter(t, t.standing.answered)
	if revision > t.standing.answered {
		t.wanted = revision
	}
}

// wakeAfter returns the hub's revision. Unless that is above the given one, s is woken when the revision moves.
func (h *Hub) wakeAfter(s *stream, revision int64) int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.revision <= revision {
		h.waiting[s] = struct{}{}
	}
	return h.revision
}
