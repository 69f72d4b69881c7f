package layerdelta

import (
	"bytes"
	"context"
	"io"
	"math/bits"
)

const (
	contextBytes = 64 // that the rolling hash covers; the shortest run that is found
	maxSlotBits  = 21 // 16 MiB; a larger base gets fewer anchors instead of a larger table
	minSparsity  = 8  // one position in 256 is an anchor
	offsetBits   = 37 // holds MaxSize; the other bits of a slot are a tag
	compareBytes = 64 << 10
)

// index finds runs that a piece shares with the base. Anchors are the positions where a rolling hash is small, so the
// same content has the same anchors wherever it has moved.
type index struct {
	base     *io.SectionReader
	gear     [256]uint64
	below    uint64 // hashes below this are anchors
	slotBits int
	slots    []uint64
	buffer   []byte
	err      error // the first failed read of the base
}

func newIndex(ctx context.Context, base *io.SectionReader) (*index, error) {
	sizeBits := bits.Len64(uint64(base.Size()))
	sparsity := max(minSparsity, sizeBits-maxSlotBits+1)
	x := &index{base: base, below: 1 << (64 - sparsity), slotBits: max(4, sizeBits-sparsity+1), buffer: make([]byte, compareBytes)}
	x.slots = make([]uint64, 1<<x.slotBits)
	for i := range x.gear { // SplitMix64: a fixed table, so that all replicas make the same delta
		z := uint64(i+1) * 0x9e3779b97f4a7c15
		z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
		z = (z ^ z>>27) * 0x94d049bb133111eb
		x.gear[i] = z ^ z>>31
	}
	var hash uint64
	for offset := int64(0); offset < base.Size(); offset += compareBytes {
		for i, b := range x.read(offset, int(min(compareBytes, base.Size()-offset))) {
			if hash = hash<<1 + x.gear[b]; hash < x.below {
				if slot, tag := x.slot(hash); *slot == 0 {
					*slot = tag<<offsetBits | uint64(offset+int64(i)+1)
				}
			}
		}
		if x.err != nil {
			return nil, x.err
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}
	}
	return x, nil
}

func (x *index) slot(hash uint64) (slot *uint64, tag uint64) {
	mixed := hash * 0x9e3779b97f4a7c15
	return &x.slots[mixed>>(64-x.slotBits)], mixed << x.slotBits >> offsetBits
}

// read returns n bytes of the base, valid until the next call, or nothing after an error.
func (x *index) read(offset int64, n int) []byte {
	if got, err := x.base.ReadAt(x.buffer[:n], offset); got < n {
		x.err = err
		return nil
	}
	return x.buffer[:n]
}

// runs returns the shared runs of a piece, in order and without overlap. expected is where the piece would start in the
// base if nothing had moved since the last run.
func (x *index) runs(piece []byte, expected int64) ([]run, error) {
	var found []run
	covered := 0
	if r := x.extend(piece, 0, 0, expected); r.length >= contextBytes {
		found, covered = append(found, r), r.end()
	}
	var hash uint64
	for i, next := covered, covered; i < len(piece) && x.err == nil; {
		hash = hash<<1 + x.gear[piece[i]]
		if i++; hash >= x.below || i < next {
			continue
		}
		slot, tag := x.slot(hash)
		if *slot == 0 || *slot>>offsetBits != tag {
			continue
		}
		next = i + contextBytes/2 // bounds the reads for data in which every position is an anchor
		// Content that the base has several times most likely continues the last run.
		r := x.extend(piece, covered, i, expected+int64(i))
		if r.length < contextBytes {
			r = x.extend(piece, covered, i, int64(*slot&(1<<offsetBits-1)))
		}
		if r.length >= contextBytes {
			found, covered = append(found, r), r.end()
			expected, i = r.baseOffset-int64(r.start), covered
		}
	}
	return found, x.err
}

// extend returns the longest run in piece[floor:] that aligns position at with baseOffset.
func (x *index) extend(piece []byte, floor, at int, baseOffset int64) run {
	if baseOffset < 0 || baseOffset > x.base.Size() {
		return run{}
	}
	after, before := 0, 0
	for step := 512; ; step = min(4*step, compareBytes) {
		n := int(min(int64(step), int64(len(piece)-at-after), x.base.Size()-baseOffset-int64(after)))
		same := commonPrefix(x.read(baseOffset+int64(after), n), piece[at+after:])
		if after += same; same < step {
			break
		}
	}
	for step := 512; ; step = min(4*step, compareBytes) {
		n := int(min(int64(step), int64(at-before-floor), baseOffset-int64(before)))
		same := commonSuffix(x.read(baseOffset-int64(before+n), n), piece[:at-before])
		if before += same; same < step {
			break
		}
	}
	return run{start: at - before, length: before + after, baseOffset: baseOffset - int64(before)}
}

// commonPrefix and commonSuffix require that a is no longer than b.
func commonPrefix(a, b []byte) int {
	if bytes.HasPrefix(b, a) {
		return len(a)
	}
	n := 0
	for a[n] == b[n] {
		n++
	}
	return n
}

func commonSuffix(a, b []byte) int {
	n := 0
	for n < len(a) && a[len(a)-1-n] == b[len(b)-1-n] {
		n++
	}
	return n
}
