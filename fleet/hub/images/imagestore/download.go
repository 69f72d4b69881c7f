package imagestore

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/opencontainers/go-digest"
	"oras.land/oras-go/v2/registry/remote"

	"github.com/atollhq/atoll/internal/loop"
)

const maxDownloads = 16 // from all upstreams at one time; more wait

var (
	errOpenAgain = errors.New("open the blob again")
	errClosed    = errors.New("the hub is stopping")
)

// download is a blob on its way from an upstream. Readers follow its file as it grows, because clients give up on a
// large layer when nothing arrives for minutes.
type download struct {
	from Repository

	mu       sync.Mutex
	spool    spoolFile
	size     int64 // set once the upstream has answered
	received int64
	done     bool
	err      error
	changed  chan struct{} // closed and replaced at each change
	users    int           // the readers and the download itself; the last one discards the file
}

// followDownload joins or starts the download of a blob, and returns once its size is known.
func (r Repository) followDownload(ctx context.Context, d digest.Digest) (Blob, error) {
	dl, err := r.joinDownload(d)
	if err != nil {
		return nil, err
	}
	// Without content there is no last byte to hold back, so an empty blob waits for the verdict here.
	if err := dl.await(ctx, func() bool { return dl.size > 0 }); err != nil {
		dl.leave()
		if dl.from != r && ctx.Err() == nil { // the failure of another repository says nothing about this one
			return nil, errOpenAgain
		}
		return nil, err
	}
	read := readerAt(func(p []byte, offset int64) (int, error) { return dl.readAt(ctx, p, offset) })
	return follower{io.NewSectionReader(read, 0, dl.size), sync.OnceFunc(dl.leave)}, nil
}

func (r Repository) joinDownload(d digest.Digest) (*download, error) {
	s := r.store
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case <-s.closed:
		return nil, errClosed
	default:
	}
	dl := s.downloads[d]
	if dl == nil {
		dl = &download{from: r, changed: make(chan struct{}), users: 1}
		s.downloads[d] = dl
		s.running.Go(func() {
			err := dl.run(d)
			s.mu.Lock()
			delete(s.downloads, d)
			s.mu.Unlock()
			dl.update(func() { dl.done, dl.err = true, err })
			dl.leave()
		})
	}
	dl.mu.Lock()
	defer dl.mu.Unlock()
	dl.users++
	return dl, nil
}

func (dl *download) run(d digest.Digest) error {
	s := dl.from.store
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	s.running.Go(func() {
		select {
		case <-s.closed:
			cancel(errClosed)
		case <-ctx.Done():
		}
	})
	select {
	case s.slots <- struct{}{}:
		defer func() { <-s.slots }()
	case <-ctx.Done():
		return errClosed
	}
	if _, err := s.backend.Stat(ctx, blobKey(d)); err == nil { // another download ended since the caller's miss
		return errOpenAgain
	}
	if err := s.prepare(ctx); err != nil {
		return err
	}
	spool, err := s.createSpool()
	if err != nil {
		return err
	}
	dl.update(func() { dl.spool = spool })
	err = dl.from.call(ctx, "a layer of "+dl.from.String(), func(client *remote.Repository) error {
		stalled := time.AfterFunc(s.cfg.UpstreamTimeout, func() { cancel(s.errTimeout()) })
		defer stalled.Stop()
		return dl.receive(ctx, client, d, func() { stalled.Reset(s.cfg.UpstreamTimeout) })
	})
	if err != nil {
		s.cfg.Log.Warn("a layer could not be fetched", "repository", dl.from.String(), "digest", d, "err", err)
		return err
	}
	return noSpace(s.backend.Put(ctx, blobKey(d), spool.file))
}

func (dl *download) receive(ctx context.Context, client *remote.Repository, d digest.Digest, progress func()) error {
	found, body, err := client.Blobs().FetchReference(ctx, d.String())
	if err != nil {
		return err
	}
	defer func() { _ = body.Close() }() // only read
	if err := dl.spool.fits(0, found.Size); err != nil {
		return err
	}
	dl.update(func() { dl.size = found.Size })
	err = copyVerified(writer(func(p []byte) (int, error) {
		n, err := dl.spool.Write(p)
		dl.update(func() { dl.received += int64(n) })
		progress()
		return n, err
	}), io.LimitReader(body, found.Size), d)
	if err == nil && dl.received != found.Size {
		return io.ErrUnexpectedEOF
	}
	return err
}

func (dl *download) update(change func()) {
	dl.mu.Lock()
	defer dl.mu.Unlock()
	change()
	close(dl.changed)
	dl.changed = make(chan struct{})
}

// await returns when ready holds or the download has ended. ready runs under the lock.
func (dl *download) await(ctx context.Context, ready func() bool) error {
	for {
		dl.mu.Lock()
		ok, err, changed := dl.done || ready(), dl.err, dl.changed
		dl.mu.Unlock()
		if ok {
			return err
		}
		if !loop.Wait(ctx, changed) {
			return ctx.Err()
		}
	}
}

func (dl *download) readAt(ctx context.Context, p []byte, offset int64) (int, error) {
	end := offset + int64(len(p))
	if err := dl.await(ctx, func() bool { return end <= dl.received && end < dl.size }); err != nil {
		return 0, err
	}
	return dl.spool.file.ReadAt(p, offset)
}

func (dl *download) leave() {
	dl.mu.Lock()
	defer dl.mu.Unlock()
	if dl.users--; dl.users == 0 && dl.spool.file != nil {
		dl.spool.discard()
	}
}

// follower is the Blob of a running download.
type follower struct {
	*io.SectionReader
	leave func()
}

func (f follower) Close() error {
	f.leave()
	return nil
}

type readerAt func(p []byte, offset int64) (int, error)

func (f readerAt) ReadAt(p []byte, offset int64) (int, error) { return f(p, offset) }

type writer func(p []byte) (int, error)

func (f writer) Write(p []byte) (int, error) { return f(p) }
