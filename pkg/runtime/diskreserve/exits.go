package diskreserve

import (
	"context"
	"fmt"
	"time"

	apievents "github.com/containerd/containerd/api/events"
	events "github.com/containerd/containerd/api/services/events/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"

	"github.com/atollhq/atoll/internal/retry"
)

// watchExits calls exited for each container that ends, until ctx ends. The call comes before containerd's write, which
// follows the deletion of the task. Each new connection counts as an exit, since one may have been missed.
func watchExits(ctx context.Context, socket string, exited func()) error {
	for ok := true; ok; ok = retry.Sleep(ctx, time.Second) {
		conn, err := grpc.NewClient("unix://"+socket, grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			return fmt.Errorf("connect to containerd: %w", err)
		}
		follow(ctx, conn, exited)
		_ = conn.Close()
	}
	return nil
}

// follow returns on any error. containerd's own component reports a daemon that is down.
func follow(ctx context.Context, conn *grpc.ClientConn, exited func()) {
	stream, err := events.NewEventsClient(conn).Subscribe(ctx, &events.SubscribeRequest{Filters: []string{`topic=="/tasks/exit"`}})
	if err != nil {
		return
	}
	exited()
	for {
		envelope, err := stream.Recv()
		if err != nil {
			return
		}
		var exit apievents.TaskExit
		err = proto.Unmarshal(envelope.GetEvent().GetValue(), &exit)
		if err == nil && exit.ID == exit.ContainerID { // not a probe's process
			exited()
		}
	}
}
