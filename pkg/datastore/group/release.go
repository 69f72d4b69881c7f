package group

import (
	"context"
	"errors"
	"time"

	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
)

// releaseAgain is how long a release that failed is not tried again. The disk is full then, most likely: what was logged since does not get less, and
// each attempt is a flush of the whole state.
const releaseAgain = 10 * time.Second

// release begins, now and then, to let go of the log that the state machine has on the disk.
func (g *Group) release() {
	due := g.logged >= g.cfg.ReleaseBytes || time.Since(g.markedAt) >= g.cfg.ReleaseEvery
	if g.releasing || !due || g.appliedIndex <= g.marked || !g.unreleased.IsZero() && time.Since(g.unreleased) < releaseAgain {
		return
	}
	g.releasing = true
	logged := g.logged
	ctx := g.workCtx
	g.maintenance.Go(func() {
		index, err := g.releaseNow(ctx)
		g.in.call(func() {
			g.releasing = false
			if err != nil {
				if g.unreleased.IsZero() && ctx.Err() == nil && g.failure() == nil {
					g.log.Warn("datastore log not released, it is tried again until it works", "err", err)
				}
				g.unreleased = time.Now()
				return
			}
			if !g.unreleased.IsZero() {
				g.log.Info("datastore log released again", "index", index)
			}
			g.unreleased, g.markedAt = time.Time{}, time.Now()
			g.marked = index
			g.logged -= logged
		})
	})
}

// releaseNow syncs the state, marks the log there, and removes what is older. A failure harms nothing: the log is longer than it needs to be.
func (g *Group) releaseNow(ctx context.Context) (uint64, error) {
	g.cfg.FailPoint("group:release:before-sync")
	index, term, cs, err := g.sm.Sync(ctx)
	if err != nil {
		return 0, err
	}
	if index == 0 {
		return 0, errors.New("the state is empty")
	}
	done := make(chan error, 1)
	g.writes.put(&saveJob{mark: &walpb.Snapshot{Index: new(index), Term: new(term), ConfState: &cs}, done: done})
	select {
	case err := <-done:
		return index, err
	case <-g.failing:
		return 0, g.failure()
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}
