package etcdapi

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// The services of the peer port: as much of etcd's as members ask of one another. Nothing is forwarded again from here.

// peerLease has what only the leader knows of leases.
type peerLease struct {
	pb.UnimplementedLeaseServer
	all *leaseServer
}

// LeaseTimeToLive implements pb.LeaseServer.
func (s *peerLease) LeaseTimeToLive(ctx context.Context, r *pb.LeaseTimeToLiveRequest) (*pb.LeaseTimeToLiveResponse, error) {
	return s.all.LeaseTimeToLive(ctx, r)
}

// LeaseKeepAlive implements pb.LeaseServer.
func (s *peerLease) LeaseKeepAlive(stream pb.Lease_LeaseKeepAliveServer) error {
	return s.all.LeaseKeepAlive(stream)
}

// peerCluster has the changes of members, which the leader makes.
type peerCluster struct {
	pb.UnimplementedClusterServer
	all   *clusterServer
	group Group
}

// statementKey is the header of a MemberList for peers that has Deps.Statement.
const statementKey = "atoll-statement-bin"

// AskStatement returns a member's Deps.Statement, or nil if its version has none. The member answers from memory.
func AskStatement(ctx context.Context, peer grpc.ClientConnInterface) ([]byte, error) {
	var header metadata.MD
	err := peer.Invoke(ctx, "/etcdserverpb.Cluster/MemberList", &pb.MemberListRequest{}, new(pb.MemberListResponse), grpc.Header(&header))
	if values := header.Get(statementKey); len(values) > 0 {
		return []byte(values[0]), err
	}
	return nil, err
}

// MemberList implements pb.ClusterServer. A member asks it before its first start.
func (s *peerCluster) MemberList(ctx context.Context, r *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	if s.all.Statement != nil {
		if err := grpc.SetHeader(ctx, metadata.Pairs(statementKey, string(s.all.Statement()))); err != nil {
			return nil, err
		}
	}
	if r.Linearizable {
		if err := s.group.ReadIndex(ctx); err != nil {
			return nil, toGRPC(err)
		}
	}
	return s.all.MemberList(ctx, &pb.MemberListRequest{})
}

// MemberAdd implements pb.ClusterServer.
func (s *peerCluster) MemberAdd(ctx context.Context, r *pb.MemberAddRequest) (*pb.MemberAddResponse, error) {
	return s.all.MemberAdd(ctx, r)
}

// MemberRemove implements pb.ClusterServer.
func (s *peerCluster) MemberRemove(ctx context.Context, r *pb.MemberRemoveRequest) (*pb.MemberRemoveResponse, error) {
	return s.all.MemberRemove(ctx, r)
}

// MemberUpdate implements pb.ClusterServer.
func (s *peerCluster) MemberUpdate(ctx context.Context, r *pb.MemberUpdateRequest) (*pb.MemberUpdateResponse, error) {
	return s.all.MemberUpdate(ctx, r)
}

// MemberPromote implements pb.ClusterServer.
func (s *peerCluster) MemberPromote(ctx context.Context, r *pb.MemberPromoteRequest) (*pb.MemberPromoteResponse, error) {
	return s.all.MemberPromote(ctx, r)
}

// peerMaintenance lets members compare what they hold, and fetch it anew.
type peerMaintenance struct {
	pb.UnimplementedMaintenanceServer
	all *maintenanceServer
}

// Status implements pb.MaintenanceServer.
func (s *peerMaintenance) Status(ctx context.Context, r *pb.StatusRequest) (*pb.StatusResponse, error) {
	return s.all.Status(ctx, r)
}

// stuckAfter is how long a write of the log may take before a member declines what reads all of its data. A disk that is only slow may take minutes for that, but
// writes the log in time.
const stuckAfter = 10 * time.Second

// diskWorks returns Unavailable while this member's disk is stuck: who asks would wait in vain, while another member may have the same.
func (s *peerMaintenance) diskWorks() error {
	if stuck := s.all.Group.Status().SyncStuck; stuck > stuckAfter {
		return status.Errorf(codes.Unavailable, "this member's disk has written nothing for %s", stuck.Round(time.Second))
	}
	return nil
}

// HashKV implements pb.MaintenanceServer. Errors: Unavailable while the disk is stuck.
func (s *peerMaintenance) HashKV(ctx context.Context, r *pb.HashKVRequest) (*pb.HashKVResponse, error) {
	if err := s.diskWorks(); err != nil {
		return nil, err
	}
	return s.all.HashKV(ctx, r)
}

// Snapshot implements pb.MaintenanceServer. A member whose data is damaged asks for it. Errors: Unavailable while the disk is stuck.
func (s *peerMaintenance) Snapshot(r *pb.SnapshotRequest, stream pb.Maintenance_SnapshotServer) error {
	if err := s.diskWorks(); err != nil {
		return err
	}
	return s.all.Snapshot(r, stream)
}
