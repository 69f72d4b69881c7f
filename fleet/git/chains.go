package git

import (
	"fmt"
	"slices"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/format/idxfile"
	"github.com/go-git/go-git/v5/plumbing/format/packfile"

	"github.com/atollhq/atoll/internal/remedy"
)

const (
	maxChainDepth = 4095 // git's own
	// chainFactor times Limits.ObjectBytes bounds the deltas of one chain. At its default depth of 50, git accepts ever
	// smaller deltas along a chain, which add up to less than 13 times the file.
	chainFactor = 16
)

// chain is what lies between an object and the whole object that it derives from.
type chain struct {
	depth int
	bytes int64
}

// checkChains bounds the memory for reading an object later: go-git holds all deltas of its chain at once, and follows
// a cycle until the stack overflows. deltas are the headers of a pack's deltas, by offset.
func checkChains(deltas map[int64]*packfile.ObjectHeader, index idxfile.Index, limits Limits) error {
	const try = "run `git repack -a -d -f --depth=50` in the repository that sends the pack"
	chains := make(map[int64]chain, len(deltas))
	for at := range deltas {
		var unknown []*packfile.ObjectHeader
		for deltas[at] != nil && chains[at].depth == 0 && len(unknown) <= maxChainDepth {
			delta := deltas[at]
			unknown, at = append(unknown, delta), delta.OffsetReference
			if delta.Type == plumbing.REFDeltaObject {
				var err error
				at, err = index.FindOffset(delta.Reference)
				if err != nil {
					return fmt.Errorf("find the base of a delta: %w", err)
				}
			}
		}
		c := chains[at]
		for _, delta := range slices.Backward(unknown) {
			c = chain{c.depth + 1, c.bytes + delta.Length}
			chains[delta.Offset] = c
		}
		if c.depth > maxChainDepth {
			return remedy.Wrap(fmt.Errorf("the pack has a chain of more than %d deltas", maxChainDepth), try)
		}
		if most := chainFactor * limits.ObjectBytes; c.bytes > most {
			return remedy.Wrap(fmt.Errorf("the pack has a chain of deltas with more than %d bytes", most), try)
		}
	}
	return nil
}
