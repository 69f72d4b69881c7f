package repository

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/remedy"
)

// readBlocks is the most that one ReadAt asks of a view.
const readBlocks = 256

// Save uploads the blocks in which a view differs from what the repository holds of the stream, including what an
// interrupted attempt has uploaded. The result becomes part of a backup with Commit. taken is when the view was frozen.
func (r *Round) Save(ctx context.Context, stream string, view View, taken time.Time) (Content, error) {
	c := Content{Stream: stream, Taken: taken.UTC().Truncate(time.Second), SizeBytes: view.Size()}
	if c.malformed() {
		return Content{}, fmt.Errorf("a volume of %d bytes is above the limit of 16 TiB", c.SizeBytes)
	}
	blocks := blocksOf(c.SizeBytes)
	base, lastPack, err := r.base(ctx, stream, blocks)
	if err != nil {
		return Content{}, err
	}
	p, err := newPacker(r, stream, lastPack)
	if err != nil {
		return Content{}, err
	}
	d := differ{view: view, packer: p, sums: make([]uint64, min(blocks, windowBlocks)), data: make([]byte, readBlocks*BlockBytes)}
	err = r.repo.resolve(ctx, base, blocks, func(first int64, stored []uint64) error { return d.window(ctx, first, stored) })
	if err == nil {
		err = p.flush(ctx)
	}
	if err != nil {
		return Content{}, err
	}

	// A backup is read years later, when nothing can be corrected, so check now that the packs add up to the view.
	layers := append(base, p.uploaded...)
	var result digest
	if err := r.repo.resolve(ctx, layers, blocks, func(_ int64, sums []uint64) error { result.add(sums); return nil }); err != nil {
		return Content{}, err
	}
	if result != d.digest {
		return Content{}, errors.New("the uploaded packs do not add up to the volume")
	}
	c.LastPack = p.lastPack
	for _, l := range withoutIdle(layers) {
		c.Packs, c.DataBytes = append(c.Packs, l.pack), c.DataBytes+l.liveBlocks*BlockBytes
		if !r.referenced[l.object] {
			c.AddedBytes += l.sizeBytes
		}
	}
	return c, nil
}

// base returns the layers to build on, and the highest pack number in use. Any list of packs is a correct base, since
// Save uploads whatever differs from it. So packs that are missing or damaged are simply left out.
func (r *Round) base(ctx context.Context, stream string, blocks int64) (layers []layer, lastPack int64, err error) {
	var packs []string
	if previous := r.Previous().Content(stream); previous != nil {
		packs, lastPack = previous.Packs, previous.LastPack
	}
	resumed := r.interrupted(stream)
	for _, pack := range slices.Concat(packs, resumed) {
		lastPack = max(lastPack, backup.PackNumber(pack))
		object := r.repo.packObject(stream, pack)
		listed, exists := r.objects[object]
		if _, bad := r.repo.bad.Load(object); bad || !exists {
			continue
		}
		x, size, err := r.repo.readIndex(ctx, object)
		if err != nil && !unreadable(err) {
			return nil, 0, err
		}
		if err == nil && size == listed && len(x) > 0 {
			layers = append(layers, layer{pack: pack, object: object, sizeBytes: size, first: x[0].first, dataBlocks: x.dataBlocks()})
		}
	}
	if err := r.repo.resolve(ctx, layers, blocks, func(int64, []uint64) error { return nil }); err != nil {
		return nil, 0, err
	}
	layers = compact(layers)
	// Otherwise attempts that keep being interrupted would fill the destination.
	for _, pack := range resumed {
		if !slices.ContainsFunc(layers, func(l layer) bool { return l.pack == pack }) {
			if err := r.deletePack(ctx, r.repo.packObject(stream, pack)); err != nil {
				return nil, 0, err
			}
		}
	}
	return layers, lastPack, nil
}

// interrupted returns the stream's packs that are newer than the newest backup, in the order of their upload.
func (r *Round) interrupted(stream string) []string {
	var after int64
	if previous := r.Previous().Content(stream); previous != nil {
		after = previous.LastPack
	}
	var packs []string
	prefix := r.repo.packObject(stream, "")
	for object := range r.objects {
		if pack, ok := strings.CutPrefix(object, prefix); ok && backup.PackNumber(pack) > after {
			packs = append(packs, pack)
		}
	}
	slices.SortFunc(packs, func(a, b string) int {
		return cmp.Or(cmp.Compare(backup.PackNumber(a), backup.PackNumber(b)), cmp.Compare(a, b))
	})
	return packs
}

// differ feeds a packer with the blocks of a view that differ from the stored ones.
type differ struct {
	view   View
	packer *packer
	digest digest
	sums   []uint64
	data   []byte
}

func (d *differ) window(ctx context.Context, first int64, stored []uint64) error {
	sums := d.sums[:len(stored)]
	if err := d.view.Checksums(first, sums); err != nil {
		return fmt.Errorf("read the volume's checksums: %w", err)
	}
	d.digest.add(sums)
	for at := 0; at < len(sums); {
		n := 0 // changed data blocks in a row
		for n < readBlocks && at+n < len(sums) && sums[at+n] != stored[at+n] && sums[at+n] != 0 {
			n++
		}
		var err error
		if n > 0 {
			err = d.copy(ctx, first+int64(at), sums[at:at+n])
		} else if sums[at] != stored[at] {
			err = d.packer.add(ctx, first+int64(at), 0, nil)
		}
		if err != nil {
			return err
		}
		at += max(n, 1)
	}
	return nil
}

func (d *differ) copy(ctx context.Context, first int64, sums []uint64) error {
	data := d.data[:len(sums)*BlockBytes]
	if n, err := d.view.ReadAt(data, first*BlockBytes); n < len(data) {
		return fmt.Errorf("read the volume: %w", err)
	}
	for i, sum := range sums {
		block, number := data[i*BlockBytes:][:BlockBytes], first+int64(i)
		if Checksum(block) != sum {
			return remedy.Wrap(fmt.Errorf("block %d of the volume does not match its checksum", number),
				"check the volume with `atoll volume list`, and the memory of its node")
		}
		if err := d.packer.add(ctx, number, sum, block); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// digest sums up a block map.
type digest struct{ sum, blocks uint64 }

func (d *digest) add(sums []uint64) {
	var entry [24]byte
	for _, sum := range sums {
		if d.blocks++; sum != 0 {
			binary.LittleEndian.PutUint64(entry[0:], d.sum)
			binary.LittleEndian.PutUint64(entry[8:], d.blocks)
			binary.LittleEndian.PutUint64(entry[16:], sum)
			d.sum = xxhash.Sum64(entry[:])
		}
	}
}
