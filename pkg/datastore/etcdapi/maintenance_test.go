package etcdapi_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/atollhq/atoll/pkg/datastore/etcdapi"
	"github.com/atollhq/atoll/pkg/datastore/state"
)

func TestStatus(t *testing.T) {
	m := start(t)
	m.put(t, "k", "v")
	r, err := m.Status(t.Context(), m.socket)
	if err != nil {
		t.Fatal(err)
	}
	if r.Version < "3.6.0" || r.Leader != memberID || r.RaftIndex != 1 || r.RaftAppliedIndex != 1 || r.RaftTerm != 1 || r.IsLearner ||
		r.DbSize <= 0 || r.DbSizeInUse <= 0 || r.DbSizeInUse > r.DbSize || r.DbSizeQuota != 2<<30 || len(r.Errors) > 0 || r.Header.Revision != 2 {
		t.Errorf("%v", r)
	}
	health, err := healthpb.NewHealthClient(m.conn).Check(t.Context(), &healthpb.HealthCheckRequest{})
	if err != nil || health.Status != healthpb.HealthCheckResponse_SERVING {
		t.Errorf("health: %v, %v", health, err)
	}
	if get, err := m.Get(t.Context(), "health"); err != nil || get.Count != 0 { // what etcdctl endpoint health asks
		t.Errorf("get of health: %v, %v", get, err)
	}
}

func TestAlarms(t *testing.T) {
	m := start(t)
	ctx := t.Context()
	m.put(t, "k", "v")
	raw := pb.NewMaintenanceClient(m.conn)
	alarm := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: memberID, Alarm: pb.AlarmType_NOSPACE}
	if r, err := raw.Alarm(ctx, alarm); err != nil || len(r.Alarms) != 1 || r.Header.MemberId != memberID {
		t.Fatalf("%v, %v", r, err)
	}
	if _, err := m.Put(ctx, "k", "w"); !errors.Is(err, rpctypes.ErrNoSpace) {
		t.Errorf("put: %v", err)
	}
	if _, err := m.Delete(ctx, "k"); err != nil {
		t.Errorf("delete: %v", err)
	}
	if r, err := m.Status(ctx, m.socket); err != nil || len(r.Errors) != 1 || r.Errors[0] != `memberID:161 alarm:NOSPACE ` {
		t.Errorf("status: %v, %v", r, err)
	}
	index, _ := m.state.Applied()
	if r, err := m.AlarmList(ctx); err != nil || len(r.Alarms) != 1 || r.Alarms[0].Alarm != pb.AlarmType_NOSPACE {
		t.Errorf("list: %v, %v", r, err)
	}
	if r, err := raw.Alarm(ctx, &pb.AlarmRequest{Alarm: pb.AlarmType_CORRUPT}); err != nil || len(r.Alarms) != 0 {
		t.Errorf("list of another kind: %v, %v", r, err)
	}
	if after, _ := m.state.Applied(); after != index {
		t.Error("asking for alarms made an entry in the log")
	}
	if r, err := m.AlarmDisarm(ctx, &clientv3.AlarmMember{}); err != nil || len(r.Alarms) != 1 { // all
		t.Errorf("disarm: %v, %v", r, err)
	}
	m.put(t, "k", "x")
}

