package forward

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/eclipse/paho.golang/paho"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/mqtt"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/telemetry/spool"
)

const (
	clientID = "atoll-forwarder"
	// sessionExpiry bounds the queue that a broker keeps for a forwarder that never returns.
	sessionExpiry = 7 * 24 * time.Hour
	// maxMessageBytes bounds the topic and the payload together.
	maxMessageBytes = 256 << 10
	// ackDelay outlasts the 50 ms after which paho sends acknowledgements.
	ackDelay = 200 * time.Millisecond
)

// subscriber moves messages from the broker to the store.
type subscriber struct {
	target
	former     []string
	store      *store
	flushEvery time.Duration
	hadSession bool

	mu sync.Mutex
	// pending is what has arrived and is not acknowledged yet. All of it came from one connection.
	pending pending
	// ended is the connection whose messages are no longer taken. The broker sends those again on the next one.
	ended *mqtt.Conn
}

type pending struct {
	packets   []*paho.Publish
	bytes     int
	record    spool.Record
	oversized telemetry.Outcome
}

func (s *subscriber) run(ctx context.Context) {
	defer s.store.findings.set(subjectBroker, nil)
	defer s.store.findings.set(subjectDisk, nil)
	cfg := mqtt.Config{Broker: s.broker, ClientID: clientID, Persist: sessionExpiry, Receive: s.receive}
	mqtt.Maintain(ctx, cfg, s.serve, func(err error) {
		if errors.Is(err, errNotStored) { // the store has reported the cause
			return
		}
		s.reportBroker(err, "check that the broker runs, and the URL, the login and the CA in spec.mqtt of the SiteSettings")
	})
}

func (s *subscriber) reportBroker(err error, try string) {
	if err != nil {
		err = remedy.Wrap(fmt.Errorf("MQTT messages are not forwarded: %w", err), "%s", try)
	}
	s.store.findings.set(subjectBroker, err)
}

var errNotStored = errors.New("messages were not stored")

// serve returns when the connection ends or the disk fails. After a disk failure, reconnecting makes the broker send
// the unacknowledged messages again.
func (s *subscriber) serve(ctx context.Context, c *mqtt.Conn) error {
	if s.hadSession && !c.Connack.SessionPresent {
		s.store.findings.set(subjectSession, remedy.Wrap(
			errors.New("MQTT messages may be lost, because the site's broker came back without the forwarder's session"),
			"turn on the broker's persistence, and put its database on a replicated volume"))
	}
	s.hadSession = true
	missing := slices.Clone(s.filters)
	removed := slices.DeleteFunc(slices.Clone(s.former), func(filter string) bool { return slices.Contains(missing, filter) })
	for range loop.NowAndEvery(ctx, s.flushEvery) {
		var refused error
		missing = slices.DeleteFunc(missing, func(filter string) bool { // one refused filter does not stop the others
			err := c.Subscribe(ctx, filter)
			refused = cmp.Or(refused, err)
			return err == nil
		})
		s.reportBroker(refused, "let the user of spec.mqtt subscribe to the topic, or remove the topic from spec.mqtt.forward")
		if len(removed) > 0 { // after subscribing, so that a filter that was only widened leaves no gap
			_, _ = c.Unsubscribe(ctx, &paho.Unsubscribe{Topics: removed}) // receive skips their messages anyway
			removed = nil
		}
		if !s.flush(c, false) {
			return errNotStored
		}
	}
	// Also when the connection is lost: a broker that has crashed may not have these messages any more.
	s.flush(c, true)
	retry.Sleep(context.WithoutCancel(ctx), ackDelay) // so that a planned change of leader repeats nothing
	return nil
}

func (s *subscriber) receive(c *mqtt.Conn, p *paho.Publish) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c == s.ended {
		return
	}
	b, size := &s.pending, len(p.Topic)+len(p.Payload)
	b.packets, b.bytes = append(b.packets, p), b.bytes+size
	switch {
	case !slices.ContainsFunc(s.filters, func(filter string) bool { return matches(filter, p.Topic) }):
		// The session still has a filter that is no longer listed.
	case size > maxMessageBytes:
		b.oversized = telemetry.Outcome{
			Refused: b.oversized.Refused + 1, Remedy: "publish smaller messages, or do not forward that topic",
			Cause: fmt.Sprintf("a message on %.80q is larger than %d KiB", p.Topic, maxMessageBytes>>10),
		}
	default:
		m := telemetry.Message{Nanos: time.Now().UnixNano(), Retain: p.Retain, Topic: p.Topic, Payload: p.Payload}
		b.record.Data = telemetry.AppendMessage(b.record.Data, m)
		b.record.Items, b.record.PlainBytes = b.record.Items+1, len(b.record.Data)
	}
	if len(b.packets) >= mqtt.Window || b.bytes >= batchBytes {
		s.storePending(c)
	}
}

// flush reports whether every message of the connection has been stored. With last, no further message is taken.
func (s *subscriber) flush(c *mqtt.Conn, last bool) (stored bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.storePending(c)
	if stored = s.ended != c; last {
		s.ended = c
	}
	return stored
}

// storePending needs s.mu.
func (s *subscriber) storePending(c *mqtt.Conn) {
	b := s.pending
	if s.pending = (pending{}); len(b.packets) == 0 {
		return
	}
	if s.store.append(b.record, b.oversized) != nil {
		s.ended = c
		return
	}
	for _, p := range b.packets {
		_ = c.Ack(p) // fails only on a closed connection, and then the broker repeats the message
	}
}

// matches implements section 4.7 of MQTT 5 for a filter that settings has validated.
func matches(filter, topic string) bool {
	levels := strings.Split(topic, "/")
	wanted := strings.Split(filter, "/")
	for i, level := range wanted {
		if level == "#" {
			return true
		}
		if i == len(levels) || (level != "+" && level != levels[i]) {
			return false
		}
	}
	return len(wanted) == len(levels)
}

// endSession makes the broker stop queueing for the forwarder. If the broker is unreachable, the session expires.
func endSession(ctx context.Context, broker settings.Broker) {
	if c, err := mqtt.Dial(ctx, mqtt.Config{Broker: broker, ClientID: clientID}); err == nil {
		c.Close()
	}
}
