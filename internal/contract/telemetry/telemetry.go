// Package telemetry defines how metrics and logs are encoded on a node's disk and on the way to the hub.
//
// Package collect fills a node's spools, package ship sends them from the site's leader, and the hub forwards them.
// DESIGN.md explains why nothing is lost or sent twice. Every decoder here reads bytes from another machine, and bounds
// what it allocates.
package telemetry

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"
)

// Version is the first byte of a request. It covers the encoding of batches too.
const Version = 1

// Stream is one of a node's queues. None can push another out of the spool.
type Stream uint8

// The streams.
const (
	NodeMetrics Stream = iota
	PodMetrics
	PodLogs
	Streams // their number
)

func (s Stream) String() string {
	return [...]string{"node-metrics", "pod-metrics", "logs", "MQTT messages", "audit-logs"}[s]
}

// Unit names what the stream counts.
func (s Stream) Unit() string {
	return [...]string{"samples", "samples", "log lines", "messages", "lines"}[s]
}

// Limits of a request.
const (
	MaxPlainBytes   = 4 << 20               // of a batch before compression
	MaxRequestBytes = MaxPlainBytes + 1<<16 // fits one batch that does not compress
	MaxBatches      = 32
	MaxItems        = 100_000 // samples or lines in a batch
)

// Batch is a run of records of one spool. Until a batch is acknowledged its node offers exactly the same one again.
type Batch struct {
	Node   string `json:"node"`
	Stream Stream `json:"stream"`
	// Spool is random, and changes when the numbers start again, as on a blank disk.
	Spool uint64 `json:"spool"`
	// Last is the number of the last record.
	Last uint64 `json:"last"`
	// Data is the result of Compress, for EncodeSeries, EncodeLogs or AppendMessage.
	Data []byte `json:"data"`
	// More says that the spool holds further records. It does not travel to the hub.
	More bool `json:"more,omitempty"`
}

// Outcome is the hub's answer for one batch. The zero value says that the receiver has taken it.
type Outcome struct {
	// Retry says that the site must keep the batch.
	Retry bool `json:"retry,omitempty"`
	// Refused counts the samples or lines that the receiver will never take.
	Refused int    `json:"refused,omitempty"`
	Cause   string `json:"cause,omitempty"`
	Remedy  string `json:"remedy,omitempty"`
}

// Receipt tells a node what became of its batch.
type Receipt struct {
	Stream  Stream  `json:"stream"`
	Spool   uint64  `json:"spool"`
	Last    uint64  `json:"last"`
	Outcome Outcome `json:"outcome"`
}

// Settings are the site's settings for telemetry.
type Settings struct {
	Interval                time.Duration // between two scrapes
	SpoolBytes, BytesPerDay int64
	Audit                   bool // send the audit logs too
}

// ErrMalformed is returned for bytes that no encoder of this package has written.
var ErrMalformed = errors.New("malformed telemetry")

// EncodeRequest returns the body of a request to the hub. The hub answers 204 if every batch was taken, and otherwise 200
// with a JSON array of one Outcome for each batch.
func EncodeRequest(batches []Batch) []byte {
	out := []byte{Version}
	for _, b := range batches {
		out = append(appendText(out, b.Node), byte(b.Stream))
		out = binary.AppendUvarint(binary.AppendUvarint(out, b.Spool), b.Last)
		out = appendText(out, b.Data)
	}
	return out
}

// DecodeRequest reverses EncodeRequest. The batches share data's memory.
func DecodeRequest(data []byte) (batches []Batch, err error) {
	r := reader{data: data}
	if v := r.byte(); v != Version {
		return nil, fmt.Errorf("%w: version %d is unknown", ErrMalformed, v)
	}
	for r.more() {
		b := Batch{Node: r.text(), Stream: Stream(r.byte()), Spool: r.uvarint(), Last: r.uvarint(), Data: r.bytes()}
		if b.Stream > Audit || b.Node == "" || len(b.Node) > 253 || len(batches) == MaxBatches {
			return nil, ErrMalformed
		}
		batches = append(batches, b)
	}
	return batches, r.err
}
