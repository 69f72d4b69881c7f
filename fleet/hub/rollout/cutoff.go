package rollout

import "slices"

// cutOffLeast is how many sites must have gone for that to mean anything while others can try the release, or do well with it. One or two may just have closed.
const cutOffLeast = 3

// cutOff tells whether all sites of the wave that got the release went away since. It may be what cuts them off, and then nobody would ever say so: others get
// it when one is back, or when a person lets the wave pass. A canary of one that is gone has shown nothing either.
func (l *look) cutOff() bool {
	// Canaries that have gone are replaced once. If their successors go too, that is no coincidence.
	wave, least := l.st.Wave, max(cutOffLeast, 2*l.p.Canaries)
	if l.st.Waves[wave].pending() == 0 && !slices.ContainsFunc(l.given, func(h heard) bool { return h.here > 0 }) {
		least = 1
	}
	by := l.judges()
	return by.gone >= least && by.here == 0 && l.p.Promote <= wave
}

// judges counts the sites that show how the release does in the current wave. Who had it before says nothing about what others got, but is judged again
// when nobody else is.
func (l *look) judges() heard {
	if by := l.given[l.st.Wave]; by != (heard{}) {
		return by
	}
	return l.had[l.st.Wave]
}
