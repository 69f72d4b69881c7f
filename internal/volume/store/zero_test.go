package store

import (
	"testing"

	"github.com/cespare/xxhash/v2"
)

func TestZerosHaveChecksumAndDigestZero(t *testing.T) {
	if got := xxhash.Sum64(make([]byte, BlockSize)); got != zeroBlockHash {
		t.Errorf("a block of zeros hashes to %#x", got)
	}
	if got := xxhash.Sum64(make([]byte, regionTable)); got != zeroTableHash {
		t.Errorf("a table of zeros hashes to %#x", got)
	}
}
