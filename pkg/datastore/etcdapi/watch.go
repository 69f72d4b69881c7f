package etcdapi

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// watchServer is etcd's Watch service.
type watchServer struct {
	pb.UnimplementedWatchServer
	*API
}

// stream is one client's connection with its watches. One goroutine receives, another does everything else: it alone sends and
// changes the watches, so that messages come in an order that makes sense.
type stream struct {
	api      *API
	hub      *Hub
	conn     pb.Watch_WatchServer
	ctx      context.Context // the connection's
	requests chan *pb.WatchRequest
	received chan error    // why no more requests come
	wake     chan struct{} // something is due, or the hub has moved

	watches map[int64]*watch // changed with the hub's mu held, by this stream's goroutine alone
	due     []*watch         // guarded by the hub's mu
	nextID  int64
	wanted  int64            // revision that a progress message has to reach before it is sent; 0: none was asked for
	later   int64            // the same, asked for since: it must not push back the first, or a busy stream would never answer
	sent    int64            // up to here events were sent to some watch: progress of all does not go back behind it
	limit   int64            // no events from after it are sent before the progress message; 0: no limit
	ticks   <-chan time.Time // nil until a watch wants progress messages

	standing standingProgress
}

// Reasons for a watch that is not made, as in etcd.
const (
	reasonDuplicate = "mvcc: duplicate watch ID provided on the WatchStream"
	reasonEmpty     = "mvcc: watcher range is empty"
)

// Watch implements pb.WatchServer.
func (s *watchServer) Watch(conn pb.Watch_WatchServer) error {
	t := &stream{
		api: s.API, hub: s.Hub, conn: conn, ctx: conn.Context(), watches: map[int64]*watch{},
		requests: make(chan *pb.WatchRequest), received: make(chan error, 1), wake: make(chan struct{}, 1),
	}
	t.hub.join(t)
	defer t.hub.leave(t)
	done := make(chan struct{})
	defer close(done)
	go t.receive(done) // ends soon after this returns, which is what makes Recv return; it cannot be waited for here
	err := t.serve()
	if t.ctx.Err() != nil {
		return streamEnd(t.ctx, rpctypes.ErrGRPCWatchCanceled)
	}
	return toGRPC(err)
}

// receive hands requests over. A client that has said that it sends no more still gets events.
func (t *stream) receive(done <-chan struct{}) {
	for {
		r, err := t.conn.Recv()
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			t.received <- err
			return
		}
		select {
		case t.requests <- r:
		case <-done:
			return
		}
	}
}

// serve runs until the stream ends.
func (t *stream) serve() error {
	for {
		more, err := t.advance()
		if err != nil {
			return err
		}
		if more {
			t.nudge() // not in a loop of its own: requests come in between
		}
		t.renewProgress()
		if err := t.answerProgress(); err != nil {
			return err
		}
		select {
		case <-t.wake:
		case r := <-t.requests:
			err = t.handle(r)
		case <-t.ticks:
			err = t.tick()
		case err = <-t.received:
		case <-t.ctx.Done():
			err = t.ctx.Err()
		}
		if err != nil {
			return err
		}
	}
}

// nudge has serve look for work. It never blocks.
func (t *stream) nudge() {
	select {
	case t.wake <- struct{}{}:
	default:
	}
}

func (t *stream) handle(r *pb.WatchRequest) error {
	switch r := r.RequestUnion.(type) {
	case *pb.WatchRequest_CreateRequest:
		if r.CreateRequest != nil {
			return t.create(r.CreateRequest)
		}
	case *pb.WatchRequest_CancelRequest:
		if w := t.watches[r.CancelRequest.GetWatchId()]; r.CancelRequest != nil && w != nil {
			return t.end(w, &pb.WatchResponse{})
		}
	case *pb.WatchRequest_ProgressRequest:
		current, _ := t.api.State.Revision()
		t.standing.until = time.Now().Add(progressStands)
		if t.wanted == 0 {
			t.wanted = current
		} else {
			t.later = current
		}
	}
	return nil
}

// create makes a watch and tells the client, who hears of no event before that.
func (t *stream) create(r *pb.WatchCreateRequest) error {
	w := &watch{
		id: r.WatchId, stream: t, key: r.Key, end: r.RangeEnd, start: r.StartRevision,
		noPut:    slices.Contains(r.Filters, pb.WatchCreateRequest_NOPUT),
		noDelete: slices.Contains(r.Filters, pb.WatchCreateRequest_NODELETE),
		prevKV:   r.PrevKv, fragment: r.Fragment, progress: r.ProgressNotify, silent: true,
	}
	if len(w.key) == 0 {
		w.key = []byte{0} // the smallest key
	}
	refusal := ""
	switch _, some := interval(w.key, w.end); {
	case w.start < 0:
		refusal = rpctypes.ErrCompacted.Error()
	case !some:
		refusal = reasonEmpty
	case w.id != clientv3.AutoWatchID && t.watches[w.id] != nil:
		refusal = reasonDuplicate
	}
	if refusal != "" {
		return t.send(0, &pb.WatchResponse{WatchId: clientv3.InvalidWatchID, Created: true, Canceled: true, CancelReason: refusal})
	}
	if w.id == clientv3.AutoWatchID {
		for t.watches[t.nextID] != nil {
			t.nextID++
		}
		w.id = t.nextID
		t.nextID++
	}
	t.limit = 0 // it may have a long way to go, for which the others should not wait
	if w.progress && t.ticks == nil {
		every := t.api.ProgressEvery
		// Not all streams at the same moment: clients often come all at once.
		t.ticks = time.Tick(every + rand.N(every/10+1))
	}
	return t.send(t.hub.add(w), &pb.WatchResponse{WatchId: w.id, Created: true})
}

// end takes a watch off the stream and tells the client.
func (t *stream) end(w *watch, r *pb.WatchResponse) error {
	t.hub.remove(w)
	r.WatchId, r.Canceled = w.id, true
	return t.send(0, r)
}

// answerProgress sends the progress message that was asked for, as soon as every watch of the stream has got as far as the state
// was when it was asked for. Its revision is the one that all watches have reached: never one whose events were not sent. It is for all watches,
// so it must not be behind what one of them was sent already: then the others go up to there first, and none goes further. They do not have to
// run after one another, and writes without end do not put the message off.
func (t *stream) answerProgress() error {
	for t.wanted != 0 {
		if len(t.watches) == 0 {
			t.wanted, t.later, t.limit = 0, 0, 0 // nobody to tell
			return nil
		}
		revision, reached := t.hub.progress(t, max(t.wanted, t.limit))
		if !reached {
			return nil
		}
		if revision < t.sent {
			t.limit = t.sent
			t.nudge()
			continue
		}
		t.wanted, t.limit = 0, 0
		t.nudge() // for those that were held back
		if t.later > revision {
			t.wanted = t.later
		}
		t.later, t.standing.answered = 0, revision
		if err := t.send(revision, &pb.WatchResponse{WatchId: clientv3.InvalidWatchID}); err != nil {
			return err
		}
	}
	return nil
}

// tick sends progress to the watches that want it and had no events since the last time.
func (t *stream) tick() error {
	for _, w := range t.watches {
		if w.progress && w.silent {
			if revision, ok := t.hub.caughtUp(w); ok {
				if err := t.send(revision, &pb.WatchResponse{WatchId: w.id}); err != nil {
					return err
				}
			}
		}
		w.silent = true
	}
	return nil
}

// send sends a message with a header; revision 0 is the present one.
func (t *stream) send(revision int64, r *pb.WatchResponse) error {
	r.Header = t.api.header(revision)
	return t.conn.Send(r)
}
