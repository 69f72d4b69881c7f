package engine

import (
	"errors"
	"slices"

	"github.com/atollhq/atoll/pkg/volume/peer"
	"github.com/atollhq/atoll/pkg/volume/store"
)

// State returns the present state of the volume and its copies.
func (e *Engine) State() State {
	e.mu.Lock()
	defer e.mu.Unlock()
	s := State{
		Epoch: e.epoch, Size: e.Size(), Alone: len(e.record.Current) == 1 && len(e.record.Nodes) > 1,
		LastScrub: e.record.LastScrub(), RepairedBlocks: e.repaired, LostBlocks: e.lost,
	}
	var absent []string
	for _, node := range e.record.Nodes {
		c := e.copyState(node)
		if s.Copies = append(s.Copies, c); c.Health == Unreachable || c.Health == Full || c.Health == Slow {
			absent = append(absent, node)
		}
	}
	s.Phase = Blocked
	if !e.served {
		s.Phase = Opening
	}
	switch {
	case errors.Is(e.err, ErrFenced):
		s.Phase, s.Reason = Stopped, Fenced
	case errors.Is(e.err, ErrWritesLost):
		s.Phase, s.Reason = Stopped, WritesLost
	case e.err != nil:
		s.Phase = Stopped
	case e.writable() && e.full > 0:
		s.Reason = DiskFull
	case e.writable():
		s.Phase = Serving
	case len(e.synced) == 0:
		s.Reason, s.Missing = e.obstacle.reason, e.obstacle.missing
	case chooseCurrent(e.record, e.synced) == nil:
		s.Reason, s.Missing = TooFewCopies, absent
	case e.served || e.stale:
		s.Reason = NoDatastore
	}
	return s
}

// copyState is called with mu held.
func (e *Engine) copyState(node string) CopyState {
	c := CopyState{Node: node, Health: Unreachable}
	if known := e.copies[node]; known != nil {
		c = *known
	}
	i := slices.IndexFunc(e.synced, func(l *link) bool { return l.node == node && !l.ended() })
	if i < 0 || !e.opened {
		return c
	}
	// A copy is called current only once the record has caught up, so that it is safe to take another node down.
	l := e.synced[i]
	recorded := slices.Contains(e.waited, l) && e.record.IsCurrent(node)
	mirror := e.record.AllowAlone && len(e.synced) == 2 && len(chooseCurrent(e.record, e.synced)) == 1
	if recorded || mirror {
		c.Health, c.DoneBytes = Current, 0
	}
	return c
}

func (e *Engine) copyFailed(node string, err error) {
	c := &CopyState{Node: node, Health: Unreachable, Error: err.Error()}
	if errors.Is(err, store.ErrFull) {
		c.Health = Full
	} else if errors.Is(err, peer.ErrSlow) {
		c.Health = Slow
	}
	e.update(func() {
		if old := e.copies[node]; e.err == nil && (old == nil || old.Health != c.Health) {
			e.log.Warn("copy is out of service", "node", node, "err", err)
		}
		e.copies[node] = c
	})
}
