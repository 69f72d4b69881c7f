package peer

import (
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"net"
	"sync"

	"github.com/atollhq/atoll/pkg/volume/record"
	"github.com/atollhq/atoll/pkg/volume/store"
)

// Copy is what a Host needs of a *store.Copy.
type Copy interface {
	Meta() store.Meta
	Err() error
	PromiseWithNote(epoch uint64, note string) error
	ReadAt(p []byte, off int64) (int, error)
	WriteAt(p []byte, off int64) (int, error)
	Discard(off, length int64) error
	Flush() error
	Grow(size int64) error
	Digests(first, count int64) ([]uint64, error)
	Checksums(region int64) ([]uint64, error)
	SetChecksum(off int64, sum uint64) error
	Verify(region int64) ([]int64, error)
	Freeze() (*store.View, error)
}

// Welcome describes a copy to an owner.
type Welcome struct {
	Marks record.Marks `json:"marks"`
	Size  int64        `json:"size"` // bytes
}

// Host holds the copies of one node and admits owners to them.
type Host struct {
	// Divert, if set before Serve, sees each new connection first, and returns true if it has served it.
	Divert func(context.Context, net.Conn) bool

	node    string
	log     *slog.Logger
	buffers sync.Pool // of *[MaxPayload]byte

	mu    sync.Mutex
	slots map[string]*slot // by volume
}

// slot is one copy and the session that may use it.
type slot struct {
	copy Copy

	// gate is held for reading by every request. So no request of an old session is in progress once a new one is in.
	gate    sync.RWMutex
	session *Session
	removed bool
}

// NewHost returns the host of the named node, without copies.
func NewHost(node string, log *slog.Logger) *Host {
	h := &Host{node: node, log: log, slots: map[string]*slot{}}
	h.buffers.New = func() any { return new([MaxPayload]byte) }
	return h
}

// Add offers a copy to the volume's owner, in place of any earlier one.
func (h *Host) Add(volume string, c Copy) { h.replace(volume, &slot{copy: c}) }

// Remove withdraws a copy. When Remove returns the copy is no longer in use, and the caller may close it.
func (h *Host) Remove(volume string) { h.replace(volume, nil) }

func (h *Host) replace(volume string, next *slot) {
	if old := h.slot(volume); old != nil {
		old.gate.Lock()
		old.removed = true
		if old.session != nil {
			old.session.End(ErrNoCopy)
		}
		old.gate.Unlock()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.slots[volume] = next; next == nil {
		delete(h.slots, volume)
	}
}

func (h *Host) slot(volume string) *slot {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.slots[volume]
}

// Probe describes this node's copy of a volume without disturbing its session. Errors: ErrNoCopy.
func (h *Host) Probe(volume string) (Welcome, error) {
	s := h.slot(volume)
	if s == nil {
		return Welcome{}, ErrNoCopy
	}
	return s.describe()
}

func (s *slot) describe() (Welcome, error) {
	if err := s.copy.Err(); err != nil {
		return Welcome{}, fmt.Errorf("%w: %w", ErrNoCopy, err)
	}
	meta := s.copy.Meta()
	return Welcome{Marks: MarksOf(meta), Size: meta.Size}, nil
}

// Attach ends the session on this node's copy of a volume, promises epoch and begins a new session.
// Errors: ErrStale, ErrNoCopy.
func (h *Host) Attach(volume string, epoch uint64) (*Session, Welcome, error) {
	s := h.slot(volume)
	if s == nil {
		return nil, Welcome{}, ErrNoCopy
	}
	s.gate.Lock()
	defer s.gate.Unlock()
	if s.removed {
		return nil, Welcome{}, ErrNoCopy
	}
	w, err := s.describe()
	if err != nil {
		return nil, Welcome{}, err
	}
	if epoch < w.Marks.Promised {
		return nil, Welcome{}, fmt.Errorf("%w: epoch %d is below %d", ErrStale, epoch, w.Marks.Promised)
	}
	if s.session != nil && epoch > w.Marks.Promised {
		s.session.End(ErrStale)
	} else if s.session != nil {
		s.session.End(ErrEnded)
	}
	// A blank copy lacks everything until its first resync has ended.
	w.Marks.Partial = w.Marks.Partial || w.Marks.Promised == 0
	w.Marks.Promised = epoch
	if err := setMarks(s.copy, w.Marks); err != nil {
		return nil, Welcome{}, err
	}
	s.session = &Session{slot: s, done: make(chan struct{})}
	return s.session, w, nil
}

// noteVersion begins a copy's note. A byte for Partial and eight for Stamp follow; later versions may append more.
const noteVersion = 1

// MarksOf returns the marks in a copy's metadata.
func MarksOf(meta store.Meta) record.Marks {
	marks := record.Marks{Promised: meta.Epoch}
	if note := []byte(meta.Note); len(note) >= 10 && note[0] == noteVersion {
		marks.Partial, marks.Stamp = note[1] != 0, binary.BigEndian.Uint64(note[2:])
	}
	return marks
}

func setMarks(c Copy, marks record.Marks) error {
	note := []byte{noteVersion, 0}
	if marks.Partial {
		note[1] = 1
	}
	return c.PromiseWithNote(marks.Promised, string(binary.BigEndian.AppendUint64(note, marks.Stamp)))
}

// apply carries out one request of session and returns the length of the result in out.
func (s *slot) apply(session *Session, h header, payload, out []byte) (int, error) {
	s.gate.RLock()
	defer s.gate.RUnlock()
	if err := session.Err(); err != nil {
		return 0, err
	}
	n, err := execute(s.copy, h, payload, out)
	if err != nil && h.silent {
		session.End(err) // later requests would build on one that did not happen
	}
	return n, err
}

// execute relies on the store to refuse offsets and lengths that are out of range.
func execute(c Copy, h header, payload, out []byte) (int, error) {
	a, b := int64(h.a), int64(h.b)
	switch h.op {
	case opWrite:
		_, err := c.WriteAt(payload, a)
		return 0, err
	case opDiscard:
		return 0, c.Discard(a, b)
	case opFlush:
		return 0, c.Flush()
	case opRead:
		if h.b <= uint64(len(out)) {
			return c.ReadAt(out[:b], a)
		}
	case opDigests:
		if h.b <= MaxDigests {
			digests, err := c.Digests(a, b)
			return putNumbers(out, digests), err
		}
	case opChecksums:
		sums, err := c.Checksums(a)
		return putNumbers(out, sums), err
	case opVerify:
		bad, err := c.Verify(a)
		return putNumbers(out, bad), err
	case opGrow:
		return 0, c.Grow(max(a, c.Meta().Size))
	case opSetChecksum:
		return 0, c.SetChecksum(a, h.b)
	case opBeginResync, opEndResync, opStamp:
		return 0, mark(c, h)
	}
	return 0, fmt.Errorf("%w: request %d with %d, %d", errMalformed, h.op, h.a, h.b)
}

func mark(c Copy, h header) error {
	marks := MarksOf(c.Meta())
	if marks.Partial = h.op == opBeginResync; !marks.Partial {
		// The marks vouch for the data, so the data goes first.
		if err := c.Flush(); err != nil {
			return err
		}
	}
	if h.op == opStamp {
		marks.Promised, marks.Stamp = h.a, h.a
	}
	return setMarks(c, marks)
}

func putNumbers[T int64 | uint64](out []byte, numbers []T) int {
	for i, n := range numbers {
		binary.BigEndian.PutUint64(out[8*i:], uint64(n))
	}
	return 8 * len(numbers)
}
