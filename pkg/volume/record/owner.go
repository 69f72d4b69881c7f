package record

// The transitions in this file are made by the owner's engine.

import (
	"fmt"
	"strings"
	"time"
)

// restoreMargin is how far the epoch rises after a restore or a recovery of the datastore. Engines may have obtained
// epochs of which neither this record nor any copy in reach knows.
const restoreMargin = 1 << 16

// Marks are what a copy stores durably beside its data. All are zero on a blank disk.
type Marks struct {
	// Promised is the highest epoch that the copy has admitted. The copy refuses lower ones.
	Promised uint64 `json:"promised"`
	// Stamp is the last epoch in which an owner found the copy to have every acknowledged write.
	Stamp uint64 `json:"stamp"`
	// Partial is set while a resync overwrites the copy, and in a blank copy until its first resync has ended.
	Partial bool `json:"partial,omitempty"`
}

// MissingError means that no copy in reach is known to have every acknowledged write.
type MissingError struct {
	// Nodes are those to wait for. Empty if all have answered and none has such a copy.
	Nodes []string
	// All is set if every one of Nodes must return; otherwise any one is enough.
	All bool
}

func (e *MissingError) Error() string {
	switch {
	case len(e.Nodes) == 0:
		return "no node has a copy with every acknowledged write"
	case e.All:
		return fmt.Sprintf("the datastore was restored, and the newest copy may be on %s", strings.Join(e.Nodes, " or "))
	}
	return fmt.Sprintf("only the copy on %s has every acknowledged write", strings.Join(e.Nodes, " or "))
}

// Sources returns those of the found copies, by node, that have every acknowledged write.
// Errors: *MissingError.
func (r Record) Sources(found map[string]Marks) ([]string, error) {
	var sources, absent []string
	var newest uint64
	for _, node := range r.Nodes {
		newest = max(newest, found[node].Stamp)
	}
	unverified := r.Unverified || r.outdatedBy(found)
	for _, node := range r.Nodes {
		marks, ok := found[node]
		switch {
		case !ok:
			if unverified || r.Stamp == 0 || r.IsCurrent(node) {
				absent = append(absent, node)
			}
		case unverified:
			// A copy without a stamp may be blank. One that has admitted an owner and is not half filled is not.
			filled := marks.Promised > 0 && !marks.Partial
			if marks.Stamp == newest && (newest > 0 || r.Stamp == 0 || filled) {
				sources = append(sources, node)
			}
		case r.Stamp == 0 || r.vouchesFor(node, marks):
			sources = append(sources, node)
		}
	}
	if len(sources) == 0 || (unverified && len(absent) > 0) {
		return nil, &MissingError{Nodes: absent, All: unverified}
	}
	return sources, nil
}

func (r Record) vouchesFor(node string, marks Marks) bool {
	return r.IsCurrent(node) && marks.Stamp >= r.Stamp
}

// outdatedBy reports whether a copy has seen an epoch that the record has not, which only a restore explains.
func (r Record) outdatedBy(found map[string]Marks) bool {
	for _, marks := range found {
		if marks.Promised > r.Epoch {
			return true
		}
	}
	return false
}

// Claim makes writer the volume's engine, in an epoch above that of every copy found.
func (r Record) Claim(writer string, found map[string]Marks) Record {
	n := r
	n.Writer, n.Unverified = writer, r.Unverified || r.outdatedBy(found)
	for _, marks := range found {
		n.Epoch = max(n.Epoch, marks.Promised)
	}
	n.Epoch++
	if n.Unverified {
		n.Epoch += restoreMargin
	}
	return n.next(r)
}

// Raise begins a change of the current copies with an epoch above both the record's and used.
func (r Record) Raise(used uint64) Record {
	n := r
	n.Epoch = max(r.Epoch, used) + 1
	return n.next(r)
}

// Confirm ends that change: the copies on nodes have every acknowledged write and are stamped with the epoch.
func (r Record) Confirm(nodes []string, now time.Time) (Record, error) {
	n := r
	n.Current, n.Stamp, n.Unverified = sorted(nodes), r.Epoch, false
	n.Single = r.Single && len(nodes) < 2
	if n.Scrubbed == 0 {
		n.Scrubbed = now.Unix()
	}
	if len(nodes) < r.MinCopies() {
		return r, fmt.Errorf("volume %s needs %d current copies, not %d", r.ID, r.MinCopies(), len(nodes))
	}
	return n.next(r), n.Validate()
}

// WithScrub records the end of a scrub.
func (r Record) WithScrub(now time.Time) Record {
	n := r
	n.Scrubbed = now.Unix()
	return n.next(r)
}
