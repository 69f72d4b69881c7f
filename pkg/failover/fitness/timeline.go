package fitness

import "time"

// condition is what a server's proofs showed at some time.
type condition int

const (
	fine condition = iota

	// The conditions of answers.
	strained
	late
	absent
	excused

	// The conditions of work.
	hindered
	troubled
)

// absenceCap is how much of one unbroken absence counts as late. It is below recentLimit, so that it takes two.
// Other releases read the tallies, and rely on this value.
const absenceCap = 5 * time.Second

type change struct {
	at time.Time
	to condition
}

// timeline lists the changes of a condition in order. Before the first, the condition was fine.
type timeline []change

func (t timeline) current() condition {
	if len(t) == 0 {
		return fine
	}
	return t[len(t)-1].to
}

// set records a condition from at on, or from the last change if that is later. It forgets what is older than longWindow.
func (t *timeline) set(at time.Time, to condition) {
	for len(*t) > 1 && at.Sub((*t)[1].at) > longWindow {
		*t = (*t)[1:]
	}
	if len(*t) > 0 && at.Before((*t)[len(*t)-1].at) {
		at = (*t)[len(*t)-1].at
	}
	if t.current() != to {
		*t = append(*t, change{at, to})
	}
}

// before returns the changes before a time, in the same memory.
func (t timeline) before(at time.Time) timeline {
	for len(t) > 0 && !t[len(t)-1].at.Before(at) {
		t = t[:len(t)-1]
	}
	return t
}

// forgive keeps the past from counting against a server. It still excuses the others, which may have suffered with it.
func (t timeline) forgive() {
	for i, c := range t {
		switch c.to {
		case late, absent:
			t[i].to = excused
		case troubled:
			t[i].to = hindered
		}
	}
}

// addTo adds the time between from and now to a tally.
func (t timeline) addTo(tally *Tally, from, now time.Time) {
	for i, c := range t {
		begin, end := c.at, now
		if i+1 < len(t) {
			end = t[i+1].at
		}
		if begin.Before(from) {
			begin = from
		}
		length := max(0, end.Sub(begin))
		switch c.to {
		case strained:
			tally.Strained += length
		case late:
			tally.Late += length
		case absent:
			tally.Late += min(length, absenceCap)
			tally.Absent += max(0, length-absenceCap)
		case excused:
			tally.Excused += length
		case troubled:
			tally.Troubled += length
			tally.Hindered += length
		case hindered:
			tally.Hindered += length
		}
	}
}
