package images

import (
	"slices"

	"github.com/atollhq/atoll/internal/contract/staging"
)

// Pause stops or resumes the downloads that can wait. The stager has been told when Pause returns, so a connection
// that opens afterwards carries none of them.
func (s *Sets) Pause(paused bool) {
	s.wanting.Lock()
	defer s.wanting.Unlock()
	if paused != s.paused {
		s.paused = paused
		s.tellStager()
	}
}

// want takes sets in which Paused marks those that can wait.
func (s *Sets) want(sets []staging.Set) {
	s.wanting.Lock()
	defer s.wanting.Unlock()
	s.wanted = &sets
	s.tellStager()
}

func (s *Sets) tellStager() {
	if s.wanted == nil { // the stager would release all images
		return
	}
	sets := slices.Clone(*s.wanted)
	for i := range sets {
		sets[i].Paused = sets[i].Paused && s.paused
	}
	s.cfg.Stager.Want(sets)
}
