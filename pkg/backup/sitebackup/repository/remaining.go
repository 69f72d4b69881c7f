package repository

import (
	"context"
	"errors"
	"slices"

	"github.com/atollhq/atoll/internal/contract/volume/api"
)

var errForeignBlock = errors.New("the target has a block that the content does not explain")

// Restored returns how many of the content's packs need not be written again to a target that an interrupted Restore
// has left. The target's own checksums decide, so no record of the progress can be wrong after a power cut. With 0,
// the target must be emptied. That is also the answer to any error, which the Restore then meets itself.
func (r *Repository) Restored(ctx context.Context, c Content, target api.Checksummer) (packs int) {
	blocks := blocksOf(c.SizeBytes)
	have := make([]uint64, min(blocks, windowBlocks))
	written := false
	for first := int64(0); first < blocks && !written; first += windowBlocks { // an empty target needs no download of indexes
		sums := have[:min(windowBlocks, blocks-first)]
		if target.Checksums(first, sums) != nil {
			return 0
		}
		written = slices.ContainsFunc(sums, func(sum uint64) bool { return sum != 0 })
	}
	if !written {
		return 0
	}
	layers := make([]layer, len(c.Packs))
	for i, pack := range c.Packs {
		layers[i] = layer{pack: pack, object: r.packObject(c.Stream, pack)}
	}
	packs = len(layers)
	err := r.resolveDeciders(ctx, layers, blocks, func(first int64, want []uint64, deciders []int32) error {
		if err := target.Checksums(first, have[:len(want)]); err != nil {
			return err
		}
		for i, decider := range deciders {
			if have[i] != want[i] && decider == 0 {
				return errForeignBlock
			} else if have[i] != want[i] {
				packs = min(packs, int(decider)-1)
			}
		}
		return nil
	})
	if err != nil {
		return 0
	}
	return packs
}
