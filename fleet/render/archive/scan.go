package archive

import (
	"archive/tar"
	"archive/zip"
	"bufio"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"strings"

	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz"

	"github.com/atollhq/atoll/fleet/render/unpack"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	maxDepth       = 64 // directories inside of directories, as in a push
	maxPathBytes   = 1024
	maxHeaderBytes = 4 << 10 // of a tar entry, on average
)

// scan checks an archive against the limits before anything is written. go-getter would write up to the limits first,
// and does not count the directories that a path implies.
func scan(kind, file string, limits Limits) error {
	t := &tally{limits: limits, directories: map[string]bool{}}
	if kind == "zip" {
		return t.zip(file)
	}
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // only read
	plain, err := decompress(kind, bufio.NewReader(f))
	if err != nil {
		return fmt.Errorf("read the archive as %s: %w", kind, err)
	}
	defer func() { _ = plain.Close() }() // only read
	return t.tar(plain)
}

func decompress(kind string, packed io.Reader) (io.ReadCloser, error) {
	switch kind {
	case "tar.zst", "tzst":
		plain, err := zstd.NewReader(packed, zstd.WithDecoderConcurrency(1))
		if err != nil {
			return nil, err
		}
		return plain.IOReadCloser(), nil
	case "tar.xz", "txz":
		plain, err := xz.NewReader(packed)
		return io.NopCloser(plain), err
	}
	return gzip.NewReader(packed)
}

// tally adds up the entries of an archive.
type tally struct {
	limits      Limits
	entries     int
	bytes       int64
	directories map[string]bool
}

func (t *tally) tar(plain io.Reader) error {
	stream := unpack.Meter{
		Left:     t.limits.Unpacked + int64(t.limits.Files+1)*maxHeaderBytes,
		Exceeded: overLimit("the archive's tar headers are too large"),
	}
	entries := tar.NewReader(stream.Reader(plain))
	for {
		header, err := entries.Next()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if err := t.add(header.Name, uint64(max(header.Size, 0))); err != nil {
			return err
		}
	}
}

func (t *tally) zip(file string) error {
	archive, err := zip.OpenReader(file)
	if err != nil {
		return err
	}
	defer func() { _ = archive.Close() }() // only read
	for _, f := range archive.File {
		if err := t.add(f.Name, f.UncompressedSize64); err != nil {
			return err
		}
		if f.FileInfo().IsDir() {
			continue
		}
		entry, err := f.Open() // go-getter v2.2.5 panics on an entry that cannot be opened
		if err != nil {
			return remedy.Wrap(fmt.Errorf("cannot open the zip entry %q: %w", f.Name, err),
				"pack the zip file again, with Deflate and without a password")
		}
		_ = entry.Close() // not read
	}
	return nil
}

func (t *tally) add(name string, size uint64) error {
	if len(name) > maxPathBytes {
		return overLimit("a path in the archive has more than %d bytes", maxPathBytes)
	}
	if size > uint64(t.limits.Unpacked-t.bytes) {
		return overLimit("unpacked archive larger than limit: %d MiB", t.limits.Unpacked>>20)
	}
	t.entries++
	t.bytes += int64(size)
	dir := path.Dir("/" + name)
	if strings.Count(dir, "/") > maxDepth {
		return overLimit("the archive's directories are nested more than %d deep", maxDepth)
	}
	for ; dir != "/" && !t.directories[dir]; dir = path.Dir(dir) {
		t.directories[dir] = true
	}
	if max(t.entries, len(t.directories)) > t.limits.Files {
		return overLimit("the archive has too many files or directories: more than %d", t.limits.Files)
	}
	return nil
}

func overLimit(format string, args ...any) error {
	return remedy.Wrap(fmt.Errorf(format, args...), "pack only the manifests, without vendored code or build output")
}
