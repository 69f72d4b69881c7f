package branch_test

import (
	"bytes"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"testing"

	"github.com/atollhq/atoll/scripts/selfextract/branch"
)

func roundTrip(t *testing.T, file []byte, code branch.Code) (encoded []byte) {
	t.Helper()
	var packed, unpacked bytes.Buffer
	if err := branch.Encode(&packed, file, code); err != nil {
		t.Fatal(err)
	}
	encoded = packed.Bytes()
	if err := branch.Decode(&unpacked, &packed); err != nil || !bytes.Equal(unpacked.Bytes(), file) {
		t.Fatalf("%+v: %d bytes do not survive the round trip (%v)", code, len(file), err)
	}
	return encoded
}

func TestSeveralBlocks(t *testing.T) {
	file := make([]byte, 3<<20+17)
	_, _ = rand.NewChaCha8([32]byte{}).Read(file)
	for _, filter := range []branch.Filter{branch.None, branch.AMD64, branch.ARM64} {
		roundTrip(t, file, branch.Code{Filter: filter, From: 4096, To: len(file) - 1001})
	}
}

func TestReferencesToOneTargetBecomeEqual(t *testing.T) {
	const target = 0x123000
	le := binary.LittleEndian
	for name, test := range map[string]struct {
		filter      branch.Filter
		instruction func(at uint32) []byte
	}{
		"CALL": {branch.AMD64, func(at uint32) []byte { return le.AppendUint32([]byte{0xe8}, target-at-5) }},
		"LEA":  {branch.AMD64, func(at uint32) []byte { return le.AppendUint32([]byte{0x48, 0x8d, 0x05}, target-at-7) }},
		"BL":   {branch.ARM64, func(at uint32) []byte { return le.AppendUint32(nil, 0x94000000|(target-at)/4) }},
		"ADRP": {branch.ARM64, func(at uint32) []byte {
			pages := target/4096 - at/4096
			return le.AppendUint32(nil, 0x90000000|pages%4<<29|pages/4<<5)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			const count = 10_000
			var file []byte
			for range count {
				file = append(file, test.instruction(uint32(len(file)))...)
			}
			encoded := roundTrip(t, file, branch.Code{Filter: test.filter, To: len(file)})
			if last := encoded[len(encoded)-len(file)/count:]; !bytes.HasSuffix(encoded, bytes.Repeat(last, count)) {
				t.Error("the encoded instructions differ")
			}
		})
	}
}

func TestInputThatIsNotEncoded(t *testing.T) {
	for _, input := range []string{"", "short", "\x7fELF and more bytes than the first line has"} {
		var out bytes.Buffer
		if err := branch.Decode(&out, bytes.NewBufferString(input)); err != nil || out.String() != input {
			t.Errorf("%q became %q (%v)", input, &out, err)
		}
	}
}

func TestMalformedInput(t *testing.T) {
	for name, input := range map[string]string{
		"short header":   "\x00\x01",
		"unknown filter": "\x03\x01\x00\x00\x00x",
		"huge block":     "\x00\xff\xff\xff\xffx",
		"missing data":   "\x00\x01\x00\x00\x00",
	} {
		if branch.Decode(io.Discard, bytes.NewBufferString("ATOLL-BRANCH-1\n"+input)) == nil {
			t.Errorf("%s: no error", name)
		}
	}
}

func FuzzBranch(f *testing.F) {
	f.Add([]byte("\xe8\xe8\xe8\x48\x8d\x05\xe8\xff\xff\xff\xe8\x00\x00\x94\x01"), uint8(1), uint8(200))
	f.Fuzz(func(t *testing.T, file []byte, from, to uint8) {
		_ = branch.Decode(io.Discard, bytes.NewBufferString("ATOLL-BRANCH-1\n"+string(file))) // must not panic
		for _, filter := range []branch.Filter{branch.AMD64, branch.ARM64} {
			roundTrip(t, file, branch.Code{Filter: filter, From: int(from), To: int(to)})
		}
	})
}
