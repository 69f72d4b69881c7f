package runapi

import (
	"bufio"
	"cmp"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/prose"
)

// Path, followed by a run's ID, is the stream that the hub opens to a site from wire.CapabilityRuns on. Each line is
// one JSON document: a Status from the site, or the wire.Envelope of an Order from the hub.
const Path = wire.PathStreams + "runs/"

const (
	orderContext    = "atoll run order 1\n"
	maxMessageBytes = 1 << 20
	maxTicketBytes  = 64
	maxLineBytes    = 400
)

// Action is what an Order asks for. A site ignores an action that is lower than one it has received for the run.
type Action int

// The actions. Their numbers are part of the protocol.
const (
	Prepare Action = iota + 1
	Start
	Cancel
	DropOutput // the hub has stored the result
)

// Order is the hub's signed instruction about one run at one site.
type Order struct {
	Site   string `json:"site"`
	ID     string `json:"id"`
	Ticket string `json:"ticket"` // of the Status that this answers, so that the order cannot be replayed
	Action Action `json:"action"`

	Name string `json:"name"`
	// User and Role are who the pod is created as, exactly as by remote kubectl.
	User    string    `json:"user"`
	Role    string    `json:"role"`
	Expires time.Time `json:"expires,omitzero"`
	Work    Work      `json:"work,omitzero"` // only with Prepare and Start
}

// Status is what a site says when the stream opens, and after every change.
type Status struct {
	Ticket string `json:"ticket"`
	Progress
	Output []Output `json:"output,omitempty"` // only with a final state
}

// Seal signs an order.
func Seal(o *Order, key ed25519.PrivateKey) (wire.Envelope, error) {
	payload, err := json.Marshal(o)
	if err != nil {
		return wire.Envelope{}, fmt.Errorf("write the order of run %s: %w", o.Name, err)
	}
	signature := ed25519.Sign(key, slices.Concat([]byte(orderContext), payload))
	return wire.Envelope{Payload: payload, Signature: signature, KeyID: wire.KeyID(key.Public().(ed25519.PublicKey))}, nil
}

// Open checks that the hub has signed an order for this site, run and ticket. Errors: wire.ErrSignature.
func Open(e wire.Envelope, keys []wire.PublicKey, site, id, ticket string) (*Order, error) {
	signed := slices.Concat([]byte(orderContext), e.Payload)
	if !slices.ContainsFunc(keys, func(k wire.PublicKey) bool {
		return len(k.Key) == ed25519.PublicKeySize && ed25519.Verify(k.Key, signed, e.Signature)
	}) {
		return nil, wire.ErrSignature
	}
	var o Order
	if err := json.Unmarshal(e.Payload, &o); err != nil {
		return nil, fmt.Errorf("read the order: %w", err)
	}
	if o.Site != site || o.ID != id || o.Ticket != ticket {
		return nil, errors.New("the order answers another request")
	}
	if o.Action < Prepare || o.Action > DropOutput {
		return nil, fmt.Errorf("this version of atoll does not know action %d", o.Action)
	}
	return &o, nil
}

// Clean checks a site's status, and makes its texts printable and short. outputBytes limits all output together.
func (s *Status) Clean(outputBytes int) error {
	known := s.State.Final() || slices.Contains([]State{Absent, Preparing, Ready, Running}, s.State)
	if !known || s.Ticket == "" || len(s.Ticket) > maxTicketBytes || max(len(s.Exits), len(s.Output)) > maxContainers {
		return errors.New("the site's status of the run is invalid")
	}
	s.Message, s.Node = Line(s.Message), Line(s.Node)
	for i, e := range s.Exits {
		s.Exits[i].Container, s.Exits[i].Reason = Line(e.Container), Line(e.Reason)
	}
	for i, o := range s.Output {
		text, cut := Tail(o.Text, outputBytes/len(s.Output))
		s.Output[i] = Output{Container: Line(o.Container), Text: text, Truncated: o.Truncated || cut, Problem: Line(o.Problem)}
	}
	return nil
}

// Send writes one message to a stream.
func Send(w io.Writer, message any) error { return json.NewEncoder(w).Encode(message) }

// Receive passes the messages of a stream to handle until that fails or the stream ends. The result is never nil.
func Receive[T any](r io.Reader, handle func(*T) error) error {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxMessageBytes)
	for lines.Scan() {
		var message T
		if err := json.Unmarshal(lines.Bytes(), &message); err != nil {
			return fmt.Errorf("read a message about the run: %w", err)
		}
		if err := handle(&message); err != nil {
			return err
		}
	}
	return cmp.Or(lines.Err(), io.EOF)
}

// Suffixed returns a valid name of at most 63 characters that ends in suffix.
func Suffixed(name, suffix string) string {
	return strings.TrimRight(prose.Truncate(name, 62-len(suffix)), "-.") + "-" + suffix
}

// PodName names an attempt's pod at the site. The ID tells apart runs that have had the same name.
func PodName(run, id string, attempt int) string {
	return Suffixed(run, fmt.Sprintf("%.6s-%d", id, attempt))
}
