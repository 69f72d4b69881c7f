package telemetry

import "encoding/binary"

// MQTT is the stream of forwarded messages. It is not below Streams, because it has its own spool, budget and requests.
const MQTT Stream = 3

// QueryMQTT marks the requests of that stream, so that the hub serves them beside those of metrics and logs.
const QueryMQTT = "mqtt"

// Message is an MQTT message that a site forwards.
type Message struct {
	Nanos   int64 // Unix time of the arrival at the site's leader
	Retain  bool
	Topic   string
	Payload []byte
}

// AppendMessage adds a message to a batch. A batch has no header, so two batches can be joined into one.
func AppendMessage(batch []byte, m Message) []byte {
	var retain byte
	if m.Retain {
		retain = 1
	}
	return appendText(appendText(append(binary.AppendVarint(batch, m.Nanos), retain), m.Topic), m.Payload)
}

// DecodeMessages reverses AppendMessage. The payloads share the batch's memory.
func DecodeMessages(batch []byte) (messages []Message, err error) {
	r := reader{data: batch}
	for r.more() {
		if len(messages) == MaxItems {
			return nil, ErrMalformed
		}
		messages = append(messages, Message{Nanos: r.varint(), Retain: r.byte() == 1, Topic: r.text(), Payload: r.bytes()})
	}
	return messages, r.err
}
