package peer

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/pkg/volume/store"
)

// Session is an owner's use of one copy. Its methods may be called concurrently, and pass on the errors of package
// store. Offsets and lengths are in bytes and multiples of store.BlockSize.
type Session struct {
	slot   *slot   // of a copy on this node
	client *client // of a copy on another node

	reason atomic.Pointer[error]
	done   chan struct{}
	silent atomic.Bool
}

// End ends the session with a reason, unless it has ended before. Waiting calls return.
func (s *Session) End(reason error) {
	if !s.reason.CompareAndSwap(nil, &reason) {
		return
	}
	close(s.done)
	if s.client != nil {
		hangUp(s.client.conn)
	}
}

// Done is closed when the session has ended.
func (s *Session) Done() <-chan struct{} { return s.done }

// Err returns why the session has ended, or nil.
func (s *Session) Err() error {
	if reason := s.reason.Load(); reason != nil {
		return *reason
	}
	return nil
}

func (s *Session) do(h header, payload, out []byte) (int, error) {
	if s.slot != nil {
		return s.slot.apply(s, h, payload, out)
	}
	return s.client.wait(s.client.send(h, payload, out))
}

func (s *Session) command(h header, payload []byte) error {
	_, err := s.do(h, payload, nil)
	return err
}

// Write writes at most MaxPayload bytes. Without wait the request may only be queued, and a failure ends the session.
// p is not used after Write returns.
func (s *Session) Write(p []byte, off int64, wait bool) error {
	return s.command(header{op: opWrite, silent: !wait, a: uint64(off)}, p)
}

// Discard makes a range read as zeros. wait is as for Write.
func (s *Session) Discard(off, length int64, wait bool) error {
	return s.command(header{op: opDiscard, silent: !wait, a: uint64(off), b: uint64(length)}, nil)
}

// Flushing is a flush that has been requested.
type Flushing struct {
	session *Session
	call    *call
}

// BeginFlush asks the copy to make all earlier requests durable. A copy on this node does so only in Wait, so that one
// goroutine can flush all copies in parallel: begin on all, then wait for the local one first.
func (s *Session) BeginFlush() Flushing {
	if s.slot != nil {
		return Flushing{session: s}
	}
	return Flushing{session: s, call: s.client.send(header{op: opFlush}, nil, nil)}
}

// Await returns true once Wait would not wait for another node, or false if timeout fires first.
func (f Flushing) Await(timeout <-chan time.Time) bool {
	if f.call == nil {
		return true
	}
	select {
	case <-f.call.done:
		f.call.done <- struct{}{} // for Wait
		return true
	case <-timeout:
		return false
	}
}

// Succeeded reports whether another node has already confirmed the flush.
func (f Flushing) Succeeded() bool {
	return f.call != nil && len(f.call.done) > 0 && f.Await(nil) && f.call.err == nil
}

// Wait returns the flush's result. It must be called once.
func (f Flushing) Wait() error {
	if f.call == nil {
		return f.session.command(header{op: opFlush}, nil)
	}
	_, err := f.session.client.wait(f.call)
	return err
}

// Read reads and verifies at most MaxPayload bytes.
func (s *Session) Read(p []byte, off int64) error {
	n, err := s.do(header{op: opRead, a: uint64(off), b: uint64(len(p))}, nil, p)
	if err == nil && n != len(p) {
		err = fmt.Errorf("%w: read %d bytes instead of %d", errMalformed, n, len(p))
	}
	return err
}

// Digests returns the digests of at most MaxDigests regions.
func (s *Session) Digests(first, count int64) ([]uint64, error) {
	digests, err := s.numbers(header{op: opDigests, a: uint64(first), b: uint64(count)}, count)
	if err == nil && int64(len(digests)) != count {
		return nil, fmt.Errorf("%w: %d digests instead of %d", errMalformed, len(digests), count)
	}
	return digests, err
}

// Checksums returns the stored checksums of a region's blocks.
func (s *Session) Checksums(region int64) ([]uint64, error) {
	return s.numbers(header{op: opChecksums, a: uint64(region)}, store.RegionBlocks)
}

// Verify reads a region from the disk and returns the offsets of the blocks that do not match their checksums.
func (s *Session) Verify(region int64) ([]uint64, error) {
	return s.numbers(header{op: opVerify, a: uint64(region)}, store.RegionBlocks)
}

func (s *Session) numbers(h header, limit int64) ([]uint64, error) {
	out := make([]byte, 8*limit)
	n, err := s.do(h, nil, out)
	if err != nil {
		return nil, err
	}
	numbers := make([]uint64, n/8)
	for i := range numbers {
		numbers[i] = binary.BigEndian.Uint64(out[8*i:])
	}
	return numbers, nil
}

// Grow durably extends the copy to size, unless it is as large already.
func (s *Session) Grow(size int64) error { return s.command(header{op: opGrow, a: uint64(size)}, nil) }

// SetChecksum sets a block's checksum without its data, so that reading the block fails unless the data matches.
func (s *Session) SetChecksum(off int64, sum uint64) error {
	return s.command(header{op: opSetChecksum, a: uint64(off), b: sum}, nil)
}

// BeginResync durably marks the copy as partial.
func (s *Session) BeginResync() error { return s.command(header{op: opBeginResync}, nil) }

// EndResync flushes the copy and then marks it as no longer partial.
func (s *Session) EndResync() error { return s.command(header{op: opEndResync}, nil) }

// Stamp flushes the copy and then durably stamps it with epoch, which it also promises.
func (s *Session) Stamp(epoch uint64) error { return s.command(header{op: opStamp, a: epoch}, nil) }

// Freeze returns a frozen view of a copy on this node.
func (s *Session) Freeze() (*store.View, error) {
	if s.slot == nil {
		return nil, errors.New("only a copy on this node can be frozen")
	}
	s.slot.gate.RLock()
	defer s.slot.gate.RUnlock()
	if err := s.Err(); err != nil {
		return nil, err
	}
	return s.slot.copy.Freeze()
}
