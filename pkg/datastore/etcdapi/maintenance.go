package etcdapi

import (
	"context"
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/api/v3/version"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atollhq/atoll/pkg/datastore/group"
)

// storageVersion is the version of etcd whose requests and answers the log and the state hold.
const storageVersion = "3.6.0"

// maintenanceServer is etcd's Maintenance service. It has no downgrades.
type maintenanceServer struct {
	pb.UnimplementedMaintenanceServer
	*API
	copying chan struct{} // holds one value while a snapshot is made and sent
}

func newMaintenanceServer(a *API) *maintenanceServer {
	return &maintenanceServer{API: a, copying: make(chan struct{}, 1)}
}

// Status implements pb.MaintenanceServer. It answers for this member alone, also when there is no leader.
func (s *maintenanceServer) Status(ctx context.Context, _ *pb.StatusRequest) (*pb.StatusResponse, error) {
	g := s.Group.Status()
	file, inUse, err := s.State.Size(ctx)
	if err != nil {
		return nil, toGRPC(err)
	}
	response := &pb.StatusResponse{
		Header:           s.header(0),
		Version:          version.Version,
		StorageVersion:   storageVersion,
		DbSize:           file,
		DbSizeInUse:      inUse,
		DbSizeQuota:      s.QuotaBytes,
		Leader:           g.Leader,
		RaftIndex:        g.Committed,
		RaftAppliedIndex: g.Applied,
		RaftTerm:         g.Term,
		IsLearner:        g.Learner,
		DowngradeInfo:    &pb.DowngradeInfo{},
	}
	if g.Leader == 0 {
		response.Errors = append(response.Errors, rpctypes.ErrorDesc(rpctypes.ErrGRPCNoLeader))
	}
	for _, alarm := range s.State.Alarms() {
		response.Errors = append(response.Errors, fmt.Sprintf("memberID:%d alarm:%s ", alarm.MemberID, alarm.Alarm)) // protobuf varies its own text
	}
	return response, nil
}

// Alarm implements pb.MaintenanceServer.
func (s *maintenanceServer) Alarm(ctx context.Context, r *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	if r.Action == pb.AlarmRequest_GET {
		if err := s.Group.ReadIndex(ctx); err != nil {
			return nil, toGRPC(err)
		}
		alarms := slices.DeleteFunc(s.State.Alarms(), func(m *pb.AlarmMember) bool {
			return r.Alarm != pb.AlarmType_NONE && m.Alarm != r.Alarm
		})
		return &pb.AlarmResponse{Header: s.header(0), Alarms: alarms}, nil
	}
	response, err := write[*pb.AlarmResponse](ctx, s.API, &pb.InternalRaftRequest{Alarm: r})
	if err != nil {
		return nil, err
	}
	if response.Header == nil {
		response.Header = &pb.ResponseHeader{}
	}
	s.fill(response.Header)
	return response, nil
}

// Hash implements pb.MaintenanceServer. etcd hashes its file here, which differs between members that hold the same; this is the
// hash of what they hold.
func (s *maintenanceServer) Hash(ctx context.Context, _ *pb.HashRequest) (*pb.HashResponse, error) {
	hash, _, current, err := s.State.HashKV(ctx, 0)
	if err != nil {
		return nil, toGRPC(err)
	}
	return &pb.HashResponse{Header: s.header(current), Hash: hash}, nil
}

// HashKV implements pb.MaintenanceServer.
func (s *maintenanceServer) HashKV(ctx context.Context, r *pb.HashKVRequest) (*pb.HashKVResponse, error) {
	hash, compacted, current, err := s.State.HashKV(ctx, r.Revision)
	if err != nil {
		return nil, toGRPC(err)
	}
	response := &pb.HashKVResponse{Header: s.header(current), Hash: hash, CompactRevision: compacted, HashRevision: r.Revision}
	if r.Revision == 0 {
		response.HashRevision = current
	}
	return response, nil
}

// Defragment implements pb.MaintenanceServer.
func (s *maintenanceServer) Defragment(ctx context.Context, _ *pb.DefragmentRequest) (*pb.DefragmentResponse, error) {
	if err := s.State.Defragment(ctx); err != nil {
		return nil, toGRPC(err)
	}
	return &pb.DefragmentResponse{}, nil
}

// MoveLeader implements pb.MaintenanceServer. As in etcd, only the leader answers it.
func (s *maintenanceServer) MoveLeader(ctx context.Context, r *pb.MoveLeaderRequest) (*pb.MoveLeaderResponse, error) {
	if leader, _ := s.Group.Leader(); leader != s.identity.MemberID {
		return nil, rpctypes.ErrGRPCNotLeader
	}
	if m, err := find(s.State.Members(), r.TargetID); err != nil || m.IsLearner {
		return nil, rpctypes.ErrGRPCBadLeaderTransferee
	}
	switch err := s.Group.TransferLeader(ctx, r.TargetID); {
	case errors.Is(err, group.ErrTimeout), errors.Is(err, context.DeadlineExceeded):
		return nil, status.Error(codes.Unknown, "etcdserver: request timed out, leader transfer took too long")
	case err != nil:
		return nil, toGRPC(err)
	}
	return &pb.MoveLeaderResponse{}, nil
}
