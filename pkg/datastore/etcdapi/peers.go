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

// MemberList implements pb.ClusterServer. A member asks it before its first start.
func (s *peerCluster) MemberList(ctx context.Context, r *pb.MemberListRequest) (*pb.MemberListResponse, error) {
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

// syncTimeKey is the header of a Status for peers that says how long the member's disk takes to sync the log: the 99th percentile.
const syncTimeKey = "atoll-sync-time"

// SyncTime asks a member how long its disk takes to sync the log. 0: it does not know yet, or is of a version that does not say so.
func SyncTime(ctx context.Context, peer grpc.ClientConnInterface) (time.Duration, error) {
	var header metadata.MD
	if err := peer.Invoke(ctx, "/etcdserverpb.Maintenance/Status", &pb.StatusRequest{}, new(pb.StatusResponse), grpc.Header(&header)); err != nil {
		return 0, err
	}
	words := header.Get(syncTimeKey)
	if len(words) == 0 {
		return 0, nil
	}
	return time.ParseDuration(words[0])
}

// Status implements pb.MaintenanceServer.
func (s *peerMaintenance) Status(ctx context.Context, r *pb.StatusRequest) (*pb.StatusResponse, error) {
	if err := grpc.SetHeader(ctx, metadata.Pairs(syncTimeKey, s.all.Group.Status().SyncP99.String())); err != nil {
		return nil, err
	}
	if err := s.reportRoundTrip(ctx); err != nil {
		return nil, err
	}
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
