package devices

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"math/big"
	"slices"
	"strconv"
	"time"

	"github.com/atollhq/atoll/internal/contract/device"
)

// sampleOfRegisters takes a property from the answer to a read that started skip registers or bits before it.
func sampleOfRegisters(p device.Property, data []byte, skip int, at time.Time) sample {
	r := *p.Modbus
	if r.IsBit() {
		return sampleOfNumber(p, big.NewRat(int64(data[skip/8]>>(skip%8)&1), 1), at)
	}
	size, _, _ := r.Layout()
	words := make([]uint16, size)
	for i := range words {
		words[i] = binary.BigEndian.Uint16(data[2*(skip+i):])
	}
	if r.Type == "string" {
		var text []byte
		for _, word := range words {
			text = binary.BigEndian.AppendUint16(text, inByteOrder(r, word))
		}
		if text[0] == 0 || text[1] == 0 { // one character in each register
			text = bytes.ReplaceAll(text, []byte{0}, nil)
		}
		text, _, _ = bytes.Cut(text, []byte{0}) // the rest of a longer, earlier text may follow
		return sampleOfText(p, string(text), at)
	}
	raw, err := decodeWords(r, words)
	if err != nil {
		return sample{at: at, err: err}
	}
	return sampleOfNumber(p, raw, at)
}

func inByteOrder(r device.Register, word uint16) uint16 {
	if r.ByteOrder == "lowFirst" {
		return word<<8 | word>>8
	}
	return word
}

// decodeWords returns the number in a register's words.
func decodeWords(r device.Register, words []uint16) (*big.Rat, error) {
	var bits uint64
	for i, word := range words {
		if r.WordOrder == "lowFirst" {
			word = words[len(words)-1-i]
		}
		bits = bits<<16 | uint64(inByteOrder(r, word))
	}
	switch size, signed, float := r.Layout(); {
	case float && size == 2:
		return ratOfFloat(float64(math.Float32frombits(uint32(bits))), 32)
	case float:
		return ratOfFloat(math.Float64frombits(bits), 64)
	case signed:
		unused := 64 - 16*size
		return big.NewRat(int64(bits<<unused)>>unused, 1), nil
	}
	return new(big.Rat).SetUint64(bits), nil
}

// ratOfFloat takes the shortest decimal that stands for the float, so that 4.1 does not become 4.099999904633.
func ratOfFloat(f float64, bits int) (*big.Rat, error) {
	if math.Abs(f) < 1e-30 {
		return new(big.Rat), nil
	}
	text := strconv.FormatFloat(f, 'e', -1, bits)
	if math.IsNaN(f) || math.Abs(f) > 1e30 {
		return nil, fmt.Errorf("the device reports %s", text)
	}
	return device.Number(text).Rat(), nil
}

// encodeWords returns the words for a number from Property.Raw.
func encodeWords(r device.Register, raw *big.Rat) []uint16 {
	var bits uint64
	size, signed, float := r.Layout()
	switch {
	case float && size == 2:
		f, _ := raw.Float32()
		bits = uint64(math.Float32bits(f))
	case float:
		f, _ := raw.Float64()
		bits = math.Float64bits(f)
	case signed:
		bits = uint64(raw.Num().Int64())
	default:
		bits = raw.Num().Uint64()
	}
	words := make([]uint16, size)
	for i := range words {
		words[i] = inByteOrder(r, uint16(bits>>(16*i)))
	}
	if r.WordOrder != "lowFirst" {
		slices.Reverse(words)
	}
	return words
}
