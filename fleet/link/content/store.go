// Package content keeps blobs by their digest and moves them between hub and site.
//
// A Store is a folder: sha256/ab/abcdef... is the blob whose SHA-256 is abcdef..., whole, or absent. Blobs never change, so any cache may
// keep them for ever. After a power cut at any instant a blob is there or not; half written files have other names and go at the next Open.
// What is read is compared with its digest each time: a flipped bit on a disk is ErrDamaged, never an answer.
//
// A Handler serves a store; a Client fetches from it into another, compressed against a blob that both have, and goes on where a cut
// transfer ended. Keys are the hub's signing keys.
package content

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/objects"
	"github.com/atollhq/atoll/internal/remedy"
)

// Errors that callers decide on.
var (
	ErrNotFound = errors.New("no such blob")
	ErrDamaged  = errors.New("blob is damaged")
)

const (
	blobFolder = "sha256"
	tempFolder = "incoming"
	// leftFor is for how long half a transfer is worth keeping: a site may be cut off for days.
	leftFor = 7 * 24 * time.Hour
)

// Store is a folder of blobs. Its methods may be called at the same time, and by several processes that share the folder.
type Store struct {
	dir    string
	behind Behind
}

// Behind is where blobs are that this folder may lack: that of several processes with a folder each. It holds whatever was ever put.
type Behind interface {
	Get(d wire.Digest) ([]byte, error) // ErrNotFound
	Put(d wire.Digest, data []byte) error
	Delete(d wire.Digest) error
}

// SetBehind is called before anything else.
func (s *Store) SetBehind(b Behind) { s.behind = b }

// Info is what a store knows of a blob without reading it.
type Info struct {
	Digest wire.Digest
	Size   int64
	Stored time.Time
}

// Open returns the store in dir, which is made when absent. What interrupted calls have left behind goes after a week.
func Open(dir string) (*Store, error) {
	s := &Store{dir: dir}
	for _, name := range []string{blobFolder, tempFolder} {
		if err := os.MkdirAll(filepath.Join(dir, name), 0o700); err != nil {
			return nil, fmt.Errorf("open blob store: %w", err)
		}
	}
	left, err := os.ReadDir(filepath.Join(dir, tempFolder))
	if err != nil {
		return nil, fmt.Errorf("open blob store: %w", err)
	}
	for _, e := range left {
		if info, err := e.Info(); err == nil && time.Since(info.ModTime()) > leftFor {
			_ = os.Remove(filepath.Join(dir, tempFolder, e.Name())) // only room is lost
		}
	}
	return s, nil
}

func blobKey(d wire.Digest) string { return blobFolder + "/" + d.Hex()[:2] + "/" + d.Hex() }

func (s *Store) path(d wire.Digest) string { return filepath.Join(s.dir, blobKey(d)) }

// Put keeps data and returns its digest. When it returns without error the blob survives a power cut.
func (s *Store) Put(data []byte) (wire.Digest, error) {
	d := wire.DigestOf(data)
	if s.behind != nil { // first: what is told to others must be there for them
		if err := s.behind.Put(d, data); err != nil {
			return "", fmt.Errorf("keep blob %s: %w", d.Short(), err)
		}
	}
	return s.keep(d, data)
}

// keep writes a blob into the folder.
func (s *Store) keep(d wire.Digest, data []byte) (wire.Digest, error) {
	if info, err := s.Stat(d); err == nil && info.Size == int64(len(data)) {
		return d, nil
	}
	if err := s.write(blobKey(d), data); err != nil {
		return "", remedy.Wrap(fmt.Errorf("keep blob %s: %w", d.Short(), err), "see that the disk of %s has room and is writable", s.dir)
	}
	return d, nil
}

// write is atomicfile.Write with its temporary file in a folder of its own, so that Walk never meets one.
func (s *Store) write(key string, data []byte) error {
	f, err := os.CreateTemp(filepath.Join(s.dir, tempFolder), "put-*")
	if err != nil {
		return err
	}
	if _, err = f.Write(data); err == nil {
		err = objects.Dir(s.dir).Put(context.Background(), key, f)
	}
	if err != nil {
		_ = os.Remove(f.Name())
	}
	return errors.Join(err, f.Close())
}

