package etcdapi_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atollhq/atoll/pkg/datastore/etcdapi"
	"github.com/atollhq/atoll/pkg/datastore/group"
)

func TestLeases(t *testing.T) {
	t.Parallel() // it waits most of the time
	m := start(t)
	ctx := t.Context()
	short, err := m.Grant(ctx, 1)
	if err != nil || short.TTL != 2 || short.ID <= 0 {
		t.Fatalf("%v, %v, want etcd's least time of 2 s", short, err)
	}
	long, err := m.Grant(ctx, 600)
	if err != nil || long.TTL != 600 || long.ID == short.ID {
		t.Fatalf("%v, %v", long, err)
	}
	m.put(t, "b", "1", clientv3.WithLease(long.ID))
	m.put(t, "a", "1", clientv3.WithLease(long.ID))
	m.put(t, "s", "1", clientv3.WithLease(short.ID))
	if r, err := m.TimeToLive(ctx, long.ID, clientv3.WithAttachedKeys()); err != nil || r.GrantedTTL != 600 || r.TTL < 590 || r.TTL > 600 ||
		len(r.Keys) != 2 || string(r.Keys[0]) != "a" || r.ResponseHeader.MemberId != memberID {
		t.Errorf("time to live: %v, %v", r, err)
	}
	if r, err := m.TimeToLive(ctx, 12345); err != nil || r.TTL != -1 || r.ID != 12345 {
		t.Errorf("time to live of an unknown lease: %v, %v", r, err)
	}
	if r, err := m.KeepAliveOnce(ctx, long.ID); err != nil || r.TTL != 600 || r.ResponseHeader.Revision != 4 {
		t.Errorf("keep alive: %v, %v", r, err)
	}
	if _, err := m.KeepAliveOnce(ctx, 12345); !errors.Is(err, rpctypes.ErrLeaseNotFound) {
		t.Errorf("keep alive of an unknown lease: %v", err)
	}
	list, err := m.Leases(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if ids := []clientv3.LeaseID{list.Leases[0].ID, list.Leases[1].ID}; len(list.Leases) != 2 || !slices.Contains(ids, short.ID) || !slices.Contains(ids, long.ID) {
		t.Errorf("leases: %v", list)
	}

	// One expires, one is revoked: their keys go, each at one revision.
	events := m.Watch(within(t, time.Minute), "", clientv3.WithPrefix())
	if _, err := m.Revoke(ctx, long.ID); err != nil {
		t.Fatal(err)
	}
	got := map[int64][]string{}
	for len(got[5])+len(got[6]) < 3 {
		for _, e := range (<-events).Events {
			got[e.Kv.ModRevision] = append(got[e.Kv.ModRevision], e.Type.String()+" "+string(e.Kv.Key))
		}
	}
	if !slices.Equal(got[5], []string{"DELETE a", "DELETE b"}) || !slices.Equal(got[6], []string{"DELETE s"}) {
		t.Errorf("%v", got)
	}
}

// TestKeepAliveKeepsALease for longer than its time, and lets it go when the client does.
func TestKeepAliveKeepsALease(t *testing.T) {
	t.Parallel() // it waits most of the time
	m := start(t)
	lease, err := m.Grant(t.Context(), 2)
	if err != nil {
		t.Fatal(err)
	}
	m.put(t, "k", "1", clientv3.WithLease(lease.ID))
	ctx, cancel := context.WithCancel(t.Context())
	alive, err := m.KeepAlive(ctx, lease.ID)
	if err != nil {
		t.Fatal(err)
	}
	gone := m.Watch(within(t, time.Minute), "k")
	for began := time.Now(); time.Since(began) < 4*time.Second; {
		select {
		case r, ok := <-alive:
			if !ok || r.TTL != 2 {
				t.Fatalf("%v, %v", r, ok)
			}
		case r := <-gone:
			t.Fatalf("%v while the lease is kept alive", r.Events)
		}
	}
	cancel()
	if r := <-gone; len(r.Events) != 1 || r.Events[0].Type != clientv3.EventTypeDelete {
		t.Errorf("%v", r)
	}
}

// follower is a member whose leader is m.
func (m *member) follower(t *testing.T) *member {
	var f *member
	f = start(t, func(d *etcdapi.Deps) {
		d.RequestTimeout = 2 * time.Second
		d.Leader = func(context.Context) (grpc.ClientConnInterface, error) {
			if id, _ := f.group.Leader(); id == 0 {
				return nil, group.ErrNoLeader
			}
			return m.peer, nil
		}
	})
	f.group.elect(0xb2)
	return f
}

func TestLeasesAreForwardedToTheLeader(t *testing.T) {
	t.Parallel() // it waits most of the time
	leader := start(t)
	f := leader.follower(t)
	ctx := t.Context()
	lease, err := leader.Grant(ctx, 600)
	if err != nil {
		t.Fatal(err)
	}
	if r, err := f.KeepAliveOnce(ctx, lease.ID); err != nil || r.TTL != 600 {
		t.Errorf("keep alive: %v, %v", r, err)
	}
	if _, err := f.KeepAliveOnce(ctx, 7); !errors.Is(err, rpctypes.ErrLeaseNotFound) {
		t.Errorf("keep alive of an unknown lease: %v", err)
	}
	if r, err := f.TimeToLive(ctx, lease.ID); err != nil || r.GrantedTTL != 600 || r.ResponseHeader.Revision != 1 {
		t.Errorf("time to live: %v, %v", r, err)
	}

	// An election is waited out.
	leader.group.elect(0)
	answer := make(chan error)
	go func() {
		_, err := f.TimeToLive(ctx, lease.ID)
		answer <- err
	}()
	select {
	case err := <-answer:
		t.Errorf("answered without a leader: %v", err)
	case <-time.After(200 * time.Millisecond):
	}
	leader.group.elect(memberID)
	if err := <-answer; err != nil {
		t.Errorf("after the election: %v", err)
	}

	// One hop: the peer port does not forward again.
	leader.group.elect(0xc3)
	raw := pb.NewLeaseClient(f.conn) // the client would try again
	if _, err := raw.LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: 1}); !errors.Is(rpctypes.Error(err), rpctypes.ErrTimeout) {
		t.Errorf("a leader that is none: %v", err)
	}
	f.group.elect(0)
	if _, err := raw.LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: 1}); !errors.Is(rpctypes.Error(err), rpctypes.ErrNoLeader) {
		t.Errorf("no leader: %v", err)
	}
}

func TestPeerPortHasOnlyWhatPeersNeed(t *testing.T) {
	m := start(t)
	ctx := t.Context()
	for name, do := range map[string]func() error{
		"put": func() error { _, err := pb.NewKVClient(m.peer).Put(ctx, &pb.PutRequest{Key: []byte("k")}); return err },
		"grant": func() error {
			_, err := pb.NewLeaseClient(m.peer).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 9})
			return err
		},
		"revoke": func() error {
			_, err := pb.NewLeaseClient(m.peer).LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: 9})
			return err
		},
		"move": func() error {
			_, err := pb.NewMaintenanceClient(m.peer).MoveLeader(ctx, &pb.MoveLeaderRequest{})
			return err
		},
		"watch": func() error {
			s, err := pb.NewWatchClient(m.peer).Watch(ctx)
			if err == nil {
				_, err = s.Recv()
			}
			return err
		},
	} {
		if err := do(); status.Code(err) != codes.Unimplemented {
			t.Errorf("%s: %v", name, err)
		}
	}
	if r, err := pb.NewMaintenanceClient(m.peer).HashKV(ctx, &pb.HashKVRequest{}); err != nil || r.Header.MemberId != memberID {
		t.Errorf("hash: %v, %v", r, err)
	}
}
