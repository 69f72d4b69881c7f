package datastore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/versioned"
	"github.com/atollhq/atoll/pkg/datastore/peer"
	"github.com/atollhq/atoll/pkg/datastore/state"
)

// askPeerWithin bounds a question to a member that may be off.
const askPeerWithin = 2 * time.Second

// ErrUsedID is returned when a member without data would take an id under which it has run before.
var ErrUsedID = errors.New("this member has run before, and its data is gone")

// ErrNotMember is returned to a joiner by a group that does not know it, or not yet.
var ErrNotMember = errors.New("the group has no member")

// card is member.json: what a member remembers of itself and of the others, to be found again when its state is lost.
type card struct {
	ClusterID uint64       `json:"clusterID,string"`
	MemberID  uint64       `json:"memberID,string"`
	Members   []cardMember `json:"members"`
}

type cardMember struct {
	ID       uint64   `json:"id,string"`
	Name     string   `json:"name,omitempty"`
	PeerURLs []string `json:"peerURLs,omitempty"`
}

const cardFormat versioned.Format = 1

func cardFile(dir string) string { return filepath.Join(dir, "member.json") }

func readCard(dir string) (card, error) {
	var c card
	data, err := os.ReadFile(cardFile(dir))
	if err != nil {
		return c, err
	}
	if err := cardFormat.Check(cardFile(dir), data); err != nil {
		return c, err
	}
	return c, json.Unmarshal(data, &c)
}

// GroupOf returns the id of the group to which the member in dir belongs, also while nobody runs it.
func GroupOf(dir string) (uint64, error) {
	c, err := readCard(dir)
	return c.ClusterID, err
}

func writeCard(dir string, id state.Identity, members []*etcdserverpb.Member) error {
	if err := cardFormat.CheckFile(cardFile(dir)); err != nil {
		return err
	}
	c := card{ClusterID: id.ClusterID, MemberID: id.MemberID}
	for _, m := range members {
		c.Members = append(c.Members, cardMember{ID: m.ID, Name: m.Name, PeerURLs: m.PeerURLs})
	}
	data, err := cardFormat.MarshalIndent(c)
	if err != nil {
		return err
	}
	_, err = atomicfile.WriteIfChanged(cardFile(dir), append(data, '\n'), 0o600)
	return err
}

// others are the members of the card but this one.
func (c card) others() []*etcdserverpb.Member {
	var others []*etcdserverpb.Member
	for _, m := range c.Members {
		if m.ID != c.MemberID && len(m.PeerURLs) > 0 {
			others = append(others, &etcdserverpb.Member{ID: m.ID, Name: m.Name, PeerURLs: m.PeerURLs})
		}
	}
	return others
}

// prepare makes sure that there is a state to open: the one that is there, an empty one of a new group, or one that waits for its leader.
func (s *Store) prepare(ctx context.Context) error {
	dir := s.cfg.Dir
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return remedy.Wrap(fmt.Errorf("make datastore directory: %w", err), "make %s writable, or choose another data directory", dir)
	}
	if err := cardFormat.CheckFile(cardFile(dir)); err != nil {
		return err
	}
	if err := UseReserve(dir, s.log); err != nil {
		return err
	}
	clearIncoming(dir)
	if unfinished(dir) {
		if !state.Exists(dir) {
			return remedy.Wrap(fmt.Errorf("a restore into %s was interrupted", dir), "run `atoll datastore snapshot restore` again; to begin with nothing, delete that directory")
		}
		if err := os.RemoveAll(restoringDir(dir)); err != nil { // it was through but for this
			return fmt.Errorf("finish a restore: %w", err)
		}
	}
	if _, err := os.Stat(unequalFile(dir)); err == nil {
		if err := s.repair(ctx, ErrUnequal, 0); err != nil {
			return err
		}
		return os.Remove(unequalFile(dir))
	}
	if what, err := os.ReadFile(rottenFile(dir)); err == nil {
		return s.mend(ctx, fmt.Errorf("found in an earlier run: %w: %s", ErrDamaged, what))
	}
	if state.Exists(dir) {
		return nil
	}
	if _, err := readCard(dir); err == nil {
		// It was there once. Its log may still be.
		return s.repair(ctx, fmt.Errorf("%w: %s is missing", ErrDamaged, filepath.Join(dir, "state.db")), 0)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return remedy.Wrap(fmt.Errorf("read %s: %w", cardFile(dir), err), "move %s away if this member is to begin with nothing", dir)
	}
	b := s.cfg.Bootstrap
	if b.ClusterID == 0 && !b.Join {
		b = alone(s.cfg.Name, s.cfg.PeerURL)
	}
	if b.Join {
		return s.prepareJoin(ctx, b)
	}
	return s.prepareNew(ctx, b)
}

