package peer

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// The wire. A connection begins with a greeting of 40 bytes, big endian:
//
//	magic 8 ("ATOLLRFT" messages, "ATOLLSNP" a snapshot) | version 4 | flags 4, zero | cluster id 8 | from 8 | to 8
//
// and is answered by one byte, a Refusal. A connection that begins with HTTP/2's preface instead is gRPC's.
// Messages follow as frames: length 4 | raftpb.Message. A snapshot is one such frame, then chunks of length 4 | bytes, a chunk of
// length 0, and the SHA-256 of all chunks; it is answered by one byte, a Refusal.
type magic [8]byte

var (
	magicRaft     = magic([]byte("ATOLLRFT"))
	magicSnapshot = magic([]byte("ATOLLSNP"))
	magicHTTP2    = magic([]byte("PRI * HT"))
)

const (
	version      = 1
	greetingSize = 40
	greetWithin  = 5 * time.Second

	// MaxFrame bounds a Raft message in bytes. Raft is told to keep messages near 1 MiB; one entry may be as large as a request.
	MaxFrame = 16 << 20
	// maxChunk bounds a piece of a snapshot in bytes.
	maxChunk = 1 << 20
	// MaxSnapshot bounds a snapshot in bytes.
	MaxSnapshot = 16 << 30
)

var errTooLarge = errors.New("larger than allowed")

type greeting struct {
	kind              magic
	cluster, from, to uint64
}

func (g greeting) marshal() []byte {
	b := make([]byte, 0, greetingSize)
	b = append(b, g.kind[:]...)
	b = binary.BigEndian.AppendUint32(b, version)
	b = binary.BigEndian.AppendUint32(b, 0)
	b = binary.BigEndian.AppendUint64(b, g.cluster)
	b = binary.BigEndian.AppendUint64(b, g.from)
	return binary.BigEndian.AppendUint64(b, g.to)
}

// Greeter tells which member of which group greets so; 0 if it is no greeting.
func Greeter(b []byte) (group, member uint64) {
	g, err := parseGreeting(b)
	if err != nil {
		return 0, 0
	}
	return g.cluster, g.from
}

func parseGreeting(b []byte) (greeting, error) {
	if len(b) != greetingSize {
		return greeting{}, fmt.Errorf("greeting of %d bytes, want %d", len(b), greetingSize)
	}
	g := greeting{kind: magic(b[:8]), cluster: binary.BigEndian.Uint64(b[16:]), from: binary.BigEndian.Uint64(b[24:]), to: binary.BigEndian.Uint64(b[32:])}
	if g.kind != magicRaft && g.kind != magicSnapshot {
		return greeting{}, fmt.Errorf("unknown protocol %q", g.kind[:])
	}
	// Later versions greet the same way; each side then speaks what both know. There is only one so far.
	if v := binary.BigEndian.Uint32(b[8:]); v == 0 {
		return greeting{}, errors.New("protocol version 0")
	}
	return g, nil
}

// greet sends the greeting and reads the answer.
func greet(conn net.Conn, g greeting) error {
	if _, err := conn.Write(g.marshal()); err != nil {
		return err
	}
	return readAnswer(conn)
}

func readAnswer(r io.Reader) error {
	var answer [1]byte
	if _, err := io.ReadFull(r, answer[:]); err != nil {
		return fmt.Errorf("read answer: %w", err)
	}
	if reason := Refusal(answer[0]); reason != Accepted {
		return refusedError{reason}
	}
	return nil
}

// writeMessage appends a message as a frame. buf is reused and returned.
func writeMessage(w *bufio.Writer, m *raftpb.Message, buf []byte) ([]byte, error) {
	size := proto.Size(m)
	if size > MaxFrame {
		return buf, fmt.Errorf("message of %d bytes: %w", size, errTooLarge)
	}
	if cap(buf) < size+4 {
		buf = make([]byte, size+4)
	}
	buf = buf[:size+4]
	binary.BigEndian.PutUint32(buf, uint32(size))
	if _, err := (proto.MarshalOptions{UseCachedSize: true}).MarshalAppend(buf[:4], m); err != nil {
		return buf, err
	}
	_, err := w.Write(buf)
	return buf, err
}

// readMessage reads a frame. buf is reused and returned; the message holds no part of it.
func readMessage(r io.Reader, buf []byte) (raftpb.Message, []byte, error) {
	var m raftpb.Message
	frame, err := readFrame(r, buf, MaxFrame)
	if err != nil {
		return m, frame, err
	}
	if err := proto.Unmarshal(frame, &m); err != nil {
		return m, frame, fmt.Errorf("decode message: %w", err)
	}
	return m, frame, nil
}

// readFrame reads a length and as many bytes. A length is believed only as far as bytes arrive: memory grows with what was sent.
func readFrame(r io.Reader, buf []byte, limit int) ([]byte, error) {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return buf[:0], err
	}
	size := int(binary.BigEndian.Uint32(head[:]))
	if size > limit {
		return buf[:0], fmt.Errorf("frame of %d bytes: %w", size, errTooLarge)
	}
	const step = 1 << 20
	buf = buf[:0]
	for len(buf) < size {
		n := min(step, size-len(buf))
		if cap(buf)-len(buf) < n {
			grown := make([]byte, len(buf), min(size, 2*len(buf)+n))
			copy(grown, buf)
			buf = grown
		}
		part := buf[len(buf) : len(buf)+n]
		if _, err := io.ReadFull(r, part); err != nil {
			return buf[:0], unexpected(err)
		}
		buf = buf[:len(buf)+n]
	}
	return buf, nil
}

// unexpected turns an end in the middle of a frame into what it is.
func unexpected(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}
