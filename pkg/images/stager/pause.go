package stager

import "slices"

// paused reports whether every wanted set that names an image is paused. The plan may be older than the sets, so
// sets that are no longer wanted do not count. The caller holds mu.
func (s *Stager) paused(o *origin) (paused bool) {
	if s.sets == nil {
		return false
	}
	for _, set := range *s.sets {
		if !slices.Contains(o.sets, idOf(set)) {
			continue
		}
		if !set.Paused {
			return false
		}
		paused = true
	}
	return paused
}

// stopPaused ends the attempts of paused images at once, since the next round may be seconds away. The caller holds mu.
func (s *Stager) stopPaused() {
	for _, f := range s.view.fetches {
		if f.cancel != nil && s.paused(f.origin) {
			f.cancel()
		}
	}
}
