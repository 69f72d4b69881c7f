package repository

import (
	"cmp"
	"context"
	"slices"

	"github.com/atollhq/atoll/internal/contract/backup"
)

// windowBlocks is how much of a volume's block map is in memory at once: 256 MiB of the volume in 1.25 MiB.
const windowBlocks = 1 << 16

// layer is a pack in the list that describes a stream's content.
type layer struct {
	pack       string // as in Content.Packs
	object     string
	sizeBytes  int64
	first      int64 // the lowest block in the pack
	dataBlocks int64
	// Set by resolve: the blocks whose content this layer decides, and how many of those are not zeros.
	decides, liveBlocks int64
}

func (r *Repository) packObject(stream, pack string) string {
	return backup.PackPrefix + r.key.StreamID(stream) + "-" + pack
}

// readIndex returns a pack's index, and the size that the pack must have.
func (r *Repository) readIndex(ctx context.Context, object string) (index, int64, error) {
	head, size, err := r.key.openHead(object, r.cache.get(object))
	if err != nil {
		if head, size, err = r.fetchHead(ctx, object); err != nil {
			return nil, 0, err
		}
	}
	x, err := decodeIndex(head)
	if err != nil {
		return nil, 0, backup.Damaged(object, "%v", err)
	}
	return x, size, nil
}

func (r *Repository) fetchHead(ctx context.Context, object string) (head []byte, sizeBytes int64, err error) {
	data, err := r.get(ctx, object, 4<<10)
	if err != nil {
		return nil, 0, err
	}
	headEnd, _, err := layout(object, data)
	if err == nil && headEnd > int64(len(data)) {
		data, err = r.get(ctx, object, headEnd)
	}
	if err == nil {
		head, sizeBytes, err = r.key.openHead(object, data)
	}
	if err == nil {
		r.cache.put(object, data[:headEnd])
	}
	return head, sizeBytes, err
}

// resolve stacks the layers and passes the resulting checksums to visit, window by window. It sets the layers' counts.
func (r *Repository) resolve(ctx context.Context, layers []layer, blocks int64, visit func(first int64, sums []uint64) error) error {
	return r.resolveDeciders(ctx, layers, blocks, func(first int64, sums []uint64, _ []int32) error { return visit(first, sums) })
}

// resolveDeciders also passes, for each block, the number of the last layer that changes it. The first layer is 1.
func (r *Repository) resolveDeciders(ctx context.Context, layers []layer, blocks int64, visit func(first int64, sums []uint64, deciders []int32) error) error {
	next := make([]int64, len(layers)) // the lowest block of each layer that is still to come
	for i := range layers {
		next[i], layers[i].decides, layers[i].liveBlocks = layers[i].first, 0, 0
	}
	allSums, allDeciders := make([]uint64, min(blocks, windowBlocks)), make([]int32, min(blocks, windowBlocks))
	for first := int64(0); first < blocks; first += windowBlocks {
		end := min(first+windowBlocks, blocks)
		sums, deciders := allSums[:end-first], allDeciders[:end-first]
		clear(sums)
		clear(deciders)
		for i, l := range layers {
			if next[i] >= end {
				continue
			}
			x, _, err := r.readIndex(ctx, l.object)
			if err != nil {
				return err
			}
			next[i] = x.overlay(first, sums, deciders, int32(i+1))
		}
		for at, decider := range deciders {
			if decider > 0 {
				layers[decider-1].decides++
				if sums[at] != 0 {
					layers[decider-1].liveBlocks++
				}
			}
		}
		if err := cmp.Or(ctx.Err(), visit(first, sums, deciders)); err != nil {
			return err
		}
	}
	return nil
}

// overlay applies the index to the window that begins at first, and marks the blocks that it changes with id. It
// returns the index's lowest block after the window.
func (x index) overlay(first int64, sums []uint64, deciders []int32, id int32) (next int64) {
	end := first + int64(len(sums))
	for _, e := range x {
		for block := max(e.first, first); block < min(e.end(), end); block++ {
			var sum uint64
			if e.sums != nil {
				sum = e.sums[block-e.first]
			}
			if sums[block-first] != sum {
				sums[block-first], deciders[block-first] = sum, id
			}
		}
		if e.end() > end {
			return max(e.first, end)
		}
	}
	return maxBlocks
}

// withoutIdle drops the layers that decide nothing, which leaves the content as it is.
func withoutIdle(layers []layer) []layer {
	return slices.DeleteFunc(slices.Clone(layers), func(l layer) bool { return l.decides == 0 })
}

const (
	smallPackBytes = 64 << 10
	maxSmallPacks  = 64
	slackBlocks    = 256
)

// compact chooses the layers that the next backup builds on. The backup uploads the live blocks of the others again,
// from the volume. That keeps a restore below about twice the volume's data, without ever taking a second full backup.
func compact(layers []layer) []layer {
	layers = withoutIdle(layers)
	small := func(l layer) bool { return l.sizeBytes < smallPackBytes }
	if large := slices.DeleteFunc(slices.Clone(layers), small); len(layers)-len(large) > maxSmallPacks {
		layers = large
	}
	var stored, live int64
	for _, l := range layers {
		stored, live = stored+l.dataBlocks, live+l.liveBlocks
	}
	if stored <= 2*live+slackBlocks {
		return layers
	}
	emptiest := slices.DeleteFunc(slices.Clone(layers), func(l layer) bool { return l.dataBlocks == 0 })
	slices.SortStableFunc(emptiest, func(a, b layer) int { return cmp.Compare(a.liveBlocks*b.dataBlocks, b.liveBlocks*a.dataBlocks) })
	retired := map[string]bool{}
	for _, l := range emptiest {
		if stored <= 2*live {
			break
		}
		retired[l.pack], stored = true, stored-(l.dataBlocks-l.liveBlocks)
	}
	return slices.DeleteFunc(layers, func(l layer) bool { return retired[l.pack] })
}
