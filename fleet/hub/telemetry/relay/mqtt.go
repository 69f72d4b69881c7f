package relay

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/internal/mqtt"
)

const (
	// topicRoot is followed by the site's name and the message's own topic.
	topicRoot = "sites/"
	// Mosquitto closes the connection for a topic of over 200 levels.
	maxTopicBytes, maxTopicLevels = 1024, 100
	// packetOverheadBytes covers the headers of a PUBLISH packet, and the properties that the hub adds.
	packetOverheadBytes = 128
)

// progress is how far a batch got before the broker failed or the time ran out. The retry goes on from there, so a slow
// broker takes every batch in the end.
type progress struct {
	spool, last uint64
	done        int
	outcome     telemetry.Outcome
}

// publishAll returns the outcome of a batch and the number of its messages. Each message waits for the acknowledgement of
// the one before, which keeps a site's messages in order.
func (r *Relay) publishAll(ctx context.Context, site string, p *progress, b telemetry.Batch) (telemetry.Outcome, int) {
	plain, err := telemetry.Decompress(b.Data)
	var messages []telemetry.Message
	if err == nil {
		messages, err = telemetry.DecodeMessages(plain)
	}
	if err != nil { // a retry would block the queue for good
		return telemetry.Outcome{Refused: 1, Cause: wire.OneLine(err.Error())}, 1
	}
	postpone := func(cause, remedy string) (telemetry.Outcome, int) {
		return telemetry.Outcome{Retry: true, Cause: wire.OneLine(cause), Remedy: remedy}, len(messages)
	}
	if r.cfg.Broker == nil {
		return postpone("the hub has no MQTT broker", "start the hub with --mqtt-url")
	}
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	conn, err := r.cfg.Broker.connect(ctx)
	if err != nil {
		return postpone("at the hub: "+err.Error(), "check the broker beside the hub, and the hub's --mqtt flags")
	}
	if p.spool != b.Spool || p.last != b.Last {
		*p = progress{spool: b.Spool, last: b.Last}
	}
	for ; p.done < len(messages); p.done++ {
		m := messages[p.done]
		// The time is part of the ID, because a disk that was restored from an image repeats the spool's numbers.
		switch err := publish(ctx, conn, topicRoot+site+"/", m, fmt.Sprintf("%x-%x-%d", b.Spool, m.Nanos, p.done)); {
		case errors.Is(err, errTopic), errors.Is(err, errMessage):
			p.outcome = telemetry.Outcome{
				Refused: p.outcome.Refused + 1, Cause: wire.OneLine(fmt.Sprintf("%v, on %.80q", err, m.Topic)),
				Remedy: "correct the publisher, or raise the limits of the broker beside the hub",
			}
		case err != nil:
			return postpone(fmt.Sprintf("the broker beside the hub does not take messages for %s%s/: %v", topicRoot, site, err),
				"check that broker, and let the user of --mqtt-username publish to "+topicRoot+"#")
		}
	}
	outcome := p.outcome
	*p = progress{}
	return outcome, len(messages)
}

// These errors blame one message, which is dropped.
var (
	errTopic   = fmt.Errorf("a topic is invalid, or has over %d bytes or %d levels", maxTopicBytes, maxTopicLevels)
	errMessage = errors.New("the broker beside the hub refuses a message for its size or content")
)

// publish checks what would make the broker close the connection, which all sites share.
func publish(ctx context.Context, conn *mqtt.Conn, prefix string, m telemetry.Message, id string) error {
	if !validTopic(m.Topic) {
		return errTopic
	}
	p := &paho.Publish{
		QoS: 1, Topic: prefix + m.Topic, Payload: m.Payload, Retain: m.Retain,
		Properties: &paho.PublishProperties{User: paho.UserProperties{
			{Key: "atoll-id", Value: id}, {Key: "atoll-time", Value: time.Unix(0, m.Nanos).UTC().Format(time.RFC3339Nano)},
		}},
	}
	if limits := conn.Connack.Properties; limits != nil {
		p.Retain = p.Retain && limits.RetainAvailable
		size := int64(len(p.Topic) + len(p.Payload) + packetOverheadBytes)
		if limits.MaximumPacketSize != nil && size > int64(*limits.MaximumPacketSize) {
			return errMessage
		}
	}
	ack, err := conn.Publish(ctx, p)
	if ack != nil {
		switch ack.ReasonCode {
		// Mosquitto answers with the last one for its message_size_limit.
		case packets.PubackTopicNameInvalid, packets.PubackPayloadFormatInvalid, packets.DisconnectPacketTooLarge:
			return errMessage
		}
	}
	return err
}

// validTopic follows sections 1.5.4 and 4.7 of MQTT 5.
func validTopic(topic string) bool {
	forbidden := func(r rune) bool {
		return r == '+' || r == '#' || unicode.IsControl(r) || unicode.Is(unicode.Noncharacter_Code_Point, r)
	}
	return topic != "" && len(topic) <= maxTopicBytes && strings.Count(topic, "/") < maxTopicLevels &&
		utf8.ValidString(topic) && !strings.ContainsFunc(topic, forbidden)
}
