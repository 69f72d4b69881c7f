package controller

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/volume/catalog"
	"github.com/atollhq/atoll/pkg/volume/record"
	"github.com/atollhq/atoll/pkg/volume/supervisor"
)

const (
	// fillPause follows a failed attempt, which may have written gigabytes.
	fillPause = 10 * time.Second
	// resumePatience is how long a fill waits for this node's copy to be current, before it starts over without that copy.
	resumePatience = 5 * time.Minute
)

// Freeze returns a frozen view of a volume that this node owns. Errors: api.ErrNotFound, control.ErrNotOwner.
func (c *Controller) Freeze(ctx context.Context, id string) (*supervisor.View, error) {
	e, err := c.find(ctx, id)
	if err != nil {
		return nil, err
	}
	if e.Filling() {
		return nil, fmt.Errorf("volume %s is still being filled", id)
	}
	return c.replicator.Freeze(ctx, e.Record.ID)
}

// Fill implements api.Site.
func (c *Controller) Fill(ctx context.Context, id string, resume api.Resumer, write func(ctx context.Context, to io.WriterAt) error) error {
	// The backup of a volume that was never mounted is all zeros, and such a volume still needs a file system.
	var content atomic.Bool
	watched := func(ctx context.Context, have api.Checksummer) bool {
		content.Store(resume(ctx, have))
		return content.Load()
	}
	return c.fill(ctx, id, 0, content.Load, watched, func(ctx context.Context, to io.WriterAt) error {
		return write(ctx, watchedWriter{to, &content})
	})
}

type watchedWriter struct {
	io.WriterAt
	content *atomic.Bool
}

func (w watchedWriter) WriteAt(p []byte, offset int64) (int, error) {
	if !w.content.Load() && slices.ContainsFunc(p, func(b byte) bool { return b != 0 }) {
		w.content.Store(true)
	}
	return w.WriterAt.WriteAt(p, offset)
}

func (c *Controller) fill(ctx context.Context, id string, minSizeBytes int64, formatted func() bool, resume api.Resumer, write func(context.Context, io.WriterAt) error) error {
	unlock, err := c.locks.lock(ctx, id)
	if err != nil {
		return err
	}
	defer unlock()
	e, err := c.catalog.Update(ctx, id, func(e *catalog.Entry) (err error) {
		if !e.Filling() {
			return api.Errorf(api.ErrConflict, "volume %s has its content already", id)
		}
		e.Record, err = e.Record.WithOwner(c.cfg.Node).Grow(minSizeBytes)
		return err
	})
	if err != nil {
		return err
	}
	c.setFailure(e.Record.ID, nil)
	ctx, cancel := c.whileOwner(ctx, e)
	defer cancel()
	begin := c.replicator.Import
	writer, resumes := c.resumable(ctx, e, resume)
	if resumes {
		begin = c.replicator.Resume
	}
	err = begin(ctx, e.Record.ID, func(ctx context.Context, to io.WriterAt) error {
		open, err := c.catalog.Read(ctx, id)
		if err != nil {
			return err
		}
		if resumes && open.Record.Writer != writer { // another engine may have emptied what resume has seen
			return record.ErrConflict
		}
		writer = open.Record.Writer
		return write(ctx, to)
	})
	if err == nil {
		_, err = c.catalog.Update(ctx, id, func(now *catalog.Entry) error {
			// Another engine may have begun to fill the volume again, and has emptied it for that.
			if now.Record.ID != e.Record.ID || now.Record.Owner != c.cfg.Node || now.Record.Writer != writer {
				return fmt.Errorf("fill volume %s: %w", id, record.ErrConflict)
			}
			if now.Filled = time.Now().UTC(); formatted() {
				now.Record = now.Record.WithFormatted()
			}
			return nil
		})
	}
	if ctx.Err() == nil {
		c.setFailure(e.Record.ID, err)
	}
	return err
}