func TestHashes(t *testing.T) {
	one, two := start(t), start(t)
	ctx := t.Context()
	for _, m := range []*member{one, two} {
		m.put(t, "a", "1")
		m.put(t, "a", "2")
		m.put(t, "b", "2")
	}
	hash := func(m *member, revision int64) *clientv3.HashKVResponse {
		t.Helper()
		r, err := m.HashKV(ctx, m.socket, revision)
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	if a, b := hash(one, 0), hash(two, 0); a.Hash != b.Hash || a.HashRevision != 4 || a.CompactRevision != -1 || a.Header.Revision != 4 {
		t.Errorf("%v and %v", a, b)
	}
	if a, b := hash(one, 3), hash(one, 4); a.Hash == b.Hash || a.HashRevision != 3 || a.Header.Revision != 4 {
		t.Errorf("%v and %v", a, b)
	}
	if _, err := one.HashKV(ctx, one.socket, 99); !errors.Is(err, rpctypes.ErrFutureRev) {
		t.Errorf("future: %v", err)
	}
	if _, err := one.Compact(ctx, 3); err != nil {
		t.Fatal(err)
	}
	if a := hash(one, 4); a.CompactRevision != 3 {
		t.Errorf("compacted: %v", a)
	}
	r, err := pb.NewMaintenanceClient(one.conn).Hash(ctx, &pb.HashRequest{})
	if err != nil || r.Hash != hash(one, 0).Hash {
		t.Errorf("%v, %v", r, err)
	}
	if _, err := one.Defragment(ctx, one.socket); err != nil {
		t.Errorf("defragment: %v", err)
	}
}

func TestSnapshot(t *testing.T) {
	m := start(t)
	ctx := t.Context()
	for range 100 {
		m.put(t, "k", string(bytes.Repeat([]byte("x"), 10_000)))
	}
	r, err := m.SnapshotWithVersion(ctx)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Snapshot.Close()
	data, err := io.ReadAll(r.Snapshot)
	if err != nil {
		t.Fatal(err)
	}
	file, sum := data[:len(data)-sha256.Size], data[len(data)-sha256.Size:]
	if len(file)%512 != 0 || len(file) < 1_000_000 || sha256.Sum256(file) != [sha256.Size]byte(sum) || r.Version != "3.6.0" {
		t.Errorf("snapshot of %d bytes, version %s", len(file), r.Version)
	}
	path := filepath.Join(t.TempDir(), "snapshot.db")
	if err := os.WriteFile(path, file, 0o600); err != nil {
		t.Fatal(err)
	}
	if meta, err := state.VerifySnapshot(ctx, path); err != nil || meta.GetIndex() != 100 {
		t.Errorf("%v, %v", meta, err)
	}
}

// TestSnapshotsComeOneAtATime: a client that does not read holds back the others, not the members that ask on the peer port.
func TestSnapshotsComeOneAtATime(t *testing.T) {
	m := start(t)
	for i := range 200 { // more than the connection takes without a reader
		m.put(t, fmt.Sprint(i), strings.Repeat("x", 10_000))
	}
	ctx, cancel := context.WithCancel(t.Context())
	first, err := pb.NewMaintenanceClient(m.conn).Snapshot(ctx, &pb.SnapshotRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := first.Recv(); err != nil {
		t.Fatal(err)
	}
	second, err := pb.NewMaintenanceClient(m.conn).Snapshot(t.Context(), &pb.SnapshotRequest{})
	if err != nil {
		t.Fatal(err)
	}
	received := make(chan error, 1)
	go func() {
		_, err := second.Recv()
		received <- err
	}()
	peers, err := pb.NewMaintenanceClient(m.peer).Snapshot(t.Context(), &pb.SnapshotRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := peers.Recv(); err != nil {
		t.Errorf("on the peer port: %v", err)
	}
	select {
	case err := <-received:
		t.Errorf("a second snapshot beside the first: %v", err)
	default:
	}
	cancel()
	if err := <-received; err != nil {
		t.Errorf("after the first: %v", err)
	}
}

// TestStuckDiskDeclines: a member that asks for all data would wait for long, and another one may have it.
func TestStuckDiskDeclines(t *testing.T) {
	m := start(t)
	peers := pb.NewMaintenanceClient(m.peer)
	for stuck, want := range map[time.Duration]codes.Code{time.Second: codes.OK, time.Minute: codes.Unavailable} {
		m.group.stuck.Store(int64(stuck))
		_, err := peers.HashKV(t.Context(), &pb.HashKVRequest{})
		if status.Code(err) != want {
			t.Errorf("stuck for %s, the hash: %v", stuck, err)
		}
		stream, err := peers.Snapshot(t.Context(), &pb.SnapshotRequest{})
		if err == nil {
			_, err = stream.Recv()
		}
		if status.Code(err) != want {
			t.Errorf("stuck for %s, a snapshot: %v", stuck, err)
		}
	}
}

// TestOldSnapshotsAreRemoved: power may fail while one is sent.
func TestOldSnapshotsAreRemoved(t *testing.T) {
	var left, other string
	start(t, func(d *etcdapi.Deps) {
		left, other = filepath.Join(d.TempDir, "client-snapshot-123"), filepath.Join(d.TempDir, "something-else")
		for _, folder := range []string{left, other} {
			if err := os.Mkdir(folder, 0o700); err != nil {
				t.Fatal(err)
			}
		}
	})
	if _, err := os.Stat(left); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("it is still there: %v", err)
	}
	if _, err := os.Stat(other); err != nil {
		t.Errorf("what is not ours: %v", err)
	}
}

func TestMoveLeader(t *testing.T) {
	m := start(t)
	ctx := t.Context()
	learner, err := m.MemberAddAsLearner(ctx, []string{"http://10.0.0.2:1"})
	if err != nil {
		t.Fatal(err)
	}
	voter, err := m.MemberAdd(ctx, []string{"http://10.0.0.3:1"})
	if err != nil {
		t.Fatal(err)
	}
	for _, to := range []uint64{99, learner.Member.ID} {
		if _, err := m.MoveLeader(ctx, to); err == nil || err.Error() != rpctypes.ErrorDesc(rpctypes.ErrGRPCBadLeaderTransferee) {
			t.Errorf("to %x: %v", to, err)
		}
	}
	if _, err := m.MoveLeader(ctx, voter.Member.ID); err != nil {
		t.Errorf("to a voter: %v", err)
	}
	if _, err := m.MoveLeader(ctx, memberID); err == nil || err.Error() != rpctypes.ErrorDesc(rpctypes.ErrGRPCNotLeader) {
		t.Errorf("by a follower: %v", err)
	}
}
