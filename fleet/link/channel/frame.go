package channel

import "encoding/binary"

// frameHeader is the header of a yamux frame: https://github.com/hashicorp/yamux/blob/master/spec.md.
type frameHeader []byte

const (
	frameHeaderBytes = 12

	typeData         = 0
	typeWindowUpdate = 1
	typePing         = 2

	flagSYN = 1
	flagACK = 2
	flagFIN = 4
	anyFlag = 0xffff
)

func (h frameHeader) is(frameType byte, anyOf uint16) bool {
	return h[1] == frameType && binary.BigEndian.Uint16(h[2:])&anyOf != 0
}

func (h frameHeader) stream() uint32      { return binary.BigEndian.Uint32(h[4:]) }
func (h frameHeader) setStream(id uint32) { binary.BigEndian.PutUint32(h[4:], id) }

// setCredit sets the bytes that a window update adds.
func (h frameHeader) setCredit(n uint32) { binary.BigEndian.PutUint32(h[8:], n) }

// openedByHub reports whether the frame belongs to a stream that the hub has opened. Stream 0 is the session.
func (h frameHeader) openedByHub() bool { return h.stream() != 0 && h.stream()%2 == 0 }

// bodyBytes is how many bytes follow the header.
func (h frameHeader) bodyBytes() int64 {
	if h[1] != typeData {
		return 0
	}
	return int64(binary.BigEndian.Uint32(h[8:]))
}
