// Package record is a replicated volume's configuration, as the site's datastore keeps it, and its transitions.
//
// A record changes only by compare-and-swap of the whole value: a swap succeeds if the stored record is Equal to the
// one that the transition started from. Every transition is pure, and raises Generation if it changes anything.
// The reasons for the rules are in ../DESIGN.md.
package record

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

const (
	// BlockSize is the unit of a volume's size and of every read and write, in bytes.
	BlockSize = 4096
	// MaxSize is the size of the largest volume, in bytes.
	MaxSize = 1 << 40
	// MaxCopies limits the placed copies. Three are usual; a fourth exists while a copy moves to another node.
	MaxCopies = 5
	// MaxName limits the length of a volume's ID and of a node's name.
	MaxName = 253
)

// ErrConflict is the answer to a swap when the stored record is not the one that the transition started from.
var ErrConflict = errors.New("the volume's record has changed")

// Record is the configuration of one volume.
type Record struct {
	ID         string `json:"id"`
	Generation uint64 `json:"generation"`
	Size       int64  `json:"size"` // bytes, a multiple of BlockSize

	// Owner is the node that runs the volume's engine.
	Owner string `json:"owner"`
	// Writer is the random name of the engine that has claimed the volume; empty until the owner has done so.
	Writer string `json:"writer,omitempty"`
	// Epoch rises with every claim and before every change of the current copies.
	Epoch uint64 `json:"epoch"`

	// Nodes are the nodes on which a copy is placed.
	Nodes []string `json:"nodes"`
	// Current are those of Nodes whose copy has every acknowledged write, provided that the copy bears at least
	// Stamp. A blank or older disk under the same node name does not. Empty until the volume is first opened.
	Current []string `json:"current,omitempty"`
	// Stamp is the epoch in which Current was confirmed.
	Stamp uint64 `json:"stamp,omitempty"`

	// Single is set while the volume has not had two current copies since it last had only one placed. Writes then
	// go on with one copy, also while further copies are being filled.
	Single bool `json:"single,omitempty"`
	// AllowAlone is the class parameter that lets the owner go on with one copy.
	AllowAlone bool `json:"allowAlone,omitempty"`
	// Unverified is set when the record may be older than the copies, after a restore of the datastore. Current
	// then counts for nothing, and the owner must hear from every placed node.
	Unverified bool `json:"unverified,omitempty"`

	// Formatted is set after the file system was made and before its first mount. The engine does not read it.
	Formatted bool `json:"formatted,omitempty"`
	// Scrubbed is when the last scrub ended, in Unix seconds; at first, when the volume was first opened.
	Scrubbed int64 `json:"scrubbed,omitempty"`
}

// New returns the record of an empty volume. size is rounded up to whole blocks.
func New(id string, size int64, owner string, nodes []string, allowAlone bool) (Record, error) {
	r := Record{
		ID: id, Generation: 1, Size: roundUp(size), Owner: owner,
		Nodes: sorted(nodes), Single: len(nodes) == 1, AllowAlone: allowAlone,
	}
	return r, r.Validate()
}

// Validate checks a record that came from outside the process.
func (r Record) Validate() error {
	switch {
	case !validName(r.ID):
		return fmt.Errorf("a volume's ID must have 1 to %d bytes", MaxName)
	case r.Size <= 0 || r.Size > MaxSize || r.Size%BlockSize != 0:
		return fmt.Errorf("volume %s: the size must be a multiple of 4 KiB up to 1 TiB, not %d bytes", r.ID, r.Size)
	case !validName(r.Owner):
		return fmt.Errorf("volume %s has no valid owner", r.ID)
	case len(r.Nodes) == 0 || len(r.Nodes) > MaxCopies:
		return fmt.Errorf("volume %s must have 1 to %d copies, not %d", r.ID, MaxCopies, len(r.Nodes))
	case r.Stamp > r.Epoch || ((r.Stamp == 0) != (len(r.Current) == 0) && !r.Unverified):
		return fmt.Errorf("volume %s: stamp %d does not fit epoch %d and current copies %q", r.ID, r.Stamp, r.Epoch, r.Current)
	}
	for i, node := range r.Nodes {
		if !validName(node) || slices.Contains(r.Nodes[:i], node) {
			return fmt.Errorf("volume %s: node %q is invalid or has two copies", r.ID, node)
		}
	}
	for i, node := range r.Current {
		if !r.Placed(node) || slices.Contains(r.Current[:i], node) {
			return fmt.Errorf("volume %s: the current copy on %q is not placed or is listed twice", r.ID, node)
		}
	}
	return nil
}

// Equal reports whether two records are the same. Generation alone does not tell, since a restore turns it back.
func (r Record) Equal(o Record) bool {
	return r.ID == o.ID && r.Generation == o.Generation && r.Size == o.Size &&
		r.Owner == o.Owner && r.Writer == o.Writer && r.Epoch == o.Epoch &&
		slices.Equal(r.Nodes, o.Nodes) && slices.Equal(r.Current, o.Current) && r.Stamp == o.Stamp &&
		r.Single == o.Single && r.AllowAlone == o.AllowAlone && r.Unverified == o.Unverified &&
		r.Formatted == o.Formatted && r.Scrubbed == o.Scrubbed
}

// Placed reports whether node should hold a copy.
func (r Record) Placed(node string) bool { return slices.Contains(r.Nodes, node) }

// IsCurrent reports whether the record lists node's copy as current.
func (r Record) IsCurrent(node string) bool { return slices.Contains(r.Current, node) }

// MinCopies is the fewest copies on which a write must be durable before it is acknowledged.
func (r Record) MinCopies() int {
	if r.Single || r.AllowAlone {
		return 1
	}
	return 2
}

// LastScrub is Scrubbed as a time; zero before the volume was first opened.
func (r Record) LastScrub() time.Time {
	if r.Scrubbed == 0 {
		return time.Time{}
	}
	return time.Unix(r.Scrubbed, 0).UTC()
}

// next finishes a transition from old.
func (r Record) next(old Record) Record {
	if !r.Equal(old) {
		r.Generation++
	}
	return r
}

func validName(s string) bool { return s != "" && len(s) <= MaxName }

func roundUp(size int64) int64 {
	if size > MaxSize {
		return size
	}
	return (size + BlockSize - 1) / BlockSize * BlockSize
}

// sorted returns a sorted copy, so that no two records share a slice that a transition changes.
func sorted(nodes []string) []string { return slices.Sorted(slices.Values(nodes)) }

func without(nodes []string, node string) []string {
	return slices.DeleteFunc(slices.Clone(nodes), func(n string) bool { return n == node })
}