// resumable shows resume what an earlier attempt has written, and returns the engine that had the volume then. It needs
// a copy on this node. Every failure means starting over, which is always right.
func (c *Controller) resumable(ctx context.Context, e catalog.Entry, resume api.Resumer) (writer string, ok bool) {
	if resume == nil || !e.Record.Placed(c.cfg.Node) || c.replicator.State().Outdated {
		return "", false
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	waiting := time.AfterFunc(resumePatience, cancel)
	view, err := c.replicator.Freeze(ctx, e.Record.ID)
	if waiting.Stop(); err != nil {
		return "", false
	}
	defer view.Close()
	open, err := c.catalog.Read(ctx, e.ID)
	return open.Record.Writer, err == nil && resume(ctx, view)
}

// whileOwner returns a context that ends when the volume is deleted, reset or given to another node.
func (c *Controller) whileOwner(ctx context.Context, e catalog.Entry) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for retry.Sleep(ctx, time.Second); ctx.Err() == nil; retry.Sleep(ctx, time.Second) {
			if now, _ := c.catalog.Cached().Find(e.ID); now.Record.ID != e.Record.ID || now.Record.Owner != c.cfg.Node {
				cancel()
			}
		}
	}()
	return ctx, func() {
		cancel()
		<-ended
	}
}

// startFilling fills a volume in the background if that is this node's job: a copy of another volume is made where that
// one is served.
func (l *siteLoop) startFilling(ctx context.Context, e catalog.Entry, view catalog.View) {
	if !e.Filling() {
		return
	}
	source, found := view.Find(e.Source.Volume)
	if !found || source.Record.Owner != l.cfg.Node || source.Filling() {
		return
	}
	if _, running := l.filling.LoadOrStore(e.Record.ID, true); running {
		return
	}
	l.workers.Go(func() {
		defer l.filling.Delete(e.Record.ID)
		if err := l.clone(ctx, e.ID, source); err != nil && ctx.Err() == nil && !errors.Is(err, api.ErrNotFound) && !errors.Is(err, api.ErrConflict) {
			l.log.Warn("volume not filled, trying again", "volume", e.ID, "err", err)
			retry.Sleep(ctx, fillPause)
		}
	})
}

func (c *Controller) clone(ctx context.Context, id string, source catalog.Entry) error {
	ctx, cancel := c.whileOwner(ctx, source)
	defer cancel()
	view, err := c.replicator.Freeze(ctx, source.Record.ID)
	if err != nil {
		return err
	}
	defer view.Close()
	// The source may have grown since the new volume was recorded.
	return c.fill(ctx, id, view.Size(), func() bool { return source.Record.Formatted }, nil, func(ctx context.Context, to io.WriterAt) error {
		return copyBlocks(ctx, view, to)
	})
}

// frozen is a supervisor.View.
type frozen interface {
	io.ReaderAt
	Size() int64
	Checksums(firstBlock int64, out []uint64) error
}

// copyBlocks copies the blocks that are not zero, which the checksums tell without reading them.
func copyBlocks(ctx context.Context, from frozen, to io.WriterAt) error {
	const batchBlocks, runBlocks = 1 << 14, 256
	sums, buffer := make([]uint64, batchBlocks), make([]byte, runBlocks*record.BlockSize)
	for first, blocks := int64(0), from.Size()/record.BlockSize; first < blocks; first += batchBlocks {
		batch := sums[:min(batchBlocks, blocks-first)]
		if err := errors.Join(ctx.Err(), from.Checksums(first, batch)); err != nil {
			return err
		}
		for i := 0; i < len(batch); i++ {
			start := i
			for i < len(batch) && batch[i] != 0 && i-start < runBlocks {
				i++
			}
			if i == start {
				continue
			}
			run, offset := buffer[:(i-start)*record.BlockSize], (first+int64(start))*record.BlockSize
			if _, err := from.ReadAt(run, offset); err != nil {
				return err
			}
			if _, err := to.WriteAt(run, offset); err != nil {
				return err
			}
			i--
		}
	}
	return nil
}
