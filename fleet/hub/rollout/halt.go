package rollout

import (
	"slices"

	"github.com/atollhq/atoll/fleet/api"
)

// failedOverall reports whether the release has failed at most sites that tried it. Such a release is never approved,
// however lenient the halt rule is and however few the sites.
func (l *look) failedOverall() bool {
	t := l.st.Totals
	counts := api.SiteCounts{Healthy: t.Healthy - l.st.Unaffected.Healthy, RolledBack: t.RolledBack, Failed: t.Failed}
	return l.p.Halt != Halt{} && counts.MostlyFailed(l.st.PeakHealthy, l.st.Forgiven)
}

// failedAfterAll is failedOverall for a rollout that is done. Without waves it may be done before any site has tried it.
// A failure after an edit of the site, or weeks later, is not the release's.
func (l *look) failedAfterAll() bool {
	recent := func(i int) bool { return !l.sites[i].Edited && l.now.Sub(l.sites[i].Given) < longestOff }
	return l.p.Waveless && slices.ContainsFunc(l.failed, recent) && l.failedOverall()
}

// judge tells whether the halt rule holds, and how far it is from that.
func (l *look) judge() bool {
	st, h := &l.st, l.p.Halt
	st.HaltAt = 0 // it may be asked for each wave of one look
	at := func(failures int) {
		if st.HaltAt == 0 || failures < st.HaltAt {
			st.HaltAt = max(failures, 1)
		}
	}
	if h.Failures > 0 {
		at(st.Forgiven + h.Failures)
	}
	if h.FailedPercent > 0 {
		// The wave by itself: a thousand shops that did well say nothing about those with other printers.
		w := st.Waves[st.Wave]
		over := w.pending() == 0 && l.busy[st.Wave] == 0 && l.unproven[st.Wave].awaited == 0
		most := percentOf(h, w.answered()-w.Forgiven, over)
		at(st.Failures + most - (w.failures() - w.Forgiven))
		at(st.Forgiven + percentOf(h, st.Totals.answered()-st.Forgiven, over))
	}
	return st.HaltAt > 0 && st.Failures >= st.HaltAt
}

// lateFailed tells whether too many fail of those that came after all others: a night's worth of shops may be of one kind.
func (l *look) lateFailed() bool {
	h, c := l.p.Halt, l.late
	if h.Failures > 0 && c.failures() >= h.Failures {
		return true
	}
	return h.FailedPercent > 0 && c.failures() >= max(percentOf(h, c.answered(), false), lateLeast)
}

// lateLeast is how many that came later must have failed for a share of them to mean anything: of two, both may just be ill.
const lateLeast = 3

// percentOf is how many failures are too many among so many answers. While fewer than MinSites have answered, the others are taken to do well: when
// they cannot save it any more, it is not waited for them. Once nobody else is to answer, those who did decide.
func percentOf(h Halt, answered int, over bool) int {
	if !over {
		answered = max(answered, h.MinSites)
	}
	return max((h.FailedPercent*answered+99)/100, 1)
}
