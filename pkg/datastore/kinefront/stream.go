package kinefront

import (
	"math"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

const (
	firstChunkKeys = 100
	chunkBytes     = 1 << 20
)

// RangeStream implements pb.KVServer as a series of lists at one revision. kine's own stream is wrong under a limit:
// its header has a newer revision than its keys, and it reports no further page if the limit ends one of its batches.
func (f *Front) RangeStream(r *pb.RangeRequest, stream pb.KV_RangeStreamServer) error {
	if r.SortTarget != pb.RangeRequest_KEY || r.SortOrder == pb.RangeRequest_DESCEND {
		return status.Error(codes.Unimplemented, "RangeStream does not support custom sort orders")
	}
	if filtered(r) {
		return status.Error(codes.Unimplemented, "RangeStream does not support revision filters")
	}
	next, wanted := proto.CloneOf(r), int64(math.MaxInt64)
	if r.Limit > 0 {
		wanted = r.Limit
	}
	if len(r.RangeEnd) > 0 {
		next.Limit = min(firstChunkKeys, wanted)
	}
	if r.SortOrder == pb.RangeRequest_ASCEND { // the order of every list
		next.SortOrder = pb.RangeRequest_NONE
	}
	var last *pb.RangeResponse
	for {
		chunk, err := f.Range(stream.Context(), next)
		if err != nil {
			return err
		}
		if last == nil {
			last = &pb.RangeResponse{Header: chunk.Header, Count: chunk.Count}
		}
		keys := int64(len(chunk.Kvs))
		if wanted -= keys; !chunk.More || wanted == 0 {
			last.Kvs, last.More = chunk.Kvs, chunk.More
			return stream.Send(&pb.RangeStreamResponse{RangeResponse: last})
		}
		if next.Revision <= 0 {
			next.Revision = chunk.Header.Revision
		}
		next.Key = append(slices.Clip(chunk.Kvs[keys-1].Key), 0)
		next.Limit = min(1+keys*chunkBytes/int64(proto.Size(chunk)), 4*keys, wanted)
		if err := stream.Send(&pb.RangeStreamResponse{RangeResponse: &pb.RangeResponse{Kvs: chunk.Kvs}}); err != nil {
			return err
		}
	}
}
