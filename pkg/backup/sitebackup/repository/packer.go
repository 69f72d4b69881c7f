package repository

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"time"

	"github.com/klauspost/compress/zstd"
)

// A pack is the unit of resumption, so its size follows the speed of the uplink.
const (
	minPackBytes   = 256 << 10
	firstPackBytes = 512 << 10
	maxPackBytes   = 4 << 20
	packUploadTime = time.Minute
)

func adaptPackSize(size int64, took time.Duration, failed bool) int64 {
	switch {
	case failed:
		return minPackBytes
	case took > packUploadTime:
		return max(size/2, minPackBytes)
	case took < packUploadTime/4:
		return min(size*2, maxPackBytes)
	}
	return size
}

// packer collects the changed blocks of one stream, in ascending order, and uploads them as packs.
type packer struct {
	round    *Round
	stream   string
	lastPack int64
	suffix   [4]byte // keeps two writers from giving different packs one name
	uploaded []layer

	index      index
	dataBlocks int
	body       bytes.Buffer
	compressor *zstd.Encoder
}

func newPacker(round *Round, stream string, lastPack int64) (p *packer, err error) {
	p = &packer{round: round, stream: stream, lastPack: lastPack}
	_, _ = rand.Read(p.suffix[:]) // never fails
	p.compressor, err = newCompressor(&p.body)
	return p, err
}

// add takes one block. data is ignored when sum is 0.
func (p *packer) add(ctx context.Context, block int64, sum uint64, data []byte) error {
	p.index = p.index.add(block, sum)
	if sum != 0 {
		p.dataBlocks++
		if _, err := p.compressor.Write(data); err != nil {
			return err
		}
	}
	if max(len(p.index), p.dataBlocks) < maxPackEntries && int64(p.body.Len()) < p.round.repo.packBytes.Load() {
		return nil
	}
	return p.flush(ctx)
}

func (p *packer) flush(ctx context.Context) error {
	if len(p.index) == 0 {
		return nil
	}
	if err := p.compressor.Close(); err != nil {
		return err
	}
	repo := p.round.repo
	p.lastPack++
	l := layer{pack: fmt.Sprintf("%d-%x", p.lastPack, p.suffix), first: p.index[0].first, dataBlocks: int64(p.dataBlocks)}
	l.object = repo.packObject(p.stream, l.pack)
	head := p.index.encode()
	object := repo.key.seal(l.object, head, p.body.Bytes())
	l.sizeBytes = int64(len(object))
	repo.cache.put(l.object, object[:preambleBytes+len(head)+tagBytes])

	began := time.Now()
	err := p.round.put(ctx, l.object, object)
	if size := repo.packBytes.Load(); l.sizeBytes >= size { // a short last pack says little about the uplink
		repo.packBytes.Store(adaptPackSize(size, time.Since(began), err != nil))
	}
	if err != nil {
		return err
	}
	p.uploaded = append(p.uploaded, l)
	p.index, p.dataBlocks = nil, 0
	p.body.Reset()
	p.compressor.Reset(&p.body)
	return nil
}
