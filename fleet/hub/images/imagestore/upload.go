package imagestore

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/atollhq/atoll/fleet/internal/objects"
	"github.com/atollhq/atoll/internal/remedy"
)

// ErrBusy means that another request is using an upload, or that MaxUploads are unfinished.
var ErrBusy = errors.New("busy")

// abandonedAfter is how long an upload may go without a byte.
const abandonedAfter = time.Hour

var uploadID = regexp.MustCompile(`^[A-Z2-7]{26,64}$`)

// Upload is a blob that arrives in several requests. Its file is its whole state, so it survives a restart of the hub;
// bytes that a power cut damaged are caught by the digest.
type Upload struct {
	store *Store
	id    string
	spool spoolFile
}

// StartUpload returns the ID of a new, empty upload. Errors: ErrBusy, ErrNoSpace.
func (s *Store) StartUpload(ctx context.Context) (id string, err error) {
	if err := s.prepare(ctx); err != nil {
		return "", err
	}
	f, err := s.createSpool()
	if err != nil {
		return "", err
	}
	defer f.discard()
	if err := f.fits(0, 1); err != nil {
		return "", err
	}
	open, err := os.ReadDir(s.spoolDir())
	if err != nil {
		return "", err
	}
	if len(open) > MaxUploads {
		return "", remedy.Wrap(fmt.Errorf("the hub is %w with %d unfinished uploads", ErrBusy, MaxUploads), "try again later; an abandoned upload is removed after an hour")
	}
	id = rand.Text()
	return id, os.Rename(f.file.Name(), filepath.Join(s.spoolDir(), id))
}

// OpenUpload takes an upload for one request, which must close it. Errors: ErrNotFound, ErrBusy.
func (s *Store) OpenUpload(id string) (*Upload, error) {
	unknown := remedy.Wrap(fmt.Errorf("the upload was %w", ErrNotFound), "push again")
	if !uploadID.MatchString(id) {
		return nil, unknown
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.uploading[id] {
		return nil, remedy.Wrap(fmt.Errorf("the upload is %w with another request", ErrBusy), "send one chunk at a time")
	}
	file, err := os.OpenFile(filepath.Join(s.spoolDir(), id), os.O_RDWR|os.O_APPEND, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, unknown
	}
	if err != nil {
		return nil, err
	}
	s.uploading[id] = true
	return &Upload{s, id, spoolFile{file}}, nil
}

// Size returns the number of bytes received so far.
func (u *Upload) Size() (int64, error) { return u.spool.size() }

// Append adds bytes. What arrived before a read error stays, so that the client can resume. An upload that cannot
// succeed (ErrNoSpace, ErrTooLarge) is removed, to give its space back at once.
func (u *Upload) Append(r io.Reader) error {
	_, err := io.Copy(u.spool, r)
	if errors.Is(err, ErrNoSpace) || errors.Is(err, ErrTooLarge) {
		u.Cancel()
	}
	return err
}

// Commit makes the upload the blob d. An upload with other content is removed. Errors: ErrInvalid, ErrMismatch.
func (u *Upload) Commit(ctx context.Context, d digest.Digest) error {
	if err := checkDigest(d); err != nil {
		return err
	}
	defer u.Cancel()
	if err := copyVerified(io.Discard, io.NewSectionReader(u.spool.file, 0, math.MaxInt64), d); err != nil {
		return err
	}
	u.store.leases.hold(d, false)
	if err := u.store.setMark(ctx, owned, d); err != nil {
		return err
	}
	return noSpace(u.store.backend.Put(ctx, blobKey(d), u.spool.file))
}

// Cancel removes the upload.
func (u *Upload) Cancel() { u.spool.discard() }

// Close lets the next request use the upload.
func (u *Upload) Close() {
	_ = u.spool.file.Close() // Commit verifies what was written
	u.store.mu.Lock()
	defer u.store.mu.Unlock()
	delete(u.store.uploading, u.id)
}

// RemoveAbandoned removes the uploads and downloads of this replica that have stood still for an hour.
func (s *Store) RemoveAbandoned(ctx context.Context, now time.Time) error {
	local := objects.Dir(s.cfg.Dir)
	return local.Walk(ctx, "uploads/", func(o objects.Info) error {
		s.mu.Lock()
		defer s.mu.Unlock()
		if now.Sub(o.Modified) < abandonedAfter || s.uploading[filepath.Base(o.Key)] {
			return nil
		}
		return local.Remove(ctx, o.Key)
	})
}
