package layerdelta_test

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"hash/crc32"
	"io"
	"os"
	"runtime"
	"testing"

	"github.com/atollhq/atoll/fleet/internal/layerdelta"
)

// noise is incompressible data of any length that takes no memory: the key stream of a cipher.
type noise struct{ block cipher.Block }

func (n noise) ReadAt(p []byte, offset int64) (int, error) {
	stream := cipher.NewCTR(n.block, binary.BigEndian.AppendUint64(make([]byte, 8), uint64(offset/aes.BlockSize)))
	skip := make([]byte, offset%aes.BlockSize)
	stream.XORKeyStream(skip, skip)
	clear(p)
	stream.XORKeyStream(p, p)
	return len(p), nil
}

// A model file of more than 4 GiB, whose last gigabyte has moved to the front, with new data in between.
func TestLargeModelFile(t *testing.T) {
	if os.Getenv("ATOLL_SOAK") == "" {
		t.Skip("reads 5 GiB several times; set ATOLL_SOAK=1")
	}
	const size, moved, fresh = 5 << 30, 1<<30 - 12345, 3 * mib
	block, err := aes.NewCipher(make([]byte, 16))
	if err != nil {
		t.Fatal(err)
	}
	slice := func(offset, length int64) *io.SectionReader { return io.NewSectionReader(noise{block}, offset, length) }
	want, got := crc32.NewIEEE(), crc32.NewIEEE()
	target := io.TeeReader(io.MultiReader(slice(size-moved, moved), slice(2*size, fresh), slice(0, size-moved)), want)
	var delta bytes.Buffer
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	targetSize, err := layerdelta.Make(t.Context(), &delta, slice(0, size), target, fresh+mib)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("a delta of %d bytes for %d new ones", delta.Len(), fresh)
	if err := layerdelta.Apply(t.Context(), got, slice(0, size), &delta, targetSize); err != nil || got.Sum32() != want.Sum32() {
		t.Errorf("Apply does not yield the target: %v", err)
	}
	runtime.ReadMemStats(&after)
	if grown := int64(after.HeapSys - before.HeapSys); grown > 200*mib {
		t.Errorf("the heap has grown by %d MiB", grown/mib)
	} else {
		t.Logf("the heap has grown by %d MiB", grown/mib)
	}
}
