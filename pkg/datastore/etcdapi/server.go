package etcdapi

import (
	"context"
	"math"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
)

// etcd's defaults.
const (
	maxRequestBytes = 1536 << 10
	maxMessageBytes = maxRequestBytes + 512<<10 // with what surrounds a request
	minPing         = 5 * time.Second
	pingEvery       = 2 * time.Hour
	pingTimeout     = 20 * time.Second
)

// NewServer returns a gRPC server with etcd's limits, for clients or for the peer port. options are further ones.
func NewServer(options ...grpc.ServerOption) *grpc.Server {
	return grpc.NewServer(append([]grpc.ServerOption{
		grpc.ForceServerCodecV2(newCodec()),
		grpc.MaxRecvMsgSize(maxMessageBytes),
		// With fixed windows gRPC does not estimate the bandwidth, which takes a ping and its answer for most requests.
		grpc.StaticStreamWindowSize(maxMessageBytes),
		grpc.StaticConnWindowSize(4 * maxMessageBytes),
		grpc.WriteBufferSize(128 << 10), // a quarter of the system calls for a list; connections share these buffers
		grpc.MaxSendMsgSize(math.MaxInt32),
		grpc.MaxConcurrentStreams(math.MaxUint32),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: minPing}),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: pingEvery, Timeout: pingTimeout}),
		grpc.WaitForHandlers(true), // Stop returns when nobody uses the state any more
		grpc.ChainUnaryInterceptor(interceptUnary),
		grpc.ChainStreamInterceptor(interceptStream),
	}, options...)...)
}

// front is a service for clients. Others (health, those for peers) are served whatever the member is.
type front interface{ member() *API }

func (a *API) member() *API { return a }

// interceptUnary refuses what a learner does not serve, and what asks for a leader when there is none.
func interceptUnary(ctx context.Context, r any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	service, ok := info.Server.(front)
	if !ok {
		return handle(ctx, r)
	}
	a := service.member()
	if !servedByLearner(r) && a.learner() {
		return nil, rpctypes.ErrGRPCNotSupportedForLearner
	}
	if _, err := a.wantsLeader(ctx); err != nil {
		return nil, err
	}
	return handle(ctx, r)
}

func servedByLearner(r any) bool {
	switch r := r.(type) {
	case *pb.RangeRequest:
		return r.Serializable
	case *pb.StatusRequest:
		return true
	}
	return false
}

func (a *API) learner() bool {
	if a.LearnersServe {
		return false
	}
	if a.voter.Load() {
		return false
	}
	conf, me := a.State.ConfState(), a.identity.MemberID
	if slices.Contains(conf.Voters, me) {
		a.voter.Store(true)
	}
	return slices.Contains(conf.Learners, me)
}

// wantsLeader tells whether a client wants nothing to do with a member that has no leader. It is an error when that is so.
func (a *API) wantsLeader(ctx context.Context) (wanted bool, err error) {
	values := metadata.ValueFromIncomingContext(ctx, rpctypes.MetadataRequireLeaderKey)
	if len(values) == 0 || values[0] != rpctypes.MetadataHasLeader {
		return false, nil
	}
	if leader, _ := a.Group.Leader(); leader != 0 || a.degraded() {
		return true, nil
	}
	select { // etcd's client tries again at once, many times, and logs each
	case <-time.After(refusalPause):
	case <-ctx.Done():
	}
	if leader, _ := a.Group.Leader(); leader == 0 && !a.degraded() {
		return true, rpctypes.ErrGRPCNoLeader
	}
	return true, nil
}

func (a *API) degraded() bool { return a.Degraded != nil && a.Degraded() }

// refusalPause is how long a client waits to hear that there is no leader. One may be elected meanwhile.
const refusalPause = 300 * time.Millisecond

// interceptStream is interceptUnary for streams; one that asks for a leader ends when there is none any more.
func interceptStream(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	service, ok := srv.(front)
	if !ok {
		return handle(srv, stream)
	}
	a := service.member()
	if _, snapshot := srv.(*maintenanceServer); !snapshot && a.learner() {
		return rpctypes.ErrGRPCNotSupportedForLearner
	}
	wanted, err := a.wantsLeader(stream.Context())
	if err != nil {
		return err
	}
	if !wanted {
		return handle(srv, stream)
	}
	guarded := &guardedStream{ServerStream: stream}
	guarded.ctx, guarded.end = context.WithCancelCause(stream.Context())
	defer guarded.end(nil)
	a.guarded.Store(guarded, nil)
	defer a.guarded.Delete(guarded)
	return handle(srv, guarded)
}

// guardedStream can be ended from outside, with a reason. Handlers look at its context; Recv and Send end with the stream itself,
// once the handler has returned.
type guardedStream struct {
	grpc.ServerStream
	ctx context.Context
	end context.CancelCauseFunc
}

// Context implements grpc.ServerStream.
func (s *guardedStream) Context() context.Context { return s.ctx }

// endGuarded ends the streams that ask for a leader.
func (a *API) endGuarded() {
	a.guarded.Range(func(key, _ any) bool {
		key.(*guardedStream).end(rpctypes.ErrGRPCNoLeader)
		return true
	})
}

// streamEnd returns the error with which a stream ends whose context has ended. gone is for a client that has gone away.
func streamEnd(ctx context.Context, gone error) error {
	if cause := context.Cause(ctx); cause != ctx.Err() { //nolint:errorlint // the very value: nobody gave a reason
		return toGRPC(cause)
	}
	return gone
}
