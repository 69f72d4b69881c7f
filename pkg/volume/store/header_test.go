package store

import (
	"encoding/binary"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/cespare/xxhash/v2"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/versioned"
)

// sealed makes a slot with a valid checksum out of any bytes.
func sealed(body []byte) []byte {
	slot := make([]byte, slotBody)
	copy(slot, body)
	return binary.LittleEndian.AppendUint64(slot, xxhash.Sum64(slot))
}

func FuzzHeader(f *testing.F) {
	name := strings.Repeat("n", MaxName)
	largest := header{
		Meta:   Meta{Volume: name, ID: name, Size: MaxSize, Epoch: 3, Note: strings.Repeat("x", MaxNote)},
		intent: make([]uint32, maxIntent),
	}
	if h, err := decodeSlot(largest.encode()); err != nil || !reflect.DeepEqual(h, largest) {
		f.Fatalf("the largest header does not fit: %v", err)
	}
	f.Add(largest.encode())
	f.Add(header{Meta: Meta{Size: BlockSize}, intent: []uint32{0}}.encode()[:64])
	f.Fuzz(func(t *testing.T, body []byte) {
		_, _ = decodeSlot(body)
		h, err := decodeSlot(sealed(body))
		if err != nil {
			return
		}
		if again, err := decodeSlot(h.encode()); err != nil || !reflect.DeepEqual(again, h) {
			t.Fatalf("%+v came back as %+v: %v", h, again, err)
		}
	})
}

// The values pin the stored format: checksums are compared between versions, and kept in backups.
func TestFormatIsStable(t *testing.T) {
	h := header{Meta: Meta{Volume: "v", ID: "i", Size: 2 * RegionSize, Epoch: 3, Note: "n"}, sequence: 4, intent: []uint32{1}}
	c := newSimDisk(h.Meta).open(t)
	write(t, c, BlockSize, filled(1, 1))
	digests, err := c.Digests(0, 2)
	must(t, err)
	got := []uint64{Checksum(filled(1, 0)), Checksum(filled(1, 1)), digests[0], digests[1], xxhash.Sum64(h.encode())}
	if want := []uint64{0, 0x1af4c03f5a02a4a2, 0xef04bdc80707b1, 0, 0xb6f486a40ed1964}; !reflect.DeepEqual(got, want) {
		t.Errorf("got %#x", got)
	}
	if xxhash.Sum64(make([]byte, regionTable)) != zeroTableHash {
		t.Error("a region that was written with zeros has another digest than a hole")
	}
}

func TestANewerFormatIsRefusedUnchanged(t *testing.T) {
	c, dir := created(t, RegionSize)
	must(t, c.Close())
	newer := sealed(binary.LittleEndian.AppendUint32([]byte(headerMagic), headerVersion+1))
	content := append(header{Meta: c.Meta()}.encode(), newer...)
	must(t, os.WriteFile(dir+"/header", content, 0o600))
	_, err := Open(dir)
	wantError(t, err, versioned.ErrNewer)
	if after, readErr := os.ReadFile(dir + "/header"); readErr != nil || string(after) != string(content) || remedy.Of(err) == "" {
		t.Errorf("the header was changed, or there is no remedy: %v", readErr)
	}
}
