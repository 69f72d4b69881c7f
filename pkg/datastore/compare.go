package datastore

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
)

// ErrUnequal ends a member whose content is not what the other members agree on. The next start fetches it anew.
var ErrUnequal = errors.New("this member's data differs from the others'")

// unequalFile is there while a member has to fetch its data anew.
func unequalFile(dir string) string { return filepath.Join(dir, "unequal") }

// compare is the leader's comparison of all members.
func (m *member) compare(ctx context.Context, started func()) error {
	started()
	next := time.NewTicker(m.cfg.CompareEvery)
	defer next.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-next.C:
		}
		if leading, _ := m.group.Leading(); !leading || m.peers == nil {
			continue
		}
		if err := m.compareAll(ctx); err != nil && ctx.Err() == nil {
			m.log.Warn("compare the members", "err", err)
		}
	}
}

// watchData is every member's obedience to what a comparison found.
func (m *member) watchData(ctx context.Context, started func()) error {
	started()
	look := time.NewTicker(spaceEvery)
	defer look.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-look.C:
			if err := m.obey(ctx); err != nil {
				return err
			}
		}
	}
}

// obey ends this member when it was found to differ, or has found damage itself, so that its data is fetched anew.
func (m *member) obey(ctx context.Context) error {
	if m.repaired {
		m.repaired = !m.recovered(ctx)
		return nil
	}
	if !m.hasAlarm(etcdserverpb.AlarmType_CORRUPT) {
		return m.rotten(ctx)
	}
	if err := atomicfile.Write(unequalFile(m.cfg.Dir), nil, 0o600); err != nil {
		return fmt.Errorf("%w: %w", ErrUnequal, err)
	}
	return remedy.Wrap(ErrUnequal, "start again: the data is fetched anew from another member; look at this machine's disk")
}

// recovered takes back the alarm that was the reason for a repair, once this member knows of it again. Any later alarm is about the new data.
func (m *member) recovered(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, spaceEvery)
	defer cancel()
	if m.group.ReadIndex(ctx) != nil {
		return false
	}
	if !m.hasAlarm(etcdserverpb.AlarmType_CORRUPT) {
		return true
	}
	err := m.setAlarm(ctx, etcdserverpb.AlarmRequest_DEACTIVATE, etcdserverpb.AlarmType_CORRUPT, m.state.Identity().MemberID)
	if err != nil && ctx.Err() == nil {
		m.log.Warn("take back the alarm after the repair", "err", err)
	}
	return err == nil
}

