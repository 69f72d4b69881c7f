package record

// The transitions in this file are made by the site's volume controller, the CSI driver and the recovery commands.

import (
	"errors"
	"fmt"
	"slices"
)

// ErrLastCopy means that a transition would give up the only copy known to have every acknowledged write.
var ErrLastCopy = errors.New("it is the only current copy")

// WithOwner hands the volume to node. The previous owner's engine can no longer change the record, and is fenced as
// soon as the new one opens the volume.
func (r Record) WithOwner(node string) Record {
	if r.Owner == node {
		return r
	}
	n := r
	n.Owner, n.Writer = node, ""
	return n.next(r)
}

// Place adds a copy on node. The owner fills the copy and then records it as current.
func (r Record) Place(node string) (Record, error) {
	if r.Placed(node) {
		return r, nil
	}
	n := r
	n.Nodes = sorted(append(slices.Clone(r.Nodes), node))
	return n.next(r), n.Validate()
}

// Unplace gives up the copy on node. With one copy left, writes go on with that one: to replace a copy, Place first.
// A blank node that has taken over the name of a lost one needs neither transition.
// Errors: ErrLastCopy.
func (r Record) Unplace(node string) (Record, error) {
	if !r.Placed(node) {
		return r, nil
	}
	if len(r.Nodes) == 1 || (len(r.Current) == 1 && r.IsCurrent(node) && !r.Unverified) {
		return r, fmt.Errorf("give up the copy of volume %s on %s: %w", r.ID, node, ErrLastCopy)
	}
	n := r
	n.Nodes, n.Current = without(r.Nodes, node), without(r.Current, node)
	n.Single = r.Single || len(n.Nodes) == 1
	return n.next(r), nil
}

// Grow raises the size, rounded up to whole blocks. A smaller size changes nothing.
func (r Record) Grow(size int64) (Record, error) {
	n := r
	n.Size = max(r.Size, roundUp(size))
	return n.next(r), n.Validate()
}

// WithFormatted records that the volume holds a complete file system.
func (r Record) WithFormatted() Record {
	n := r
	n.Formatted = true
	return n.next(r)
}

// Restored marks a record that came out of a snapshot of the datastore. It must be applied before any engine sees
// the record. An engine that still runs is fenced.
func (r Record) Restored() Record {
	n := r
	n.Unverified, n.Writer = true, ""
	return n.next(r)
}

// Survival says what Recover could keep.
type Survival string

const (
	// Complete means that the survivor's copy has every acknowledged write.
	Complete Survival = "complete"
	// Behind means that the copy is as after a power cut, but that later acknowledged writes may be missing.
	Behind Survival = "behind"
	// Damaged means that the copy was being brought up to date: it mixes old and new blocks, or lacks some.
	Damaged Survival = "damaged"
	// Lost means that the survivor has no copy.
	Lost Survival = "lost"
)

// Recover makes survivor the owner and its copy the only one, after the other servers were lost for good. marks are
// those of the survivor's copy, zero if there is none. With Damaged and Lost the record is returned unchanged: such a
// volume needs another node's disk or a backup.
//
// Complete is as true as r is recent. If the survivor was cut off while the others went on, its datastore lacks
// their later changes to the record, as it lacks their other writes.
func (r Record) Recover(survivor string, marks Marks) (Record, Survival) {
	unused := r.Stamp == 0 && !r.Unverified
	survival := Behind
	switch {
	case unused || (!r.Unverified && r.vouchesFor(survivor, marks)):
		survival = Complete
	case !r.Placed(survivor) || marks.Promised == 0:
		return r, Lost
	case marks.Partial:
		return r, Damaged
	}
	n := r.WithOwner(survivor)
	n.Generation = r.Generation
	n.Nodes, n.Single = []string{survivor}, true
	if len(r.Nodes) > 1 || !r.Placed(survivor) {
		// Should a lost node be placed again, its copy must pass for older, whatever it did after the survivor left.
		n.Epoch = max(r.Epoch, marks.Promised) + restoreMargin
	}
	switch {
	case unused:
	case survival == Complete:
		n.Current = []string{survivor}
	default:
		// With one node placed, the owner hears from all of them and takes that copy as it is.
		n.Current, n.Unverified, n.Writer = nil, true, ""
	}
	return n.next(r), survival
}
