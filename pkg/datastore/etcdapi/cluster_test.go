package etcdapi_test

import (
	"errors"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atollhq/atoll/pkg/datastore/etcdapi"
	"github.com/atollhq/atoll/pkg/datastore/state"
)

func TestMembers(t *testing.T) {
	m := start(t, func(d *etcdapi.Deps) { d.MaxLearners = 1 })
	ctx := t.Context()
	list, err := m.MemberList(ctx)
	if err != nil || len(list.Members) != 1 || list.Members[0].ID != memberID || list.Members[0].Name != "m1" || list.Header.MemberId != memberID || list.Header.Revision != 0 {
		t.Fatalf("%v, %v", list, err)
	}
	added, err := m.MemberAddAsLearner(ctx, []string{"http://10.0.0.2:2380"})
	if err != nil || !added.Member.IsLearner || added.Member.ID == 0 || len(added.Members) != 2 || added.Member.PeerURLs[0] != "http://10.0.0.2:2380" {
		t.Fatalf("%v, %v", added, err)
	}
	id := added.Member.ID
	for _, row := range []struct {
		name string
		do   func() error
		want error
	}{
		{"bad address", func() error {
			_, err := pb.NewClusterClient(m.conn).MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: []string{"10.0.0.3"}})
			return rpctypes.Error(err)
		}, rpctypes.ErrMemberBadURLs},
		{"no address", func() error {
			_, err := pb.NewClusterClient(m.conn).MemberAdd(ctx, &pb.MemberAddRequest{})
			return rpctypes.Error(err)
		}, rpctypes.ErrMemberBadURLs},
		{"address of another", func() error { _, err := m.MemberAdd(ctx, []string{"http://10.0.0.2:2380"}); return err }, rpctypes.ErrPeerURLExist},
		{"one learner too many", func() error { _, err := m.MemberAddAsLearner(ctx, []string{"http://10.0.0.3:2380"}); return err }, rpctypes.ErrTooManyLearners},
		{"promotion of an unknown member", func() error { _, err := m.MemberPromote(ctx, 77); return err }, rpctypes.ErrMemberNotFound},
		{"promotion of a voter", func() error { _, err := m.MemberPromote(ctx, memberID); return err }, rpctypes.ErrMemberNotLearner},
		{"promotion before it is caught up", func() error { _, err := m.MemberPromote(ctx, id); return err }, rpctypes.ErrMemberLearnerNotReady},
		{"removal of an unknown member", func() error { _, err := m.MemberRemove(ctx, 77); return err }, rpctypes.ErrMemberNotFound},
		{"new address of an unknown member", func() error { _, err := m.MemberUpdate(ctx, 77, []string{"http://10.0.0.9:1"}); return err }, rpctypes.ErrMemberNotFound},
		{"new address is another's", func() error { _, err := m.MemberUpdate(ctx, id, []string{"http://127.0.0.1:1"}); return err }, rpctypes.ErrPeerURLExist},
		{"new address", func() error { _, err := m.MemberUpdate(ctx, id, []string{"http://10.0.0.4:2380"}); return err }, nil},
		{"the same address", func() error { _, err := m.MemberUpdate(ctx, id, []string{"http://10.0.0.4:2380"}); return err }, nil},
	} {
		if err := row.do(); !errors.Is(err, row.want) {
			t.Errorf("%s: %v, want %v", row.name, err, row.want)
		}
	}
	m.group.set(func() { m.group.caughtUp = true })
	promoted, err := m.MemberPromote(ctx, id)
	if err != nil || len(promoted.Members) != 2 || promoted.Members[0].IsLearner || promoted.Members[1].IsLearner {
		t.Errorf("promoted: %v, %v", promoted, err)
	}
	other, err := m.MemberAddAsLearner(ctx, []string{"http://10.0.0.6:2380"})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := m.MemberPromote(etcdapi.InsteadOf(ctx, 77), other.Member.ID); !errors.Is(err, rpctypes.ErrMemberNotFound) {
		t.Errorf("promoted instead of an unknown member: %v", err)
	}
	changes := len(m.group.changes)
	if _, err := m.MemberPromote(etcdapi.InsteadOf(ctx, memberID), other.Member.ID); err == nil {
		t.Error("the leader took its own vote")
	}
	replaced, err := m.MemberPromote(etcdapi.InsteadOf(ctx, id), other.Member.ID)
	if err != nil {
		t.Fatal(err)
	}
	votes := map[uint64]bool{}
	for _, member := range replaced.Members {
		votes[member.ID] = !member.IsLearner
	}
	if len(votes) != 3 || !votes[memberID] || !votes[other.Member.ID] || votes[id] || len(m.group.changes) != changes+1 {
		t.Errorf("promoted instead of another: %v, in %d changes", replaced, len(m.group.changes)-changes)
	}
	id = other.Member.ID
	removed, err := m.MemberRemove(ctx, id)
	if err != nil || len(removed.Members) != 2 {
		t.Errorf("removed: %v, %v", removed, err)
	}
	if _, err := m.MemberRemove(ctx, id); !errors.Is(err, rpctypes.ErrMemberNotFound) {
		t.Errorf("removed again: %v", err)
	}
	voter, err := m.MemberAdd(ctx, []string{"http://10.0.0.5:2380"})
	if err != nil || voter.Member.IsLearner || voter.Member.ID == id {
		t.Errorf("voter: %v, %v", voter, err)
	}
}

