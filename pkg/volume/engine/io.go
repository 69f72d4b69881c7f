package engine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/atollhq/atoll/pkg/volume/peer"
	"github.com/atollhq/atoll/pkg/volume/record"
	"github.com/atollhq/atoll/pkg/volume/store"
)

// maxDiscard bounds the time for which one discard holds up other writes, in bytes.
const maxDiscard = 64 << 20

// errNoSource means that the last synced link has ended. The engine then opens the volume again or stops.
var errNoSource = errors.New("no current copy is in reach")

// change is a write, or a discard if data is nil.
type change struct {
	data        []byte
	off, length int64
}

func (c change) applyTo(l *link, wait bool) error {
	if c.data == nil {
		return l.Discard(c.off, c.length, wait)
	}
	return l.Write(c.data, c.off, wait)
}

// WriteAt writes whole blocks. They are durable after the next Flush. p is not used after WriteAt returns.
func (e *Engine) WriteAt(p []byte, off int64) (int, error) {
	if err := e.checkRange(off, int64(len(p))); err != nil {
		return 0, err
	}
	for done := 0; done < len(p); done += peer.MaxPayload {
		data := p[done:min(done+peer.MaxPayload, len(p))]
		if err := e.apply(change{data: data, off: off + int64(done)}); err != nil {
			return done, err
		}
	}
	return len(p), nil
}

// Discard makes whole blocks read as zeros and frees their space. That is durable after the next Flush.
func (e *Engine) Discard(off, length int64) error {
	err := e.checkRange(off, length)
	for end := off + length; err == nil && off < end; off += maxDiscard {
		err = e.apply(change{off: off, length: min(maxDiscard, end-off)})
	}
	return err
}

func (e *Engine) checkRange(off, length int64) error {
	size := e.Size()
	if off < 0 || length < 0 || (off|length)%store.BlockSize != 0 || length > size-off {
		return fmt.Errorf("%d bytes at offset %d of %d: %w", length, off, size, store.ErrRange)
	}
	return nil
}

// apply repeats a change until a synced copy has taken it. It waits without holding order, which a resync needs.
func (e *Engine) apply(c change) error {
	waitingForSpace := false
	for {
		e.mu.Lock()
		for e.err == nil && !e.writable() {
			e.changed.Wait()
		}
		err := e.err
		e.mu.Unlock()
		if err == nil {
			err = e.broadcast(c)
		}
		switch {
		case errors.Is(err, errNoSource):
		case errors.Is(err, store.ErrFull):
			if !waitingForSpace {
				waitingForSpace = true
				e.update(func() { e.full++ })
				defer e.update(func() { e.full-- })
			}
			time.Sleep(e.cfg.Timeout / 8)
		default:
			return err
		}
	}
}

// broadcast waits for one synced copy to take the change and only then queues it for the others. So a completed write
// is always in some synced copy, and a write that fits on no disk costs no copy its place.
func (e *Engine) broadcast(c change) error {
	e.order.Lock()
	defer e.order.Unlock()
	e.mu.Lock()
	links, synced, opened := e.links, e.synced, e.opened
	e.mu.Unlock()
	if !opened {
		return errNoSource
	}
	result := errNoSource
	for i, primary := range synced {
		if err := c.applyTo(primary, true); errors.Is(err, store.ErrFull) && !primary.ended() {
			result = err
			continue
		} else if err != nil {
			e.drop(primary, err)
			continue
		}
		for _, full := range synced[:i] {
			e.drop(full, store.ErrFull)
		}
		for _, l := range links {
			if l == primary {
				continue
			}
			if err := c.applyTo(l, false); err != nil {
				e.drop(l, err)
			}
		}
		e.written.Add(1)
		return nil
	}
	return result
}

// Flush returns once every write and discard that returned before it is durable on every current copy.
func (e *Engine) Flush() error {
	target := e.written.Load()
	e.flushMu.Lock()
	defer e.flushMu.Unlock()
	e.mu.Lock()
	defer e.mu.Unlock()
	for e.err == nil && e.flushed < target {
		if !e.writable() {
			e.changed.Wait()
			continue
		}
		durable := e.waited[0].durable
		for _, l := range e.waited[1:] {
			durable = min(durable, l.durable)
		}
		if durable >= target {
			e.flushed = durable
			break
		}
		synced := e.synced
		e.mu.Unlock()
		e.flush(synced)
		e.mu.Lock()
	}
	return e.err
}

// flush flushes synced links in parallel, and drops those that fail.
func (e *Engine) flush(synced []*link) {
	upTo := e.written.Load()
	var buf [2 * record.MaxCopies]peer.Flushing
	flushes := buf[:0]
	for _, l := range synced {
		flushes = append(flushes, l.BeginFlush())
	}
	for i, l := range synced {
		e.awaitFlush(l, flushes[i], synced, flushes[i+1:])
		if err := flushes[i].Wait(); err != nil {
			e.drop(l, err)
			continue
		}
		e.mu.Lock()
		l.durable = max(l.durable, upTo)
		e.mu.Unlock()
	}
}

// ReadAt reads whole blocks. A block that fails its checksum is read from another copy and repaired.
// Errors: store.ErrChecksum if no copy in reach has the block.
func (e *Engine) ReadAt(p []byte, off int64) (int, error) {
	if err := e.checkRange(off, int64(len(p))); err != nil {
		return 0, err
	}
	for done := 0; done < len(p); done += peer.MaxPayload {
		if err := e.read(p[done:min(done+peer.MaxPayload, len(p))], off+int64(done)); err != nil {
			return done, err
		}
	}
	return len(p), nil
}

func (e *Engine) read(p []byte, off int64) error {
	for {
		source, err := e.awaitSource()
		if err != nil {
			return err
		}
		switch err = source.Read(p, off); {
		case err == nil:
			return nil
		case !errors.Is(err, store.ErrChecksum):
			e.drop(source, err)
			continue
		}
		e.order.Lock()
		lost, err := e.salvage(p, off)
		e.order.Unlock()
		switch {
		case err != nil:
		case len(lost) > 0:
			return fmt.Errorf("no copy in reach has the block at offset %d: %w", lost[0], store.ErrChecksum)
		default:
			return nil
		}
	}
}

func (e *Engine) awaitSource() (*link, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for e.err == nil && (!e.opened || len(e.synced) == 0) {
		e.changed.Wait()
	}
	if e.err != nil {
		return nil, e.err
	}
	return e.synced[0], nil
}

// Freeze returns a view of the volume between two writes. It waits until this node's copy is up to date.
func (e *Engine) Freeze(ctx context.Context) (*store.View, error) {
	for {
		var local *link
		if err := e.await(ctx, func() bool {
			if i := slices.IndexFunc(e.synced, e.isLocal); e.opened && i >= 0 {
				local = e.synced[i]
			}
			return local != nil || !e.record.Placed(e.cfg.Node)
		}); err != nil {
			return nil, err
		}
		if local == nil {
			return nil, fmt.Errorf("freeze volume %s: its owner %s has no copy", e.cfg.Record.ID, e.cfg.Node)
		}
		e.order.Lock()
		view, err := local.Freeze()
		e.order.Unlock()
		if err == nil || !local.ended() {
			return view, err
		}
		e.drop(local, err)
	}
}