// clearIncoming removes what a crash left of snapshots on their way in. (The group keeps those that it has taken in under other names.)
func clearIncoming(dir string) {
	left, _ := filepath.Glob(filepath.Join(dir, "arriving", peer.IncomingPrefix+"*"))
	for _, path := range left {
		_ = os.Remove(path)
	}
}

// prepareNew writes the first state of a new group.
func (s *Store) prepareNew(ctx context.Context, b Bootstrap) error {
	var voters []uint64
	self := uint64(0)
	for _, m := range b.Members {
		voters = append(voters, m.ID)
		if m.Name == s.cfg.Name {
			self = m.ID
		}
	}
	if self == 0 {
		return remedy.Wrap(fmt.Errorf("the initial cluster does not name this member, %s", s.cfg.Name), "write this member into the initial cluster with the name and the peer address that it has")
	}
	if len(b.Members) > 1 && s.cfg.Peers != nil && !s.cfg.Fresh {
		if err := atomicfile.Write(unprovenFile(s.cfg.Dir), nil, 0o600); err != nil {
			return err
		}
	}
	id := state.Identity{ClusterID: b.ClusterID, MemberID: self}
	if err := state.Init(ctx, s.cfg.Dir, id, b.Members, raftpb.ConfState{Voters: voters}); err != nil {
		return fmt.Errorf("make the first state in %s: %w", s.cfg.Dir, err)
	}
	s.log.Info("datastore begins", "cluster", fmt.Sprintf("%x", b.ClusterID), "id", fmt.Sprintf("%x", self), "members", len(voters))
	return writeCard(s.cfg.Dir, id, b.Members)
}

// unprovenFile is there from before the first state of a member is made until it knows that it has never run before.
func unprovenFile(dir string) string { return filepath.Join(dir, "unproven") }

// prove keeps a first member silent until all the others have said that they do not know it as one that has run. One whose disk was lost looks
// as new, and has perhaps confirmed what only one other member has: if it voted without having asked that one, all of it could be lost. The others
// may be as new. Errors: ErrUsedID.
func (m *member) prove(ctx context.Context, started func()) error {
	started()
	if !m.speaks() {
		if err := m.askOthers(ctx); err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return err
		}
		if err := errors.Join(os.Remove(unprovenFile(m.cfg.Dir)), atomicfile.SyncDir(m.cfg.Dir)); err != nil {
			return fmt.Errorf("note that this member is new: %w", err)
		}
		close(m.proven)
	}
	<-ctx.Done()
	return nil
}

