package session

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"
)

// Type is the type of a message. On the stream it is followed by the length of the data, as a big-endian uint16.
type Type byte

// From the hub or the user to the node.
const (
	Start    Type = 's' // the hub has committed to this stream, so the node may act
	Stdin    Type = 'i'
	StdinEOF Type = 'z'
	Resize   Type = 'r'
)

// From the node to the user.
const (
	Stdout Type = 'o'
	Stderr Type = 'e'
	Exit   Type = 'x' // one byte: the exit code, or 128 plus a signal's number
)

// MaxDataBytes limits the data of a message.
const MaxDataBytes = 16 << 10

// Message is one message of a shell or a reboot.
type Message struct {
	Type Type   `json:"type"`
	Data []byte `json:"data,omitempty"`
}

// Message returns the Resize message for a size.
func (s Size) Message() Message {
	return Message{Resize, binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(nil, s.Columns), s.Rows)}
}

// Size reads a Resize message.
func (m Message) Size() Size {
	if len(m.Data) != 4 {
		return Size{}
	}
	return Size{binary.BigEndian.Uint16(m.Data), binary.BigEndian.Uint16(m.Data[2:])}
}

// ReadMessage returns the next message, or io.EOF after the last.
func ReadMessage(r io.Reader) (Message, error) {
	var header [3]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return Message{}, err
	}
	kind, size := Type(header[0]), binary.BigEndian.Uint16(header[1:])
	if size > MaxDataBytes || (kind == Exit && size != 1) {
		return Message{}, fmt.Errorf("a message of type %q cannot have %d bytes", kind, size)
	}
	m := Message{kind, make([]byte, size)}
	_, err := io.ReadFull(r, m.Data)
	return m, err
}

// Sender writes whole messages for several goroutines.
type Sender struct {
	mu sync.Mutex
	w  io.Writer
}

// NewSender returns a sender that writes to w.
func NewSender(w io.Writer) *Sender { return &Sender{w: w} }

// Send writes a message of at most MaxDataBytes.
func (s *Sender) Send(m Message) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	header := binary.BigEndian.AppendUint16([]byte{byte(m.Type)}, uint16(len(m.Data))) //nolint:gosec // see above
	_, err := s.w.Write(append(header, m.Data...))
	return err
}

// Copy sends what it reads as messages of one type, until io.EOF.
func (s *Sender) Copy(kind Type, from io.Reader) error {
	buffer := make([]byte, MaxDataBytes)
	for {
		n, err := from.Read(buffer)
		if n > 0 {
			if err := s.Send(Message{kind, buffer[:n]}); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
}

// Recording describes a recorded shell.
type Recording struct {
	ID       string    `json:"id"`
	User     string    `json:"user"`
	Site     string    `json:"site"`
	Node     string    `json:"node"`
	Reason   string    `json:"reason"`
	Command  string    `json:"command,omitempty"`
	Terminal *Terminal `json:"terminal,omitempty"`
	Began    time.Time `json:"began"`
	// Ended is zero while the shell is open, and for ever if its hub crashed.
	Ended   time.Time `json:"ended,omitzero"`
	Outcome string    `json:"outcome,omitempty"`
}

// Event is a recorded message.
type Event struct {
	After time.Duration `json:"after"` // since the shell began
	Message
}

// Transcript is a recording with its events.
type Transcript struct {
	Recording
	Events []Event `json:"events"`
}
