package control

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
)

const (
	magic       = "AVC1"
	headerBytes = len(magic) + 4 + 4

	// MaxDataBytes is the most that one message carries after its JSON.
	MaxDataBytes = 1 << 20
	maxJSONBytes = 16 << 20
)

// Conn is one connection to the control socket. One goroutine may send while another receives.
type Conn struct {
	*net.UnixConn
	buffer     []byte
	descriptor *int
}

// NewConn wraps a connection.
func NewConn(conn *net.UnixConn) *Conn { return &Conn{UnixConn: conn} }

// Send writes one message. The caller keeps its own descriptor, of which it may pass one.
func (c *Conn) Send(message any, data []byte, descriptor ...int) error {
	body, err := json.Marshal(message)
	if err != nil {
		return err
	}
	header := binary.BigEndian.AppendUint32([]byte(magic), uint32(len(body)))
	header = binary.BigEndian.AppendUint32(header, uint32(len(data)))
	var rights []byte
	if len(descriptor) > 0 {
		rights = syscall.UnixRights(descriptor...)
	}
	if _, _, err := c.WriteMsgUnix(header, rights, nil); err != nil {
		return err
	}
	_, err = (&net.Buffers{body, data}).WriteTo(c.UnixConn)
	return err
}

// Receive reads one message. The data is valid until the next call.
func (c *Conn) Receive(message any) (data []byte, err error) {
	c.dropDescriptor()
	// The kernel closes the descriptors for which rights has no room.
	header, rights := make([]byte, headerBytes), make([]byte, syscall.CmsgLen(4))
	n, rightsBytes, _, _, err := c.ReadMsgUnix(header, rights)
	if err != nil {
		return nil, err
	}
	if messages, _ := syscall.ParseSocketControlMessage(rights[:rightsBytes]); len(messages) > 0 {
		if fds, _ := syscall.ParseUnixRights(&messages[0]); len(fds) > 0 {
			c.descriptor = &fds[0]
		}
	}
	if _, err := io.ReadFull(c, header[n:]); err != nil {
		return nil, err
	}
	jsonBytes, dataBytes, err := parseHeader(header)
	if err != nil {
		return nil, err
	}
	if len(c.buffer) < jsonBytes+dataBytes {
		c.buffer = make([]byte, jsonBytes+dataBytes+256)
	}
	body := c.buffer[:jsonBytes+dataBytes]
	if _, err := io.ReadFull(c, body); err != nil {
		return nil, err
	}
	return body[jsonBytes:], json.Unmarshal(body[:jsonBytes], message)
}

func parseHeader(header []byte) (jsonBytes, dataBytes int, err error) {
	if string(header[:len(magic)]) != magic {
		return 0, 0, errors.New("the peer does not speak the replicator's control protocol")
	}
	j, d := binary.BigEndian.Uint32(header[len(magic):]), binary.BigEndian.Uint32(header[len(magic)+4:])
	if j > maxJSONBytes || d > MaxDataBytes {
		return 0, 0, fmt.Errorf("a control message of %d and %d bytes is too large", j, d)
	}
	return int(j), int(d), nil
}

// TakeDescriptor hands over the descriptor that came with the last message, if there was one.
func (c *Conn) TakeDescriptor() (fd int, ok bool) {
	if c.descriptor == nil {
		return -1, false
	}
	fd, c.descriptor = *c.descriptor, nil
	return fd, true
}

func (c *Conn) dropDescriptor() {
	if fd, ok := c.TakeDescriptor(); ok {
		_ = syscall.Close(fd)
	}
}

// Release closes the connection and a descriptor that was not taken. Unlike Close, it is for the receiving goroutine.
func (c *Conn) Release() {
	c.dropDescriptor()
	_ = c.Close()
}