// rotten returns what is damaged in this member's file if others can give it anew now. Until then, and in a group of one, only those who ask for it
// get an error.
func (m *member) rotten(ctx context.Context) error {
	damage := m.state.Status().Damage
	if damage == nil || !m.othersHaveIt() {
		return nil
	}
	if tried, err := os.Stat(rottenFile(m.cfg.Dir)); err == nil && time.Since(tried.ModTime()).Abs() < mendAgain {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if m.group.ReadIndex(ctx) != nil {
		return nil
	}
	return damage
}

// othersHaveIt tells whether some other member has all of the data: one that votes.
func (m *member) othersHaveIt() bool {
	return slices.ContainsFunc(m.state.ConfState().Voters, func(id uint64) bool { return id != m.state.Identity().MemberID })
}

// content is what one member holds at a revision.
type content struct {
	member    uint64
	hash      uint32
	compacted int64 // hashes are comparable between equal ones only
}

// hashWithin is how long the members have to read all of their data: 2 GiB at 7 MiB a second.
const hashWithin = 5 * time.Minute

// compareAll asks every member for the hash of its content at one revision, and raises the alarm of those that differ from most.
func (m *member) compareAll(ctx context.Context) error {
	asked, stop := context.WithTimeout(ctx, hashWithin)
	defer stop()
	self := m.state.Identity().MemberID
	own, compacted := m.state.Revision()
	revisions, others := []int64{own}, map[uint64]etcdserverpb.MaintenanceClient{}
	for _, other := range m.state.Members() {
		if other.ID == self {
			continue
		}
		conn, err := m.peers.Client(other.ID)
		if err != nil {
			continue
		}
		client := etcdserverpb.NewMaintenanceClient(conn)
		revision, err := revisionOf(asked, client)
		if err != nil { // away, or not there yet
			m.log.Debug("member not compared", "peer", fmt.Sprintf("%x", other.ID), "err", err)
			continue
		}
		revisions, others[other.ID] = append(revisions, revision), client
	}
	// The newest that most have. What differs here may have put this member ahead of all others for good.
	slices.Sort(revisions)
	revision := max(revisions[(len(revisions)-1)/2], compacted)
	theirs := make(chan []content)
	go func() { theirs <- hashes(asked, others, revision, m.log) }()
	hash, compacted, _, err := m.state.HashKV(asked, revision)
	if err != nil {
		stop()
	}
	contents := append(<-theirs, content{self, hash, compacted})
	if err != nil {
		return fmt.Errorf("hash the own data: %w", err)
	}
	different, certain := outliers(contents, compacted)
	if len(different) == 0 {
		m.log.Debug("members compared", "revision", revision, "members", len(contents))
		return nil
	}
	if !certain {
		return fmt.Errorf("members differ at revision %d and no two of three agree: %+v", revision, contents)
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute) // another member may have taken all of the time
	defer cancel()
	for _, id := range different {
		if slices.ContainsFunc(m.state.Alarms(), func(a *etcdserverpb.AlarmMember) bool {
			return a.MemberID == id && a.Alarm == etcdserverpb.AlarmType_CORRUPT
		}) {
			continue // it knows
		}
		m.log.Error("a member's data differs from the others', it will fetch it anew", "peer", fmt.Sprintf("%x", id), "revision", revision)
		if err := m.setAlarm(ctx, etcdserverpb.AlarmRequest_ACTIVATE, etcdserverpb.AlarmType_CORRUPT, id); err != nil {
			return err
		}
	}
	return nil
}

func revisionOf(ctx context.Context, client etcdserverpb.MaintenanceClient) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, askPeerWithin)
	defer cancel()
	status, err := client.Status(ctx, &etcdserverpb.StatusRequest{})
	if err != nil {
		return 0, err
	}
	return status.Header.Revision, nil
}

// hashes asks members for the hash of their content at a revision, all at the same time: each reads all of its data, and disks are slow.
func hashes(ctx context.Context, members map[uint64]etcdserverpb.MaintenanceClient, revision int64, log *slog.Logger) (contents []content) {
	var mu sync.Mutex
	var wg sync.WaitGroup
	for id, client := range members {
		wg.Go(func() {
			answer, err := client.HashKV(ctx, &etcdserverpb.HashKVRequest{Revision: revision})
			if err != nil {
				level := slog.LevelDebug // it is behind
				if errors.Is(ctx.Err(), context.DeadlineExceeded) {
					level = slog.LevelWarn // and will be the next time: nobody would notice that its data is wrong
				}
				log.Log(ctx, level, "member not compared", "peer", fmt.Sprintf("%x", id), "err", err)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			contents = append(contents, content{id, answer.Hash, answer.CompactRevision})
		})
	}
	wg.Wait()
	return contents
}

// outliers finds the members that differ from most of those that can be compared. certain is false if there is no majority.
func outliers(contents []content, compacted int64) (different []uint64, certain bool) {
	count, of := map[uint32]int{}, 0
	for _, c := range contents {
		if c.compacted == compacted {
			count[c.hash]++
			of++
		}
	}
	right, most := uint32(0), 0
	for hash, n := range count {
		if n > most {
			right, most = hash, n
		}
	}
	certain = 2*most > of
	for _, c := range contents {
		if c.compacted == compacted && (!certain || c.hash != right) && len(count) > 1 {
			different = append(different, c.member)
		}
	}
	return different, certain
}
