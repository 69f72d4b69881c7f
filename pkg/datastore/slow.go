package datastore

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/datastore/etcdapi"
	"github.com/atollhq/atoll/pkg/datastore/group"
)

// Times are the 99th percentile of how long the disk takes to sync the log.
const (
	// slowSync is when a person is told: where etcd's own alerts begin.
	slowSync = 500 * time.Millisecond
	// enoughSyncs are counted before that: of fewer, the slowest one in a hundred is an accident.
	enoughSyncs = 1000
	// fineSync is good enough to lead, however quick the others are.
	fineSync = 50 * time.Millisecond
	// muchSlower is how many times as long as another one a leader's disk takes when that one should lead.
	muchSlower = 5
)

// slowDisk returns nil, or that this member's disk is too slow, with a remedy.
func slowDisk(g group.Status, dir string) error {
	if g.Syncs < enoughSyncs || g.SyncP99 < slowSync {
		return nil
	}
	return remedy.Wrap(fmt.Errorf("the disk of %s is slow: one in a hundred writes of the datastore takes %s or more, and whoever changes something waits for it",
		dir, g.SyncP99.Round(10*time.Millisecond)), "see with `iostat -x 5` whether something else keeps the disk busy; if nothing does, it is worn or not made for this: replace it, best by an SSD")
}

// quicker returns the member with the quickest disk if it should lead in the place of one whose disk takes own; 0 if there is none.
func quicker(own time.Duration, others map[uint64]time.Duration) (best uint64) {
	for id, its := range others {
		if its > 0 && (best == 0 || its < others[best]) {
			best = id
		}
	}
	if best == 0 || own <= fineSync || own <= muchSlower*others[best] {
		return 0
	}
	return best
}

// reluctance keeps leadership from moving to and fro: another disk has to be much quicker all the time, for as long as patience, since this member leads.
type reluctance struct {
	patience time.Duration
	since    time.Time
}

// heir is told now and then who should lead in the place of this member, which leads (0: nobody), and returns to whom it gives leadership now.
func (r *reluctance) heir(now time.Time, better uint64) uint64 {
	switch {
	case better == 0:
		r.since = time.Time{}
	case r.since.IsZero():
		r.since = now
	case now.Sub(r.since) >= r.patience:
		r.since = time.Time{}
		return better
	}
	return 0
}

// watchDisks gives leadership away when another member's disk has been much quicker for long. (A disk that takes nothing at all is the group's matter.)
func (m *member) watchDisks(ctx context.Context, started func()) error {
	started()
	r := reluctance{patience: m.cfg.SlowDiskAfter}
	tick := time.NewTicker(m.cfg.SlowDiskAfter / 10)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		better, own, its := m.quickerDisk(ctx)
		heir := r.heir(time.Now(), better)
		if heir == 0 {
			continue
		}
		m.log.Warn("leadership goes to a member with a quicker disk", "peer", fmt.Sprintf("%x", heir), "ownSync", own, "itsSync", its)
		if err := m.group.TransferLeader(ctx, heir); err != nil && ctx.Err() == nil {
			m.log.Warn("leadership stays with a slow disk, trying again later", "err", err)
		}
	}
}

// quickerDisk asks the other voters, if this member leads and its own disk is not fine, and returns who should lead and both times.
func (m *member) quickerDisk(ctx context.Context) (better uint64, own, its time.Duration) {
	own = m.group.Status().SyncP99
	if leading, _ := m.group.Leading(); !leading || m.peers == nil || own <= fineSync {
		return 0, own, 0
	}
	ctx, cancel := context.WithTimeout(ctx, askPeerWithin)
	defer cancel()
	voters, others := m.state.ConfState().Voters, map[uint64]time.Duration{}
	for _, other := range m.state.Members() {
		if other.ID == m.state.Identity().MemberID || !slices.Contains(voters, other.ID) {
			continue
		}
		conn, err := m.peers.Client(other.ID)
		if err == nil {
			others[other.ID], err = etcdapi.SyncTime(ctx, conn)
		}
		if err != nil {
			m.log.Debug("sync time not known", "peer", fmt.Sprintf("%x", other.ID), "err", err)
		}
	}
	better = quicker(own, others)
	if better != 0 && m.roundTripOf(ctx, better) > slowRoundTrip { // watchLinks would hand the leadership back
		return 0, own, 0
	}
	return better, own, others[better]
}
