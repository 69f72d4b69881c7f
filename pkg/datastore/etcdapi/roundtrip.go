package etcdapi

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// roundTripKey in a peer's Status request asks for a measurement. The response's header of that name has the result.
const roundTripKey = "atoll-quorum-round-trip"

// Ping makes one round trip to a member, which answers from memory.
func Ping(ctx context.Context, peer grpc.ClientConnInterface) error {
	return peer.Invoke(ctx, "/etcdserverpb.Cluster/MemberList", &pb.MemberListRequest{}, new(pb.MemberListResponse))
}

// QuorumRoundTrip asks a member to measure how long it needs to reach a majority. The result is 0 if the member reaches
// none, or is of a version that does not measure.
func QuorumRoundTrip(ctx context.Context, peer grpc.ClientConnInterface) (time.Duration, error) {
	var header metadata.MD
	ctx = metadata.AppendToOutgoingContext(ctx, roundTripKey, "measure")
	err := peer.Invoke(ctx, "/etcdserverpb.Maintenance/Status", &pb.StatusRequest{}, new(pb.StatusResponse), grpc.Header(&header))
	values := header.Get(roundTripKey)
	if err != nil || len(values) == 0 {
		return 0, err
	}
	return time.ParseDuration(values[0])
}

func (s *peerMaintenance) reportRoundTrip(ctx context.Context) error {
	if s.all.QuorumRoundTrip == nil || len(metadata.ValueFromIncomingContext(ctx, roundTripKey)) == 0 {
		return nil
	}
	return grpc.SetHeader(ctx, metadata.Pairs(roundTripKey, s.all.QuorumRoundTrip(ctx).String()))
}
