package etcdapi_test

import (
	"context"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// raw is a codec for messages that are bytes already.
type raw struct{}

func (raw) Name() string                    { return "proto" }
func (raw) Marshal(v any) ([]byte, error)   { return v.([]byte), nil }
func (raw) Unmarshal(b []byte, v any) error { *v.(*[]byte) = b; return nil }

var unaryMethods = []string{
	"/etcdserverpb.KV/Range", "/etcdserverpb.KV/Txn", "/etcdserverpb.KV/Put", "/etcdserverpb.KV/DeleteRange", "/etcdserverpb.KV/Compact",
	"/etcdserverpb.Lease/LeaseGrant", "/etcdserverpb.Lease/LeaseRevoke", "/etcdserverpb.Lease/LeaseTimeToLive",
	"/etcdserverpb.Cluster/MemberAdd", "/etcdserverpb.Cluster/MemberUpdate", "/etcdserverpb.Maintenance/Alarm", "/etcdserverpb.Maintenance/HashKV",
}

// FuzzRequests sends bytes as requests to a member with something in it. A panic ends the process.
func FuzzRequests(f *testing.F) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 50 {
		if b, err := proto.Marshal(randomRange(random)); err == nil {
			f.Add(byte(0), b)
		}
		if b, err := proto.Marshal(randomTxn(random, 3)); err == nil {
			f.Add(byte(1), b)
		}
	}
	m := start(f)
	fill(f, m)
	f.Fuzz(func(t *testing.T, method byte, request []byte) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		var answer []byte
		err := m.conn.Invoke(ctx, unaryMethods[int(method)%len(unaryMethods)], request, &answer, grpc.ForceCodec(raw{}))
		if code := status.Code(err); code == codes.Unknown || code == codes.DeadlineExceeded {
			t.Errorf("%v", err)
		}
	})
}

// FuzzWatchRequests sends bytes as the requests of a watch stream.
func FuzzWatchRequests(f *testing.F) {
	for _, r := range []*pb.WatchCreateRequest{{}, {Key: []byte("k"), RangeEnd: []byte{0}, StartRevision: 1, PrevKv: true, Fragment: true, ProgressNotify: true, WatchId: 3}, {StartRevision: math.MaxInt64}} {
		b, err := proto.Marshal(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}})
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	m := start(f)
	fill(f, m)
	f.Fuzz(func(t *testing.T, request []byte) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		stream, err := m.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, "/etcdserverpb.Watch/Watch", grpc.ForceCodec(raw{}))
		if err != nil {
			t.Fatal(err)
		}
		end, err := proto.Marshal(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{StartRevision: -1}}})
		if err != nil {
			t.Fatal(err)
		}
		for _, b := range [][]byte{request, request, end} {
			if stream.SendMsg(b) != nil {
				break
			}
		}
		// The last request is answered, or the stream ends because of the first ones.
		for {
			var b []byte
			if err := stream.RecvMsg(&b); err != nil {
				if code := status.Code(err); code != codes.Internal {
					t.Errorf("%v", err)
				}
				return
			}
			var r pb.WatchResponse
			if err := proto.Unmarshal(b, &r); err != nil {
				t.Fatal(err)
			}
			if r.Created && r.Canceled && r.WatchId == -1 {
				return
			}
		}
	})
}

func fill(t testing.TB, m *member) {
	for i := range 30 {
		m.put(t, string(rune('a'+i%7)), "v")
	}
	if _, err := m.Compact(t.Context(), 10); err != nil {
		t.Fatal(err)
	}
}

// TestRandomRequests are checked and carried out like any: each has an answer, or an error that is the client's fault.
func TestRandomRequests(t *testing.T) {
	m := start(t)
	fill(t, m)
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	kv := pb.NewKVClient(m.conn)
	answered := 0
	for range 2000 {
		for _, err := range []error{
			second(kv.Range(t.Context(), randomRange(random))),
			second(kv.Txn(t.Context(), randomTxn(random, 3))),
			second(kv.Put(t.Context(), randomPut(random))),
			second(kv.DeleteRange(t.Context(), randomDelete(random))),
		} {
			switch status.Code(err) {
			case codes.OK:
				answered++
			case codes.InvalidArgument, codes.OutOfRange, codes.NotFound:
			default:
				t.Fatal(err)
			}
		}
	}
	if answered < 2000 {
		t.Errorf("%d of 8000 requests answered: too few to mean anything", answered)
	}
}

