package forward

import (
	"sync"
	"time"
)

// lossShownFor is long enough for the hub's alert to fire.
const lossShownFor = time.Hour

// The subjects of findings, in the order in which they are listed: causes first, losses last.
const (
	subjectBroker = iota
	subjectDisk
	subjectShipper
	subjectFull
	subjectRefused
	subjectDamaged
	subjectSession
	subjects

	firstLoss = subjectFull
)

// findings has its own lock, because the status must answer while the disk hangs.
type findings struct {
	mu  sync.Mutex
	all [subjects]finding
}

type finding struct {
	err error
	at  time.Time
}

// set replaces the finding about a subject; nil removes the finding.
func (f *findings) set(subject int, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.all[subject] = finding{err, time.Now()}
}

func (f *findings) list() (problems []error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for subject, one := range f.all {
		if one.err != nil && (subject < firstLoss || time.Since(one.at) < lossShownFor) {
			problems = append(problems, one.err)
		}
	}
	return problems
}
