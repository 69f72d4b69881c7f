package worker

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"reflect"

	"github.com/atollhq/atoll/fleet/render/graph"
)

// address says what a frame is for. In a job, an address also stands for a function or file system of the parent.
type address uint32

const (
	toJob address = iota
	toStep
	toAnswer // of a job or a call
	firstExport
)

// A frame's header has the magic, the address and the length of the data.
const (
	magic       = "atw1"
	headerBytes = 16
)

type frame struct {
	to   address
	data []byte
}

type request struct {
	job         any
	memoryBytes int64
}

type answer struct {
	result any
	err    error
}

var (
	errClosed   = errors.New("the process for rendering has ended")
	errProtocol = errors.New("the process for rendering is not of the same binary, or has printed to its standard output")
)

type conn struct {
	in    *bufio.Reader
	out   io.Writer
	codec graph.Codec
}

func newConn(in io.Reader, out io.Writer, types []any) *conn {
	own := []any{address(0), teamContext(""), &failure{}, &fs.PathError{}, JSONJob{}, []byte{}}
	return &conn{bufio.NewReaderSize(in, 64<<10), out, graph.Codec{Types: graph.TypesOf(append(own, types...)...)}}
}

func (c *conn) send(to address, values ...reflect.Value) error {
	data, err := c.codec.Append(make([]byte, headerBytes, 512), values...)
	if err != nil {
		return err
	}
	copy(data, magic)
	binary.BigEndian.PutUint32(data[4:], uint32(to))
	binary.BigEndian.PutUint64(data[8:], uint64(len(data)-headerBytes))
	if _, err := c.out.Write(data); err != nil {
		return errClosed
	}
	return nil
}

func (c *conn) receive() (frame, error) {
	var header [headerBytes]byte
	if _, err := io.ReadFull(c.in, header[:]); err != nil {
		return frame{}, errClosed
	}
	if string(header[:4]) != magic {
		return frame{}, errProtocol
	}
	f := frame{address(binary.BigEndian.Uint32(header[4:])), make([]byte, binary.BigEndian.Uint64(header[8:]))}
	if _, err := io.ReadFull(c.in, f.data); err != nil {
		return frame{}, errClosed
	}
	return f, nil
}

func decode[T any](c *conn, f frame) (value T, err error) {
	values, err := c.codec.Decode(f.data, reflect.TypeFor[T]())
	if err == nil {
		value, _ = values[0].Interface().(T) // fails only for a nil interface
	}
	return value, err
}
