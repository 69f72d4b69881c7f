package loop

import "sync/atomic"

// Gate lets a periodic check skip the rounds in which nothing has changed. Until the first Signal nobody is known to
// watch for changes, so every round is due.
type Gate struct{ watched, changed atomic.Bool }

// Signal makes the next round due.
func (g *Gate) Signal() {
	g.changed.Store(true)
	g.watched.Store(true)
}

// Due reports whether this round has to check, and forgets the signals so far.
func (g *Gate) Due() bool { return !g.watched.Load() || g.changed.Swap(false) }