func second[A any](_ A, err error) error { return err }

func randomKey(random *rand.Rand) []byte {
	switch random.IntN(12) {
	case 0:
		return nil
	case 1:
		return []byte{0}
	case 2:
		return []byte{0xff, 0xff}
	}
	return []byte{byte('a' + random.IntN(7))}
}

func randomEnd(random *rand.Rand) []byte {
	if random.IntN(2) == 0 {
		return nil
	}
	return randomKey(random)
}

func randomRevision(random *rand.Rand) int64 {
	switch random.IntN(8) {
	case 0:
		return []int64{-1, math.MaxInt64, math.MinInt64, 1}[random.IntN(4)]
	case 1:
		return random.Int64N(60)
	}
	return 0
}

func randomBool(random *rand.Rand) bool { return random.IntN(3) == 0 }

func randomRange(random *rand.Rand) *pb.RangeRequest {
	return &pb.RangeRequest{
		Key: randomKey(random), RangeEnd: randomEnd(random), Limit: randomRevision(random), Revision: randomRevision(random),
		SortOrder: pb.RangeRequest_SortOrder(random.IntN(4)), SortTarget: pb.RangeRequest_SortTarget(random.IntN(6)),
		Serializable: randomBool(random), KeysOnly: randomBool(random), CountOnly: randomBool(random),
		MinModRevision: randomRevision(random), MaxModRevision: randomRevision(random),
		MinCreateRevision: randomRevision(random), MaxCreateRevision: randomRevision(random),
	}
}

func randomPut(random *rand.Rand) *pb.PutRequest {
	r := &pb.PutRequest{Key: randomKey(random), PrevKv: randomBool(random), IgnoreLease: random.IntN(5) == 0, IgnoreValue: random.IntN(5) == 0}
	if !r.IgnoreValue || random.IntN(5) == 0 {
		r.Value = []byte{byte(random.IntN(256))}
	}
	if random.IntN(20) == 0 {
		r.Lease = random.Int64N(3)
	}
	return r
}

func randomDelete(random *rand.Rand) *pb.DeleteRangeRequest {
	return &pb.DeleteRangeRequest{Key: randomKey(random), RangeEnd: randomEnd(random), PrevKv: randomBool(random)}
}

func randomTxn(random *rand.Rand, depth int) *pb.TxnRequest {
	r := &pb.TxnRequest{}
	for range random.IntN(3) {
		c := &pb.Compare{Key: randomKey(random), Result: pb.Compare_CompareResult(random.IntN(5)), Target: pb.Compare_CompareTarget(random.IntN(6))}
		if random.IntN(3) == 0 {
			c.RangeEnd = randomEnd(random)
		}
		switch random.IntN(7) { // also one that does not fit the target, and none
		case 0:
			c.TargetUnion = &pb.Compare_Version{Version: randomRevision(random)}
		case 1:
			c.TargetUnion = &pb.Compare_CreateRevision{CreateRevision: randomRevision(random)}
		case 2:
			c.TargetUnion = &pb.Compare_ModRevision{ModRevision: randomRevision(random)}
		case 3:
			c.TargetUnion = &pb.Compare_Value{Value: []byte("v")}
		case 4:
			c.TargetUnion = &pb.Compare_Lease{Lease: randomRevision(random)}
		}
		r.Compare = append(r.Compare, c)
	}
	for range random.IntN(4) {
		r.Success = append(r.Success, randomOp(random, depth))
	}
	for range random.IntN(4) {
		r.Failure = append(r.Failure, randomOp(random, depth))
	}
	return r
}

func randomOp(random *rand.Rand, depth int) *pb.RequestOp {
	switch n := random.IntN(20); {
	case n == 0:
		return &pb.RequestOp{}
	case n < 8:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: randomRange(random)}}
	case n < 13:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: randomPut(random)}}
	case n < 17 || depth == 0:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: randomDelete(random)}}
	}
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: randomTxn(random, depth-1)}}
}
