package replicator

import (
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"
	"time"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/volume/control"
	"github.com/atollhq/atoll/pkg/volume/device"
)

// detachFlushTimeout bounds a flush that has nothing to do after a clean unmount.
const detachFlushTimeout = 10 * time.Second

func (r *replicator) accept(ctx context.Context, socket *net.UnixListener) {
	defer context.AfterFunc(ctx, func() { _ = socket.Close() })()
	for ctx.Err() == nil {
		conn, err := socket.AcceptUnix()
		if err == nil {
			r.workers.Go(func() { r.serve(ctx, control.NewConn(conn)) })
		} else if ctx.Err() == nil {
			r.log.Warn("cannot accept a control connection", "err", err)
			retry.Sleep(ctx, time.Second)
		}
	}
}

// serve handles one connection. A connection that breaks is no news: atoll has stopped, or has lost interest.
func (r *replicator) serve(ctx context.Context, conn *control.Conn) {
	defer conn.Release()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	var request control.Request
	if ctx.Err() != nil || conn.Send(control.Hello{Version: control.Version, Binary: r.binary}, nil) != nil {
		return
	}
	if _, err := conn.Receive(&request); err != nil {
		return
	}
	var err error
	var reply control.Reply
	switch request.Operation {
	case control.OpSession:
		r.session(ctx, conn)
		return
	case control.OpStop:
		if err = r.beginStopping(); err == nil || request.Force {
			err = nil
			defer r.stop()
		}
	case control.OpAttach:
		err = r.attach(conn, request)
	case control.OpFreeze, control.OpImport, control.OpResume, control.OpScrub:
		err = r.transfer(ctx, conn, request)
	case control.OpExamine:
		reply.Trouble = r.volumeTrouble()
	default:
		err = unknownOperation(request)
	}
	reply.Error = control.NewError(err)
	_ = conn.Send(reply, nil)
}

func unknownOperation(request control.Request) error {
	return fmt.Errorf("the replicator (protocol version %d) does not expect the operation %q here", control.Version, request.Operation)
}

func (r *replicator) session(ctx context.Context, conn *control.Conn) {
	ended, reported := make(chan struct{}), make(chan struct{})
	defer close(ended)
	r.mu.Lock()
	endLast := r.endSession
	r.endSession = func() {
		_ = conn.Close()
		<-ended
	}
	r.mu.Unlock()
	if endLast != nil {
		endLast()
	}
	reporting, stopReporting := context.WithCancel(ctx)
	go func() {
		defer close(reported)
		r.report(reporting, conn)
	}()
	for {
		var update control.Update
		if _, err := conn.Receive(&update); err != nil {
			break
		}
		if update.Desired != nil {
			r.apply(ctx, *update.Desired)
		}
		if update.Answer != nil {
			r.swaps.answer(*update.Answer)
		}
	}
	_ = conn.Close()
	stopReporting()
	<-reported
}

func (r *replicator) report(ctx context.Context, conn *control.Conn) {
	defer conn.Close()
	for conn.Send(control.Report{State: r.state(), Swaps: r.swaps.list()}, nil) == nil {
		// A resync changes the state many times a second.
		retry.Sleep(ctx, 5*time.Millisecond)
		if !loop.WaitUntil(ctx, r.changed, time.After(control.ReportInterval)) {
			return
		}
	}
}

func (r *replicator) beginStopping() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, v := range r.volumes {
		if v.engine != nil && v.engine.attachment != "" {
			return fmt.Errorf("volume %s: %w", id, control.ErrInUse)
		}
	}
	if r.transfers > 0 {
		return control.ErrInUse
	}
	r.stopping = true
	return nil
}

// engineOf returns the volume's engine. If exclusive is set, the engine must have no other writer. The caller holds mu.
func (r *replicator) engineOf(id string, exclusive bool) (*running, error) {
	v := r.volumes[id]
	switch {
	case r.stopping:
		return nil, errors.New("the replicator is stopping")
	case v == nil || v.engine == nil:
		return nil, control.ErrNotOwner
	case exclusive && (v.engine.attachment != "" || v.engine.importing):
		return nil, control.ErrInUse
	}
	return v.engine, nil
}

func (r *replicator) attach(conn *control.Conn, request control.Request) error {
	connection, ok := conn.TakeDescriptor()
	if !ok {
		return errors.New("the request carries no FUSE connection")
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	e, err := r.engineOf(request.Volume, true)
	if err == nil && request.Attachment == "" {
		err = errors.New("the request does not name the attachment")
	}
	if err != nil {
		_ = syscall.Close(connection)
		return err
	}
	e.attachment = request.Attachment
	r.notify()
	// Only the kernel can end a FUSE server, so nothing waits for this goroutine: it ends with the process at the
	// latest.
	go r.volumes[request.Volume].serveDevice(connection, e)
	return nil
}

func (v *volume) serveDevice(connection int, e *running) {
	v.log.Info("volume attached")
	if err := device.Serve(connection, timedVolume{e}, v.log); err != nil {
		v.log.Error("the device has failed", "err", err)
	}
	flushed := make(chan error, 1)
	go func() { flushed <- e.Flush() }()
	select {
	case err := <-flushed:
		v.log.Info("volume detached", "flushed", err == nil)
	case <-time.After(detachFlushTimeout):
		v.log.Info("volume detached", "flushed", false)
	}
	v.mu.Lock()
	e.attachment = ""
	v.mu.Unlock()
	loop.Wake(v.wake)
	v.notify()
}
