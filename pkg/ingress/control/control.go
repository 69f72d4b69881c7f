// Package control is the protocol between the supervisor in atoll and a proxy process, on a Unix socket for root alone.
//
// The proxy opens each connection with a Hello. The supervisor then sends Updates, and the proxy answers each with a
// Result. A message is the magic "AIC1", a big-endian 32-bit length and that much JSON; listening sockets travel with the
// first byte, as SCM_RIGHTS. SIGTERM makes a proxy drain and exit.
//
// Hello and SIGTERM cross releases, in both directions, and so must stay as they are: a supervisor takes the sockets of
// another release's proxy, starts its own release's proxy with them, and drains the other one. Update and Result cross
// releases if the table restricts access; a proxy must refuse a table that it does not understand in full.
package control

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"syscall"

	"github.com/atollhq/atoll/internal/contract/traffic"
	"github.com/atollhq/atoll/pkg/ingress/route"
)

const (
	magic       = "AIC1"
	headerBytes = len(magic) + 4
	maxBytes    = route.MaxBytes + 1<<20
)

// Hello introduces a proxy, and carries the sockets that the proxy listens on.
type Hello struct {
	Binary string `json:"binary"` // the path that the proxy was started from
}

// Update carries a table and the sockets of its listeners. An Update without a table only checks that the proxy responds.
type Update struct {
	Table json.RawMessage `json:"table,omitempty"`
	Shed  bool            `json:"shed,omitempty"` // see proxy.Proxy.Shed
	// Continue comes with a new proxy's first table, and holds the last Result.Requests of the proxy before.
	Continue []traffic.Counts `json:"continue,omitempty"`
}

// Result is sent once the table of an Update is live.
type Result struct {
	Problems  []route.Problem       `json:"problems,omitempty"`
	Overflows []route.OverflowCount `json:"overflows,omitempty"`
	Requests  []traffic.Counts      `json:"requests,omitempty"`
}

// Sockets are the file descriptors of listening sockets, by route.Listener.Bind. They are plain descriptors because
// os.File and net.Listener would register with the poller of a process that never accepts from them.
type Sockets map[netip.AddrPort]int

// Close closes all descriptors and empties the map.
func (s Sockets) Close() {
	for _, fd := range s {
		_ = syscall.Close(fd)
	}
	clear(s)
}

type envelope[T any] struct {
	Sockets []socketName `json:"sockets,omitempty"` // in the order of the descriptors
	Message T            `json:"message"`
}

// socketName has two fields because the text form of a netip.AddrPort without an address loses the port.
type socketName struct {
	Address netip.Addr `json:"address,omitzero"`
	Port    uint16     `json:"port"`
}

// Send writes one message. The caller keeps its own descriptors.
func Send[T Hello | Update | Result](conn *net.UnixConn, message T, sockets Sockets) error {
	e := envelope[T]{Message: message}
	var fds []int
	for address, fd := range sockets {
		e.Sockets, fds = append(e.Sockets, socketName{address.Addr(), address.Port()}), append(fds, fd)
	}
	body, err := json.Marshal(e)
	if err != nil {
		return err
	}
	var rights []byte
	if len(fds) > 0 {
		rights = syscall.UnixRights(fds...)
	}
	if _, _, err := conn.WriteMsgUnix(binary.BigEndian.AppendUint32([]byte(magic), uint32(len(body))), rights, nil); err != nil {
		return err
	}
	_, err = conn.Write(body)
	return err
}

// Receive reads one message. The caller must close the sockets.
func Receive[T Hello | Update | Result](conn *net.UnixConn) (message T, sockets Sockets, err error) {
	header, rights := make([]byte, headerBytes), make([]byte, syscall.CmsgSpace(4*route.MaxListeners))
	n, rightsBytes, _, _, err := conn.ReadMsgUnix(header, rights)
	if err != nil {
		return message, nil, err
	}
	fds := descriptors(rights[:rightsBytes])
	e, err := decode[T](io.MultiReader(bytes.NewReader(header[:n]), conn))
	if err == nil && len(e.Sockets) != len(fds) {
		err = fmt.Errorf("the message names %d sockets and carries %d", len(e.Sockets), len(fds))
	}
	if err != nil {
		for _, fd := range fds {
			_ = syscall.Close(fd)
		}
		return message, nil, err
	}
	sockets = Sockets{}
	for i, name := range e.Sockets {
		sockets[netip.AddrPortFrom(name.Address, name.Port)] = fds[i]
	}
	return e.Message, sockets, nil
}

func decode[T any](r io.Reader) (e envelope[T], err error) {
	header := make([]byte, headerBytes)
	if _, err := io.ReadFull(r, header); err != nil {
		return e, err
	}
	size := binary.BigEndian.Uint32(header[len(magic):])
	if string(header[:len(magic)]) != magic || size > maxBytes {
		return e, errors.New("the peer does not speak the proxy's control protocol")
	}
	body := make([]byte, size)
	if _, err := io.ReadFull(r, body); err != nil {
		return e, err
	}
	err = json.Unmarshal(body, &e)
	return e, err
}

// descriptors returns what parses; Receive notices a loss by the count.
func descriptors(rights []byte) (fds []int) {
	messages, _ := syscall.ParseSocketControlMessage(rights)
	for _, m := range messages {
		some, _ := syscall.ParseUnixRights(&m)
		fds = append(fds, some...)
	}
	return fds
}
