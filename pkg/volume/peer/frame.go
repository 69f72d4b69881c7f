// Package peer gives a volume's owner access to the copies: to its own directly, to the others over a connection.
//
// A Host admits one Session per copy at a time, and durably refuses epochs below the highest that it has admitted.
// That is the fence. The requests of a session take effect in the order in which they were made. A session that has
// ended never works again, because its copy may have lost unflushed writes.
//
// The package does not authenticate: listeners and dialers must do mutual TLS. The wire format is in ../DESIGN.md.
package peer

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/atollhq/atoll/pkg/volume/store"
)

const (
	// Version is the newest version of the protocol. Both ends use the lower of their versions.
	Version = 1
	// MaxPayload limits the data of one frame, and so of one read or write, in bytes.
	MaxPayload = 256 << 10
	// MaxDigests limits the regions of one call of Digests.
	MaxDigests = 1024

	magic      = "atollvol"
	headerSize = 24
	maxText    = 2048 // of a hello, a welcome and an error's message
)

var (
	// ErrStale means that the copy has admitted a higher epoch.
	ErrStale = errors.New("the copy belongs to a newer owner")
	// ErrNoCopy means that the node has no usable copy of the volume.
	ErrNoCopy = errors.New("the node has no usable copy of the volume")
	// ErrEnded means that the session was closed or replaced.
	ErrEnded = errors.New("the session has ended")

	errMalformed = errors.New("malformed frame")
)

// op is the kind of a frame. The comments name the fields that it uses, and its reply.
type op byte

const (
	opHello       op = 1  // payload hello; reply Welcome
	opWrite       op = 2  // a offset, payload
	opDiscard     op = 3  // a offset, b length
	opFlush       op = 4  //
	opRead        op = 5  // a offset, b length; reply the data
	opDigests     op = 6  // a first region, b count; reply 8 bytes each
	opChecksums   op = 7  // a region; reply 8 bytes for each block
	opVerify      op = 8  // a region; reply the offsets of its bad blocks, 8 bytes each
	opGrow        op = 9  // a size
	opSetChecksum op = 10 // a offset, b checksum
	opBeginResync op = 11 //
	opEndResync   op = 12 //
	opStamp       op = 13 // a epoch

	opReply op = 128 // a status; payload the result, or the error's message
	opAlive op = 129 //
	opEnd   op = 130 // as opReply, but unasked: the session is over
)

// header begins every frame: op, flags, two zero bytes, the payload's length, a and b, in big-endian order.
type header struct {
	op     op
	silent bool // no reply; a failure ends the session
	length uint32
	a, b   uint64
}

func (h header) encode(buf *[headerSize]byte) []byte {
	*buf = [headerSize]byte{0: byte(h.op)}
	if h.silent {
		buf[1] = 1
	}
	binary.BigEndian.PutUint32(buf[4:], h.length)
	binary.BigEndian.PutUint64(buf[8:], h.a)
	binary.BigEndian.PutUint64(buf[16:], h.b)
	return buf[:]
}

// framer reads or writes frames. It owns the header's buffer, which would otherwise be allocated for every frame.
type framer struct{ buf [headerSize]byte }

func (f *framer) read(r io.Reader) (header, error) {
	if _, err := io.ReadFull(r, f.buf[:]); err != nil {
		return header{}, err
	}
	h := header{
		op: op(f.buf[0]), silent: f.buf[1] == 1, length: binary.BigEndian.Uint32(f.buf[4:]),
		a: binary.BigEndian.Uint64(f.buf[8:]), b: binary.BigEndian.Uint64(f.buf[16:]),
	}
	if f.buf[1] > 1 || f.buf[2] != 0 || f.buf[3] != 0 || h.length > MaxPayload {
		return header{}, fmt.Errorf("%w: header %x", errMalformed, f.buf)
	}
	return h, nil
}

func (f *framer) write(w io.Writer, h header, payload []byte) error {
	h.length = uint32(len(payload))
	if _, err := w.Write(h.encode(&f.buf)); err != nil {
		return err
	}
	_, err := w.Write(payload)
	return err
}

// readText reads the payload of a frame that carries JSON or a message.
func readText(r io.Reader, h header) ([]byte, error) {
	if h.length > maxText {
		return nil, fmt.Errorf("%w: %d bytes of text", errMalformed, h.length)
	}
	text := make([]byte, h.length)
	_, err := io.ReadFull(r, text)
	return text, err
}

func writePreamble(w io.Writer, version uint16) error {
	_, err := w.Write(binary.BigEndian.AppendUint16([]byte(magic), version))
	return err
}

func readPreamble(r io.Reader) (version uint16, err error) {
	var buf [len(magic) + 2]byte
	if _, err := io.ReadFull(r, buf[:]); err != nil {
		return 0, err
	}
	if version = binary.BigEndian.Uint16(buf[len(magic):]); string(buf[:len(magic)]) != magic || version == 0 {
		return 0, errors.New("the other end does not speak the volume protocol")
	}
	return version, nil
}

// statuses are the errors that callers decide on, by their number on the wire. 0 is success, 1 any other error.
func statuses() [7]error {
	return [...]error{2: ErrStale, 3: ErrNoCopy, 4: ErrEnded, 5: store.ErrFull, 6: store.ErrChecksum}
}

func encodeError(err error) (status uint64, message []byte) {
	message = []byte(err.Error())
	message = message[:min(len(message), maxText)]
	for i, known := range statuses() {
		if known != nil && errors.Is(err, known) {
			return uint64(i), message
		}
	}
	return 1, message
}

func decodeError(status uint64, message []byte) error {
	err := &remoteError{message: strings.ToValidUTF8(string(message), "?")}
	if known := statuses(); status < uint64(len(known)) {
		err.kind = known[status]
	}
	return err
}

// remoteError is an error that the other node reported.
type remoteError struct {
	kind    error
	message string
}

func (e *remoteError) Error() string { return e.message }
func (e *remoteError) Unwrap() error { return e.kind }
