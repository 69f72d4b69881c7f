package etcdapi

import (
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/datastore/group"
	"github.com/atollhq/atoll/pkg/datastore/lease"
	"github.com/atollhq/atoll/pkg/datastore/state"
)

// known pairs the errors of the other parts with those that etcd gives for the same.
var known = []struct{ is, grpc error }{
	{group.ErrNoLeader, rpctypes.ErrGRPCNoLeader},
	{group.ErrNotLeader, rpctypes.ErrGRPCNotLeader},
	{group.ErrTimeout, rpctypes.ErrGRPCTimeout},
	{group.ErrTooMany, rpctypes.ErrGRPCRequestTooManyRequests},
	{group.ErrTooLarge, rpctypes.ErrGRPCRequestTooLarge},
	{group.ErrStopped, rpctypes.ErrGRPCStopped},
	{group.ErrRemoved, rpctypes.ErrGRPCStopped},
	{group.ErrDisk, rpctypes.ErrGRPCStopped},
	{lease.ErrNotLeader, rpctypes.ErrGRPCNotLeader},
	{state.ErrClosed, rpctypes.ErrGRPCStopped},
	{state.ErrReset, rpctypes.ErrGRPCTimeout}, // of a write: it has taken effect, but the answer is gone
	{rpctypes.ErrLeaseNotFound, rpctypes.ErrGRPCLeaseNotFound},
}

// toGRPC returns an error as etcd would give it to a client.
func toGRPC(err error) error {
	if err == nil {
		return nil
	}
	var answered interface{ GRPCStatus() *status.Status }
	if errors.As(err, &answered) {
		return answered.GRPCStatus().Err() // without what was wrapped around it: clients compare texts
	}
	for _, k := range known {
		if errors.Is(err, k.is) {
			return k.grpc
		}
	}
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return err // gRPC knows these
	}
	switch {
	case errors.Is(err, group.ErrBusy):
		return status.Error(codes.Unavailable, forPeople(err))
	case errors.Is(err, group.ErrChange):
		return status.Error(codes.FailedPrecondition, forPeople(err))
	case errors.Is(err, state.ErrDamaged):
		return status.Error(codes.DataLoss, forPeople(err))
	}
	return status.Error(codes.Unknown, err.Error())
}

// forPeople is the text of an error that a person will read, with what can be done about it.
func forPeople(err error) string {
	text := err.Error()
	if try := remedy.Of(err); try != "" {
		text += "; try: " + try
	}
	return text
}
