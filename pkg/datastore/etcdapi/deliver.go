package etcdapi

import (
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/atollhq/atoll/pkg/datastore/state"
)

// eventBytes bounds the events, without previous values, of one message. One revision may be larger: it is never split, unless the
// client has asked for fragments.
const eventBytes = 512 << 10

// advance sends one message's worth of events to the next watch of the stream that is due. more tells that there may be more.
func (t *stream) advance() (more bool, err error) {
	w, after := t.hub.next(t, t.limit)
	if w == nil {
		return false, nil
	}
	events, through, err := t.api.State.Events(t.ctx, after, w.key, w.end, eventBytes)
	if t.limit > 0 && through > t.limit {
		through = t.limit
		events = slices.DeleteFunc(events, func(e *state.Event) bool { return e.KV.ModRevision > through })
	}
	if err != nil {
		err = t.unreadable(err)
	} else {
		err = t.deliver(w, events, through)
	}
	switch {
	case err == nil:
		t.hub.sent(w, through)
	case errors.Is(err, state.ErrReset):
		t.hub.sent(w, after) // the state was replaced while it was read: again
	case errors.Is(err, state.ErrCompacted):
		_, compacted := t.api.State.Revision()
		return true, t.end(w, &pb.WatchResponse{CompactRevision: compacted})
	default:
		return false, err
	}
	return true, nil
}

// deliver sends those events that the watch did not exclude.
func (t *stream) deliver(w *watch, events []*state.Event, through int64) error {
	out := make([]mvccpb.Event, 0, len(events))
	_, compacted := t.api.State.Revision()
	for _, e := range events {
		if w.drops(e.Type) {
			continue
		}
		event := mvccpb.Event{Type: e.Type, Kv: e.KV}
		if w.prevKV && !e.Created() && e.KV.ModRevision > compacted { // what is compacted is gone for all, also where another watch has just had it
			previous, err := t.api.State.Previous(t.ctx, e)
			if err != nil && !errors.Is(err, state.ErrCompacted) { // gone: etcd leaves it out
				return t.unreadable(err)
			}
			event.PrevKv = previous
		}
		out = append(out, event)
	}
	if len(out) == 0 {
		return nil
	}
	w.silent, t.sent = false, max(t.sent, through)
	response := &pb.WatchResponse{WatchId: w.id, Events: make([]*mvccpb.Event, len(out))}
	for i := range out {
		response.Events[i] = &out[i]
	}
	if !w.fragment {
		return t.send(through, response)
	}
	return t.sendFragments(through, response)
}

// sendFragments sends a message in parts of at most maxMessageBytes, or of one event.
func (t *stream) sendFragments(through int64, r *pb.WatchResponse) error {
	const around = 64 // a header, the watch's id, and flags
	for events := r.Events; ; {
		size, n := around, 0
		for n < len(events) {
			// A field within a message takes a tag and a length of up to five bytes.
			if size += proto.Size(events[n]) + 6; size > maxMessageBytes && n > 0 {
				break
			}
			n++
		}
		part := &pb.WatchResponse{WatchId: r.WatchId, Events: events[:n], Fragment: n < len(events)}
		if err := t.send(through, part); err != nil || !part.Fragment {
			return err
		}
		events = events[n:]
	}
}

// unreadable is the end of a stream whose events cannot be read, for a reason that is this member's. The client is told to go on
// with another one.
func (t *stream) unreadable(err error) error {
	for _, ordinary := range []error{state.ErrCompacted, state.ErrReset, state.ErrClosed} {
		if t.ctx.Err() != nil || errors.Is(err, ordinary) {
			return err
		}
	}
	t.api.Log.Error("events cannot be read for a watch", "err", err)
	return status.Error(codes.Unavailable, fmt.Sprintf("etcdserver: events cannot be read: %v", err))
}
