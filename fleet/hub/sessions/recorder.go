package sessions

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/contract/session"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	kindRecording sites.Kind = "recording"        // a storedInfo, by its ID
	kindEvents    sites.Kind = "recording-events" // a storedChunk, by chunkName

	maxRecordingBytes = 16 << 20
	eventBytes        = 48 // what an event takes beside its data
	chunkBytes        = 256 << 10
	flushEvery        = time.Second // a crash of the hub loses no more
	storeTimeout      = 4 * time.Second
)

var errRecordingFull = remedy.Wrap(fmt.Errorf("the recording has reached its limit of %d MiB", maxRecordingBytes>>20),
	"open another shell; copy large files through a tunnel")

// Store is the part of the sites database that holds recordings.
type Store interface {
	Object(ctx context.Context, kind sites.Kind, name string) ([]byte, error)
	ObjectsBefore(ctx context.Context, kind sites.Kind, before, text string, limit int) ([]sites.LogEntry, error)
	AppendObjects(ctx context.Context, kind sites.Kind, entries []sites.LogEntry) error
	ChangeObject(ctx context.Context, kind sites.Kind, name string, change func(old []byte) ([]byte, error)) error
	TrimObjects(ctx context.Context, kind sites.Kind, before string, keep int) error
	DeleteObject(ctx context.Context, kind sites.Kind, name string) error
	Vacuum(ctx context.Context) error
}

func chunkName(id string, n int) string { return fmt.Sprintf("%s-%06d", id, n) }

// recorder records one shell. A nil recorder records nothing.
type recorder struct {
	store Store
	codec codec
	info  session.Recording

	mu                       sync.Mutex
	pending                  []session.Event
	pendingBytes, totalBytes int
	chunks                   int
}

func startRecording(ctx context.Context, store Store, c codec, site string, r session.Request, began time.Time) (*recorder, error) {
	rec := &recorder{store: store, codec: c, info: session.Recording{
		ID: r.ID, User: r.User, Site: site, Node: r.Node, Reason: r.Reason, Command: r.Command, Terminal: r.Terminal, Began: began.UTC(),
	}}
	return rec, rec.saveInfo(ctx)
}

// write outlives the session's context, so that the end of a revoked session is recorded too.
func write(ctx context.Context, do func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), storeTimeout)
	defer cancel()
	if err := do(ctx); err != nil {
		return remedy.Wrap(fmt.Errorf("record the shell: %w", err), "check the hub's database; no shell runs unrecorded")
	}
	return nil
}

func (r *recorder) saveInfo(ctx context.Context) error {
	return write(ctx, func(ctx context.Context) error {
		return r.store.ChangeObject(ctx, kindRecording, r.info.ID, func([]byte) ([]byte, error) { return r.codec.encodeInfo(r.info) })
	})
}

// add leaves out what is typed on a terminal: the echo shows commands, and passwords have none.
func (r *recorder) add(ctx context.Context, m session.Message) error {
	if r == nil || (m.Type == session.Stdin && r.info.Terminal != nil) {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	size := len(m.Data) + eventBytes
	if r.totalBytes += size; r.totalBytes > maxRecordingBytes {
		return errRecordingFull
	}
	r.pending = append(r.pending, session.Event{After: time.Since(r.info.Began), Message: m})
	if r.pendingBytes += size; r.pendingBytes < chunkBytes {
		return nil
	}
	return r.flushLocked(ctx)
}

func (r *recorder) flush(ctx context.Context) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.flushLocked(ctx)
}

func (r *recorder) flushLocked(ctx context.Context) error {
	if r.pendingBytes == 0 {
		return nil
	}
	return write(ctx, func(ctx context.Context) error {
		name := chunkName(r.info.ID, r.chunks)
		body, err := r.codec.encodeChunk(name, r.pending)
		if err == nil {
			err = r.store.AppendObjects(ctx, kindEvents, []sites.LogEntry{{Name: name, Body: body}})
		}
		if err == nil {
			r.pending, r.pendingBytes = nil, 0
			r.chunks++
		}
		return err
	})
}

func (r *recorder) flushUntil(ctx context.Context, done <-chan struct{}, failed func(error)) {
	for r != nil {
		select {
		case <-done:
			return
		case <-time.After(flushEvery):
		}
		if err := r.flush(ctx); err != nil {
			failed(err)
			return
		}
	}
}

func (r *recorder) finish(ctx context.Context, outcome string) error {
	if r == nil {
		return nil
	}
	err := r.flush(ctx)
	if err != nil {
		outcome += "; the end is missing from the recording"
	}
	r.info.Ended, r.info.Outcome = time.Now().UTC(), outcome
	return errors.Join(err, r.saveInfo(ctx))
}