// A request that nobody waits for any more comes into force while its repetition waits for its turn. That must not give a box two ids.
func TestChangeIsDecidedAnewAfterAnother(t *testing.T) {
	m := start(t)
	url := "http://10.0.0.2:2380"
	m.group.pending = &state.Change{Set: []*pb.Member{{ID: 5, PeerURLs: []string{url}, IsLearner: true}}}
	if added, err := m.MemberAddAsLearner(t.Context(), []string{url}); !errors.Is(err, rpctypes.ErrPeerURLExist) {
		t.Errorf("%v, %v", added, err)
	}
	if members := m.state.Members(); len(members) != 2 {
		t.Errorf("members: %v", members)
	}
}

func TestMemberChangesAreForwardedOnce(t *testing.T) {
	t.Parallel() // it waits most of the time
	leader := start(t)
	f := leader.follower(t)
	ctx := t.Context()
	added, err := f.MemberAddAsLearner(ctx, []string{"http://10.0.0.2:2380"})
	if err != nil || len(added.Members) != 2 || added.Header.MemberId != memberID {
		t.Fatalf("%v, %v", added, err)
	}
	if _, err := f.MemberPromote(ctx, added.Member.ID); !errors.Is(err, rpctypes.ErrMemberLearnerNotReady) {
		t.Errorf("promotion: %v", err)
	}
	if _, err := f.MemberUpdate(ctx, added.Member.ID, []string{"http://10.0.0.3:2380"}); err != nil {
		t.Errorf("update: %v", err)
	}
	if _, err := f.MemberRemove(ctx, added.Member.ID); err != nil {
		t.Errorf("removal: %v", err)
	}
	if got := len(leader.group.changes); got != 3 {
		t.Errorf("%d changes at the leader, want 3", got)
	}
	leader.group.set(func() { leader.group.caughtUp = true })
	var ids []uint64
	for _, url := range []string{"http://10.0.0.4:2380", "http://10.0.0.5:2380"} {
		added, err := f.MemberAddAsLearner(ctx, []string{url})
		if err != nil {
			t.Fatal(err)
		}
		ids = append(ids, added.Member.ID)
	}
	if replaced, err := f.MemberPromote(etcdapi.InsteadOf(ctx, ids[0]), ids[1]); err != nil || len(replaced.Members) != 3 {
		t.Errorf("replacement: %v, %v", replaced, err)
	}
	if got := len(f.group.changes); got != 0 {
		t.Errorf("%d changes at the follower", got)
	}
	// The members that this one knows: the list is not forwarded.
	if list, err := f.MemberList(ctx, clientv3.WithSerializable()); err != nil || len(list.Members) != 1 {
		t.Errorf("%v, %v", list, err)
	}
	// Without a leader: etcd's error, after the time for requests.
	f.group.elect(0)
	if _, err := pb.NewClusterClient(f.conn).MemberRemove(ctx, &pb.MemberRemoveRequest{ID: 1}); status.Code(err) != codes.Unavailable {
		t.Errorf("no leader: %v", err)
	}
}
