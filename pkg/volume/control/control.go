// Package control is the protocol between atoll and its node's replicator, on a Unix socket for root alone.
//
// A message is the magic "AVC1", two big-endian 32-bit lengths, that much JSON and that much data. The replicator opens
// each connection with a Hello, and the first Request says what the connection is for. Closing the connection ends a
// session, a view or an import, so nothing is left behind when atoll dies.
//
// A replicator outlives an upgrade or a rollback for as long as it has a mounted volume, so every message crosses
// releases in both directions: add optional fields and operations, and never change what one means.
package control

import (
	"time"

	"github.com/atollhq/atoll/pkg/failover/fitness"
	"github.com/atollhq/atoll/pkg/volume/engine"
	"github.com/atollhq/atoll/pkg/volume/record"
)

// Names in the replicator's directory.
const (
	SocketName = "control.sock"
	CopiesDir  = "copies" // one directory for each volume that has a copy on this node
)

// Version rises when the replicator learns something that atoll must know of before relying on it.
//
//	1  the first
const Version = 1

// GuardProtocol is negotiated on the replicators' port by another server's atoll, which sends a fitness.Order and gets
// a fitness.Statement. A replicator from before this protocol fails the handshake.
const GuardProtocol = "atoll-guard"

// ReportInterval is the longest time between two reports of a session.
const ReportInterval = 5 * time.Second

// Hello introduces a replicator.
type Hello struct {
	Version int    `json:"version"`
	Binary  string `json:"binary"` // the path that the replicator was started from
}

// Desired is everything that the replicator should do. Each replaces the one before.
type Desired struct {
	Node   string          `json:"node"`
	Listen string          `json:"listen"`          // host:port for the other replicators
	Peers  map[string]Peer `json:"peers,omitempty"` // by node name; only these may connect
	TLS    Credentials     `json:"tls"`
	// Volumes are the records that name this node as owner or place a copy on it; others are harmless. A record that is
	// missing here neither ends a mounted volume nor removes a copy.
	Volumes []record.Record `json:"volumes,omitempty"`
	// Remove names the volumes whose copy is to be deleted. It is ignored while a record in Volumes places the copy
	// here.
	Remove []string `json:"remove,omitempty"`
	// RefillBytesPerSecond limits all resyncs of this node together. Zero means engine.DefaultRefillRate.
	RefillBytesPerSecond int64 `json:"refillBytesPerSecond,omitempty"`
}

// Peer is another node's replicator.
type Peer struct {
	Address    string `json:"address"`    // host:port
	CommonName string `json:"commonName"` // of its certificate
	// GivenUp is set while the site takes the node for dead, or has set it aside.
	GivenUp bool `json:"givenUp,omitempty"`
}

// Credentials are in PEM. The certificate serves as server and as client; its addresses and DNS names are not checked.
type Credentials struct {
	CA          []byte `json:"ca"` // one or more
	Certificate []byte `json:"certificate"`
	Key         []byte `json:"key"`
}

// State is what the replicator does.
type State struct {
	// Volumes has, by ID, every volume with a copy or an engine on this node.
	Volumes map[string]Volume `json:"volumes,omitempty"`
	// Problem keeps the other nodes from reaching this one: a port in use, or bad credentials.
	Problem *Error `json:"problem,omitempty"`
	// Unprotected is set if the kernel has refused a guard against memory pressure.
	Unprotected *Error `json:"unprotected,omitempty"`
}

// Volume is one volume on this node.
type Volume struct {
	Copy   *Copy         `json:"copy,omitempty"`
	Engine *engine.State `json:"engine,omitempty"` // on the owner
	// Attachment names the block device through which the engine is in use. It is empty when there is none, and becomes
	// empty when the engine stops: a device of that name then fails all I/O for good.
	Attachment string `json:"attachment,omitempty"`
	// Stalled is set while a request of the block device has waited for seconds.
	Stalled bool `json:"stalled,omitempty"`
}

// Copy is this node's copy of a volume.
type Copy struct {
	Open      bool         `json:"open"` // the other fields but Problem are set only then
	SizeBytes int64        `json:"sizeBytes,omitempty"`
	UsedBytes int64        `json:"usedBytes,omitempty"` // of the node's disk
	Marks     record.Marks `json:"marks"`
	Problem   *Error       `json:"problem,omitempty"` // why the copy cannot be created, opened or removed
}

// Update is what atoll sends in a session. It has one of the fields.
type Update struct {
	Desired *Desired `json:"desired,omitempty"`
	Answer  *Answer  `json:"answer,omitempty"`
}

// Report is what the replicator sends in a session: at once, after each change, and every ReportInterval.
type Report struct {
	State State `json:"state"`
	// Swaps are all that wait for an answer, so one whose answer was lost comes again in the next session.
	Swaps []Swap `json:"swaps,omitempty"`
}

// Swap asks atoll to replace a record in the datastore if it is still Old.
type Swap struct {
	ID   uint64        `json:"id"`
	Old  record.Record `json:"old"`
	Next record.Record `json:"next"`
}

// Answer is the outcome of a Swap.
type Answer struct {
	ID     uint64        `json:"id"`
	Stored record.Record `json:"stored"` // also after a conflict
	Error  *Error        `json:"error,omitempty"`
}

// Operation says what a Request asks for.
type Operation string

// Operations that open a connection. All but OpSession get a Reply.
const (
	OpSession Operation = "session" // Updates and Reports follow; a new session ends the one before
	OpStop    Operation = "stop"    // exit, unless a volume is in use and Force is not set
	OpAttach  Operation = "attach"  // serve Volume on the FUSE connection that comes with the message
	OpScrub   Operation = "scrub"   // verify and repair all copies of Volume now
	OpFreeze  Operation = "freeze"  // freeze a view of Volume; OpRead and OpChecksums follow
	OpImport  Operation = "import"  // empty Volume; OpWrite and OpCommit follow
	OpResume  Operation = "resume"  // OpImport that keeps the content; the replicator of 0.6 refuses it
	OpExamine Operation = "examine" // say whether the mounted volumes make progress
)

// Operations on a view or an import. Offset and Length are in bytes, and multiples of 4096.
const (
	OpRead      Operation = "read"
	OpChecksums Operation = "checksums" // the reply's data has 8 bytes, little-endian, for each block
	OpWrite     Operation = "write"
	OpCommit    Operation = "commit" // make the writes durable and end the import
)

// Request is a message to the replicator outside a session.
type Request struct {
	Operation  Operation `json:"operation"`
	Volume     string    `json:"volume,omitempty"`
	Attachment string    `json:"attachment,omitempty"`
	Offset     int64     `json:"offset,omitempty"`
	Length     int64     `json:"length,omitempty"`
	Force      bool      `json:"force,omitempty"`
}

// Reply answers a Request.
type Reply struct {
	SizeBytes int64           `json:"sizeBytes,omitempty"` // of the view, or of the volume to be filled
	Trouble   fitness.Trouble `json:"trouble,omitzero"`    // for OpExamine
	Error     *Error          `json:"error,omitempty"`
}