// askOthers returns nil once each of the others has said that it does not know this member as one that has run. What one has said stays true: this
// member is silent meanwhile.
func (m *member) askOthers(ctx context.Context) error {
	left := withoutMember(m.state.Members(), m.state.Identity().MemberID)
	for round := 1; ; round++ {
		for _, other := range slices.Clone(left) {
			switch err := m.askWhetherUsed(ctx, other); {
			case err == nil:
				left = withoutMember(left, other.ID)
			case errors.Is(err, ErrUsedID):
				return err
			case round == 10: // some seconds
				m.log.Warn("a new group begins when each of its first members has answered: start this one, or leave it out of the initial cluster", "peer", other.Name, "err", err)
			}
		}
		if len(left) == 0 {
			return nil
		}
		select {
		case <-time.After(min(time.Duration(round)*50*time.Millisecond, time.Second)):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// speaks tells whether this member takes part in its group.
func (m *member) speaks() bool {
	select {
	case <-m.proven:
		return true
	default:
		return false
	}
}

// askWhetherUsed returns nil if another member does not know this one as one that has run, and ErrUsedID if it does: one that has told its
// addresses, or was removed since.
func (m *member) askWhetherUsed(ctx context.Context, other *etcdserverpb.Member) error {
	list, err := m.membersBy(ctx, other)
	if err != nil {
		return err
	}
	self := m.state.Identity().MemberID
	i := slices.IndexFunc(list, func(x *etcdserverpb.Member) bool { return x.ID == self })
	if i >= 0 && len(list[i].ClientURLs) == 0 {
		return nil
	}
	return remedy.Wrap(fmt.Errorf("%w: the group knows %s (%x)", ErrUsedID, m.cfg.Name, self),
		"on another member: atoll datastore member remove %x, then member add; empty %s, and start this one with --initial-cluster-state existing", self, m.cfg.Dir)
}

// membersBy asks another member who belongs to the group, by what it has itself.
func (m *member) membersBy(ctx context.Context, other *etcdserverpb.Member) ([]*etcdserverpb.Member, error) {
	ctx, cancel := context.WithTimeout(ctx, askPeerWithin)
	defer cancel()
	conn, err := m.peers.Client(other.ID)
	if err != nil {
		return nil, err
	}
	list, err := etcdserverpb.NewClusterClient(conn).MemberList(ctx, &etcdserverpb.MemberListRequest{})
	if err != nil {
		return nil, err
	}
	if group := m.state.Identity().ClusterID; list.Header.ClusterId != group {
		return nil, fmt.Errorf("it belongs to group %x, this member to %x", list.Header.ClusterId, group)
	}
	return list.Members, nil
}

// prepareJoin asks the members of a running group under which id this one was added, and writes an empty state.
func (s *Store) prepareJoin(ctx context.Context, b Bootstrap) error {
	defer s.setRepairing(nil)
	for {
		for _, list := range s.askAll(ctx, b.Members) {
			i := slices.IndexFunc(list.Members, func(m *etcdserverpb.Member) bool { return slices.Contains(m.PeerURLs, s.cfg.PeerURL) })
			if i < 0 {
				return remedy.Wrap(fmt.Errorf("%w at %s", ErrNotMember, s.cfg.PeerURL), "on a member of the group: atoll datastore member add %s %s", s.cfg.Name, hostOf(s.cfg.PeerURL))
			}
			if len(list.Members[i].ClientURLs) > 0 {
				return remedy.Wrap(fmt.Errorf("%w: the group knows %s as %x", ErrUsedID, s.cfg.PeerURL, list.Members[i].ID),
					"on another member: atoll datastore member remove %x, then member add", list.Members[i].ID)
			}
			id := state.Identity{ClusterID: list.Header.ClusterId, MemberID: list.Members[i].ID}
			if err := state.Init(ctx, s.cfg.Dir, id, list.Members, raftpb.ConfState{}); err != nil {
				return fmt.Errorf("make an empty state in %s: %w", s.cfg.Dir, err)
			}
			s.log.Info("datastore joins", "cluster", fmt.Sprintf("%x", id.ClusterID), "id", fmt.Sprintf("%x", id.MemberID))
			return writeCard(s.cfg.Dir, id, list.Members)
		}
		s.log.Warn("no member of the group answers yet, asking again")
		s.setRepairing(errors.New("the datastore of this server has no data yet, and no other server answers that has a leader"))
		select {
		case <-time.After(askPeerWithin):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func withoutMember(members []*etcdserverpb.Member, id uint64) []*etcdserverpb.Member {
	return slices.DeleteFunc(slices.Clone(members), func(m *etcdserverpb.Member) bool { return m.ID == id })
}

// askAll asks members of a running group who belongs to it, and returns the answers that came in time. One that is behind does not answer by itself:
// it may not know yet who was added, or removed.
func (s *Store) askAll(ctx context.Context, members []*etcdserverpb.Member) []*etcdserverpb.MemberListResponse {
	if s.cfg.Peers == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, askPeerWithin)
	defer cancel()
	var mu sync.Mutex
	var answers []*etcdserverpb.MemberListResponse
	var wg sync.WaitGroup
	for _, m := range members {
		if slices.Contains(m.PeerURLs, s.cfg.PeerURL) {
			continue
		}
		wg.Go(func() {
			var list *etcdserverpb.MemberListResponse
			err := s.withPeer(m, func(conn *grpc.ClientConn) (err error) {
				list, err = etcdserverpb.NewClusterClient(conn).MemberList(ctx, &etcdserverpb.MemberListRequest{Linearizable: true})
				return err
			})
			if err != nil {
				s.log.Debug("datastore member does not answer", "peer", m.PeerURLs, "err", err)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			answers = append(answers, list)
		})
	}
	wg.Wait()
	return answers
}

// withPeer runs fn with a connection to a member's services.
func (s *Store) withPeer(m *etcdserverpb.Member, fn func(conn *grpc.ClientConn) error) error {
	conn, err := peer.NewClient(s.cfg.Peers.Dial, m)
	if err != nil {
		return err
	}
	defer conn.Close()
	return fn(conn)
}