// Read returns a blob whose bytes were compared with its digest. Errors: ErrNotFound, ErrDamaged (the file is then set aside, so that it
// can be fetched again).
func (s *Store) Read(d wire.Digest) ([]byte, error) {
	if !d.Valid() {
		return nil, fmt.Errorf("read blob: %q is no digest", clip(string(d)))
	}
	data, err := os.ReadFile(s.path(d))
	if errors.Is(err, fs.ErrNotExist) {
		return s.fetch(d)
	}
	if err != nil {
		return nil, fmt.Errorf("read blob %s: %w", d.Short(), err)
	}
	if wire.DigestOf(data) != d {
		_ = os.Rename(s.path(d), filepath.Join(s.dir, tempFolder, "damaged-"+d.Hex())) // for whoever looks into it, within a week
		return nil, fmt.Errorf("read blob %s: %w", d.Short(), ErrDamaged)
	}
	return data, nil
}

// fetch brings a blob that is not in the folder.
func (s *Store) fetch(d wire.Digest) ([]byte, error) {
	if s.behind == nil {
		return nil, fmt.Errorf("read blob %s: %w", d.Short(), ErrNotFound)
	}
	data, err := s.behind.Get(d)
	if err != nil {
		return nil, fmt.Errorf("read blob %s: %w", d.Short(), err)
	}
	if wire.DigestOf(data) != d {
		return nil, fmt.Errorf("read blob %s: %w", d.Short(), ErrDamaged)
	}
	_, err = s.keep(d, data)
	return data, err
}

// Open returns a blob as it is on disk, for those who compare the digest themselves. Errors: ErrNotFound.
func (s *Store) Open(d wire.Digest) (*os.File, error) {
	if !d.Valid() {
		return nil, fmt.Errorf("open blob: %q is no digest", clip(string(d)))
	}
	f, err := os.Open(s.path(d))
	if errors.Is(err, fs.ErrNotExist) {
		err = ErrNotFound
	}
	if err != nil {
		return nil, fmt.Errorf("open blob %s: %w", d.Short(), err)
	}
	return f, nil
}

// Stat tells size and time of a blob. Errors: ErrNotFound.
func (s *Store) Stat(d wire.Digest) (Info, error) {
	if !d.Valid() {
		return Info{}, fmt.Errorf("look for blob: %q is no digest", clip(string(d)))
	}
	info, err := os.Stat(s.path(d))
	if errors.Is(err, fs.ErrNotExist) {
		err = ErrNotFound
	}
	if err != nil {
		return Info{}, fmt.Errorf("look for blob %s: %w", d.Short(), err)
	}
	return Info{Digest: d, Size: info.Size(), Stored: info.ModTime()}, nil
}

// Delete removes a blob; one that is not there is no error.
func (s *Store) Delete(d wire.Digest) error {
	if !d.Valid() {
		return fmt.Errorf("delete blob: %q is no digest", clip(string(d)))
	}
	if s.behind != nil {
		if err := s.behind.Delete(d); err != nil {
			return fmt.Errorf("delete blob %s: %w", d.Short(), err)
		}
	}
	if err := os.Remove(s.path(d)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("delete blob %s: %w", d.Short(), err)
	}
	return nil
}

// Walk calls visit for each blob, in order of digests, until it returns an error. Foreign files are passed over.
func (s *Store) Walk(visit func(Info) error) error {
	return objects.Dir(s.dir).Walk(context.Background(), blobFolder+"/", func(o objects.Info) error {
		if d := wire.Digest("sha256:" + filepath.Base(o.Key)); d.Valid() {
			return visit(Info{Digest: d, Size: o.Size, Stored: o.Modified})
		}
		return nil
	})
}

func clip(s string) string {
	s = strings.ToValidUTF8(s, "?")
	if len(s) > 80 {
		return s[:80] + "..."
	}
	return s
}
