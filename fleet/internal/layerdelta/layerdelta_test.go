package layerdelta_test

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/atollhq/atoll/fleet/internal/layerdelta"
	"github.com/atollhq/atoll/internal/imagetest"
	"github.com/atollhq/atoll/internal/versioned"
)

const mib = 1 << 20

func section(data []byte) *io.SectionReader {
	return io.NewSectionReader(bytes.NewReader(data), 0, int64(len(data)))
}

// edited returns data with length new bytes at every multiple of step.
func edited(data []byte, step, length int) []byte {
	out, fresh := slices.Clone(data), rand.NewChaCha8([32]byte{99})
	for at := step; at+length <= len(out); at += step {
		_, _ = fresh.Read(out[at : at+length])
	}
	return out
}

func makeDelta(t testing.TB, base, target []byte) []byte {
	t.Helper()
	var delta bytes.Buffer
	size, err := layerdelta.Make(t.Context(), &delta, section(base), bytes.NewReader(target), math.MaxInt64)
	if err != nil || size != int64(len(target)) {
		t.Fatalf("Make: %d of %d bytes, %v", size, len(target), err)
	}
	return delta.Bytes()
}

func apply(t testing.TB, base, delta []byte, size int) ([]byte, error) {
	var out bytes.Buffer
	err := layerdelta.Apply(t.Context(), &out, section(base), bytes.NewReader(delta), int64(size))
	return out.Bytes(), err
}

func TestRoundTrip(t *testing.T) {
	base := imagetest.Noise(1, 9*mib+17)
	for _, row := range []struct {
		name         string
		base, target []byte
		atMost       int
	}{
		{"unchanged", base, base, 200},
		{"5 % changed in blocks", base, edited(base, 80<<10, 4<<10), len(base) * 52 / 1000},
		{"halves swapped, further than any window", base, slices.Concat(base[5*mib:], base[:5*mib]), 300},
		{"an insertion shifts the rest", base, slices.Concat(base[:mib], imagetest.Noise(2, 1001), base[mib:]), 1400},
		// As in a relinked binary: no run is long enough for a copy, so only the dictionary helps.
		{"shifted, with a changed byte in every 200", base, edited(base[3*mib+5:], 200, 1), 6 * mib / 10},
		{"a whole number of pieces", base, base[:4*mib], 100},
		{"unrelated", base, imagetest.Noise(3, 3*mib), 3*mib + 300},
		{"zeros", make([]byte, 3*mib), make([]byte, 5*mib), 1000},
		{"empty base", nil, base[:1000], 1100},
		{"empty target", base, nil, 20},
	} {
		t.Run(row.name, func(t *testing.T) {
			delta := makeDelta(t, row.base, row.target)
			if len(delta) > row.atMost {
				t.Errorf("the delta has %d bytes, want at most %d", len(delta), row.atMost)
			}
			if got, err := apply(t, row.base, delta, len(row.target)); err != nil || !bytes.Equal(got, row.target) {
				t.Errorf("Apply does not yield the target: %v", err)
			}
		})
	}
}

// A site resumes a delta at whichever replica it reaches.
func TestMakeIsDeterministic(t *testing.T) {
	base := imagetest.Noise(1, 3*mib)
	target := edited(base, 700, 9)
	if !bytes.Equal(makeDelta(t, base, target), makeDelta(t, base, target)) {
		t.Error("two deltas of one pair differ")
	}
}

func TestMakeStopsAtTheLimit(t *testing.T) {
	target := bytes.NewReader(imagetest.Noise(2, 8*mib))
	_, err := layerdelta.Make(t.Context(), io.Discard, section(imagetest.Noise(1, mib)), target, mib)
	if !errors.Is(err, layerdelta.ErrTooLarge) || target.Len() < 6*mib {
		t.Errorf("got %v with %d bytes unread, want ErrTooLarge after one piece", err, target.Len())
	}
}

func smallPair() (base, target []byte) {
	base = imagetest.Noise(1, 8<<10)
	return base, slices.Concat(base[4<<10:], edited(base[:2<<10], 300, 2), []byte("new"))
}

// Sites of this version will meet deltas that hubs of any later version have stored.
func TestVersion1StillApplies(t *testing.T) {
	base, target := smallPair()
	delta, err := os.ReadFile("testdata/version1.delta")
	if err != nil {
		t.Fatal(err)
	}
	if got, err := apply(t, base, delta, len(target)); err != nil || !bytes.Equal(got, target) {
		t.Errorf("Apply does not yield the target: %v", err)
	}
	delta[len("atolldelta")]++
	if _, err := apply(t, base, delta, len(target)); !errors.Is(err, versioned.ErrNewer) {
		t.Errorf("version 2: got %v, want ErrNewer", err)
	}
}

