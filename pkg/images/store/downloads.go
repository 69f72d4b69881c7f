package store

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/atollhq/atoll/internal/atomicfile"
)

// Downloads returns the directory of partial downloads. Each file's name starts with the hexadecimal digest of a blob.
func (s *Store) Downloads() string { return s.cfg.Downloads }

// downloadsOf returns the partial downloads of a blob. A directory that cannot be read has none.
func (s *Store) downloadsOf(d digest.Digest) []string {
	entries, _ := os.ReadDir(s.cfg.Downloads)
	var files []string
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), d.Encoded()+".") {
			files = append(files, filepath.Join(s.cfg.Downloads, e.Name()))
		}
	}
	return files
}

// DiscardDownloads removes the partial downloads of layers. What stays behind expires.
func (s *Store) DiscardDownloads(layers []Layer) {
	for _, l := range layers {
		for _, file := range s.downloadsOf(l.Digest) {
			_ = os.Remove(file)
		}
	}
}

// ExpireDownloads removes the partial downloads that nobody has resumed for a week.
func (s *Store) ExpireDownloads() {
	entries, _ := os.ReadDir(s.cfg.Downloads)
	for _, e := range entries {
		if info, err := e.Info(); err == nil && time.Since(info.ModTime()) > draftLifetime {
			_ = os.Remove(filepath.Join(s.cfg.Downloads, e.Name())) // or at the next call
		}
	}
}

// Download is a file in which a download from the hub has stopped. Only the source knows what it holds.
type Download struct {
	Name string `json:"name"`
	Size int64  `json:"size"`
}

// DownloadOf returns the largest partial download of a blob, or ErrMissing.
func (s *Store) DownloadOf(d digest.Digest) (Download, error) {
	var largest Download
	for _, file := range s.downloadsOf(d) {
		if info, err := os.Stat(file); err == nil && info.Size() > largest.Size {
			largest = Download{info.Name(), info.Size()}
		}
	}
	if largest.Size == 0 {
		return largest, ErrMissing
	}
	return largest, nil
}

// GiveDownload moves the file that DownloadOf names into w. Since no copy stays, a damaged file is tried only once.
func (s *Store) GiveDownload(d digest.Digest, w io.Writer) error {
	download, err := s.DownloadOf(d)
	if err != nil {
		return err
	}
	f, err := os.Open(filepath.Join(s.cfg.Downloads, download.Name))
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := io.Copy(w, f); err != nil {
		return err
	}
	s.DiscardDownloads([]Layer{{Digest: d}})
	return nil
}

// TakeDownload replaces this node's partial downloads of a blob with another node's.
func (s *Store) TakeDownload(d digest.Digest, download Download, r io.Reader) error {
	if !strings.HasPrefix(download.Name, d.Encoded()+".") || download.Name != filepath.Base(download.Name) {
		return fmt.Errorf("%q is no download of %s", download.Name, d)
	}
	f, err := os.Create(filepath.Join(s.cfg.Downloads, "taking-"+d.Encoded()))
	if err != nil {
		return err
	}
	_, err = io.CopyN(f, r, download.Size)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	s.DiscardDownloads([]Layer{{Digest: d}})
	if err := os.Rename(f.Name(), filepath.Join(s.cfg.Downloads, download.Name)); err != nil {
		return err
	}
	return atomicfile.SyncDir(s.cfg.Downloads)
}
