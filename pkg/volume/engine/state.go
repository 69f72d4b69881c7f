package engine

import "time"

// Phase says whether a volume takes reads and writes.
type Phase string

const (
	// Opening means that the engine is looking for a current copy, or making the others equal to it. I/O waits.
	Opening Phase = "opening"
	// Serving means that reads, writes and flushes complete.
	Serving Phase = "serving"
	// Blocked means that flushes wait: for a second copy, for the datastore, or for disk space.
	Blocked Phase = "blocked"
	// Stopped means that all I/O fails, for good: the engine was fenced or closed, or has lost unflushed writes.
	Stopped Phase = "stopped"
)

// Reason says why a volume is not serving.
type Reason string

const (
	// NoCurrentCopy means that one of State.Missing must return. If that is empty, no node has a current copy.
	NoCurrentCopy Reason = "noCurrentCopy"
	// Unverified means that the datastore was restored and all of State.Missing must return.
	Unverified Reason = "unverified"
	// TooFewCopies means that a second copy is needed: one of State.Missing must return, or a resync must end.
	TooFewCopies Reason = "tooFewCopies"
	// NoDatastore means that a change of the record is waiting for the datastore.
	NoDatastore Reason = "noDatastore"
	// DiskFull means that the disk of the last copy is full.
	DiskFull Reason = "diskFull"
	// Fenced means that another engine has the volume.
	Fenced Reason = "fenced"
	// WritesLost means that every copy with the unflushed writes went out of reach. A new engine can open the volume.
	WritesLost Reason = "writesLost"
)

// Health is the state of one copy, as the owner sees it.
type Health string

const (
	// Current means that the copy is up to date and receives every write.
	Current Health = "current"
	// Syncing means that the copy is being brought up to date.
	Syncing Health = "syncing"
	// Unreachable means that the copy's node does not answer, or that the copy fails.
	Unreachable Health = "unreachable"
	// Full means that the disk under the copy has no space.
	Full Health = "full"
	// Slow means that the copy was dropped because it delayed commits.
	Slow Health = "slow"
)

// State is what an engine reports about its volume.
type State struct {
	Phase   Phase    `json:"phase"`
	Reason  Reason   `json:"reason,omitempty"`
	Missing []string `json:"missing,omitempty"` // nodes; see Reason
	Epoch   uint64   `json:"epoch"`
	Size    int64    `json:"size"` // bytes that the copies have; follows the record's size
	// Alone is set while the record lists one copy as current although more are placed.
	Alone  bool        `json:"alone,omitempty"`
	Copies []CopyState `json:"copies"`

	LastScrub time.Time `json:"lastScrub,omitzero"`
	// RepairedBlocks counts the blocks rewritten from another copy since the engine started.
	RepairedBlocks int64 `json:"repairedBlocks,omitempty"`
	// LostBlocks counts the blocks that no copy in reach could read: in the last scrub, or in one read since.
	LostBlocks int64 `json:"lostBlocks,omitempty"`
}

// CopyState is the state of one placed copy.
type CopyState struct {
	Node   string `json:"node"`
	Health Health `json:"health"`
	Error  string `json:"error,omitempty"` // the last failure, unless the copy is current
	// DoneBytes of the volume's size have been compared by the running resync.
	DoneBytes int64 `json:"doneBytes,omitempty"`
	// SentBytes is the data that the running or last resync has sent to the copy.
	SentBytes int64 `json:"sentBytes,omitempty"`
}