func TestDamageIsDetected(t *testing.T) {
	base, target := smallPair()
	delta := makeDelta(t, base, target)
	for i := range delta {
		if _, err := apply(t, base, delta[:i], len(target)); !errors.Is(err, layerdelta.ErrCorrupt) {
			t.Errorf("cut after %d bytes: got %v", i, err)
		}
		damaged := slices.Clone(delta)
		damaged[i] ^= 0x11
		if got, err := apply(t, base, damaged, len(target)); err == nil && !bytes.Equal(got, target) {
			t.Errorf("byte %d changed: wrong output and no error", i)
		}
	}
	if _, err := apply(t, base, append(delta, 0), len(target)); !errors.Is(err, layerdelta.ErrCorrupt) {
		t.Errorf("trailing byte: got %v", err)
	}
	if _, err := apply(t, imagetest.Noise(2, len(base)), delta, len(target)); !errors.Is(err, layerdelta.ErrCorrupt) {
		t.Errorf("another base: got %v", err)
	}
}

func gzipped(t *testing.T, data []byte) []byte {
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	if _, err := w.Write(data); errors.Join(err, w.Close()) != nil {
		t.Fatal("gzip failed")
	}
	return out.Bytes()
}

func TestUnpackBase(t *testing.T) {
	plain := []byte(strings.Repeat("a tar ", 1000))
	encoder, err := zstd.NewWriter(nil)
	if err != nil {
		t.Fatal(err)
	}
	for name, layer := range map[string]io.Reader{
		"gzip": bytes.NewReader(gzipped(t, plain)), "zstd": bytes.NewReader(encoder.EncodeAll(plain, nil)),
		"plain": bytes.NewReader(plain), "plain stream": bytes.NewBuffer(plain),
	} {
		scratch, err := os.CreateTemp(t.TempDir(), "")
		if err != nil {
			t.Fatal(err)
		}
		base, err := layerdelta.UnpackBase(t.Context(), layer, int64(len(plain)), int64(len(plain)), scratch)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got, err := io.ReadAll(base); errors.Join(err, scratch.Close()) != nil || !bytes.Equal(got, plain) {
			t.Errorf("%s: not the plain tar: %v", name, err)
		}
	}
}

func TestBadLayersYieldNoDelta(t *testing.T) {
	whole := gzipped(t, imagetest.Noise(1, 100<<10))
	for name, row := range map[string]struct {
		layer []byte
		want  error
	}{
		"truncated": {whole[:len(whole)/2], io.ErrUnexpectedEOF},
		"a bomb":    {gzipped(t, make([]byte, 2*mib)), layerdelta.ErrTooLarge},
	} {
		plain, err := layerdelta.Unpack(t.Context(), bytes.NewReader(row.layer), mib)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := layerdelta.Make(t.Context(), io.Discard, section(nil), plain, math.MaxInt64); !errors.Is(err, row.want) {
			t.Errorf("%s: got %v, want %v", name, err, row.want)
		}
	}
}

func FuzzApply(f *testing.F) {
	base, target := smallPair()
	f.Add(makeDelta(f, base, target), uint16(len(target)))
	f.Add(makeDelta(f, base, base), uint16(len(base)))
	f.Fuzz(func(t *testing.T, delta []byte, size uint16) {
		got, err := apply(t, base, delta, int(size))
		if len(got) > int(size) || (err == nil && len(got) != int(size)) {
			t.Errorf("%d bytes instead of %d", len(got), size)
		}
		if err != nil && !errors.Is(err, layerdelta.ErrCorrupt) && !errors.Is(err, versioned.ErrNewer) {
			t.Errorf("unexpected error: %v", err)
		}
	})
}

// FuzzRoundTrip builds the target from two slices of the base and some new bytes.
func FuzzRoundTrip(f *testing.F) {
	f.Add(uint16(4000), uint16(3000), uint16(17), []byte("new"))
	f.Fuzz(func(t *testing.T, a, b, size uint16, fresh []byte) {
		base := slices.Concat(fresh, imagetest.Noise(1, int(size)), fresh)
		target := slices.Concat(base[min(int(a), len(base)):], fresh, base[:min(int(b), len(base))])
		if got, err := apply(t, base, makeDelta(t, base, target), len(target)); err != nil || !bytes.Equal(got, target) {
			t.Errorf("Apply does not yield the target: %v", err)
		}
	})
}
