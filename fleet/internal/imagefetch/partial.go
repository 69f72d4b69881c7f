package imagefetch

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/atollhq/atoll/pkg/atomicfile"
)

const (
	syncBytes     = 2 << 20
	partialSuffix = ".partial"
	pausedSuffix  = ".paused"
)

// partial is the start of a download.
//
// After a power cut, the end of a file may hold zeros instead of data. The file is therefore synced at every multiple
// of syncBytes before it grows past that offset, and what follows the last multiple is fetched again. A download that
// stops in good order is synced and renamed to NAME.paused, and loses nothing: a slow uplink that drops more often than
// every syncBytes still makes progress.
type partial struct {
	file  *os.File
	name  string // without a suffix
	size  int64
	wrote func()
}

// openPartial resumes or starts the download of total bytes into name.
func openPartial(name string, total int64) (*partial, error) {
	err := os.Rename(name+pausedSuffix, name+partialSuffix)
	paused := err == nil
	if !paused && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	file, err := os.OpenFile(name+partialSuffix, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	info, err := file.Stat()
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	p := &partial{file: file, name: name, size: min(info.Size(), total), wrote: func() {}}
	if !paused && p.size > 0 {
		p.size = (p.size - 1) / syncBytes * syncBytes
	}
	// The directory is synced so that a file that has grown since cannot come back under the name of a paused one.
	if err := errors.Join(file.Truncate(p.size), atomicfile.SyncDir(filepath.Dir(name))); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return p, nil
}

func (p *partial) Write(data []byte) (written int, err error) {
	for written < len(data) && err == nil {
		if p.size > 0 && p.size%syncBytes == 0 {
			if err := p.file.Sync(); err != nil {
				return written, err
			}
		}
		n := min(len(data)-written, int(syncBytes-p.size%syncBytes))
		n, err = p.file.WriteAt(data[written:written+n], p.size)
		written, p.size = written+n, p.size+int64(n)
	}
	p.wrote()
	return written, err
}

func (p *partial) ReadAt(data []byte, offset int64) (int, error) { return p.file.ReadAt(data, offset) }

func (p *partial) pause() error { return p.finish(p.name + pausedSuffix) }

// finish makes the content durable, and then gives it a new name.
func (p *partial) finish(name string) error {
	if err := errors.Join(p.file.Sync(), p.file.Close()); err != nil {
		return err
	}
	return os.Rename(p.file.Name(), name)
}

func (p *partial) discard() error { return errors.Join(p.file.Close(), os.Remove(p.file.Name())) }
