package dataimage

import (
	"archive/tar"
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"regexp"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/atollhq/atoll/internal/remedy"
)

// maxBytes is the hub's limit for a layer.
const maxBytes = 64 << 30

// Directory is the listing from which an image is made.
type Directory struct {
	Files     int
	SizeBytes int64
	// Skipped are the paths that Git or a file manager has added, which differ between copies of the same data, and
	// .env files, which hold credentials.
	Skipped []string

	source  fs.FS
	entries []entry
}

type entry struct {
	path      string
	sizeBytes int64
	directory bool
}

// List lists a directory in lexical order. A symbolic link counts as the file that source resolves it to.
func List(source fs.FS) (*Directory, error) {
	d := &Directory{source: source}
	err := fs.WalkDir(source, ".", d.add)
	switch {
	case err != nil:
		return nil, err
	case d.Files == 0: // most likely an export has failed, and the image would take the data away from all sites
		return nil, remedy.Wrap(errors.New("the directory has no files"), "name the directory that holds the data")
	case d.SizeBytes > maxBytes:
		return nil, remedy.Wrap(fmt.Errorf("the files exceed %d GiB", maxBytes>>30), "pack subdirectories as separate images")
	}
	return d, nil
}

// private matches the files that nobody means to publish: those of Git, settings with passwords, and the side files of
// file managers and office programs.
var private = regexp.MustCompile(`(?i)^(\.git|\.env(\..*)?|\.DS_Store|__MACOSX|\._.*|Thumbs\.db|desktop\.ini|~\$.*|\.~lock\..*#)$`)

func (d *Directory) add(path string, e fs.DirEntry, err error) error {
	switch {
	case err != nil || path == ".":
		return err
	case private.MatchString(e.Name()):
		d.Skipped = append(d.Skipped, path)
		if e.IsDir() {
			return fs.SkipDir
		}
		return nil
	case !utf8.ValidString(path):
		return remedy.Wrap(fmt.Errorf("the name %q is not UTF-8", path), "rename the file, or convert all names with convmv")
	case strings.HasPrefix(e.Name(), ".wh."):
		return remedy.Wrap(fmt.Errorf("%s: in an image, the prefix .wh. marks a deleted file", path), "rename the file")
	case e.IsDir():
		d.entries = append(d.entries, entry{path: path, directory: true})
		return nil
	}
	info, err := fs.Stat(d.source, path)
	switch {
	case e.Type() == fs.ModeSymlink && (err != nil || info.IsDir()):
		return remedy.Wrap(fmt.Errorf("%s is a symbolic link, but not a relative one to a file in the directory", path),
			"remove the link, or pack a copy that `cp -RL` has made")
	case err != nil:
		return err
	case !info.Mode().IsRegular():
		return remedy.Wrap(fmt.Errorf("%s is not a regular file", path), "move it out of the directory")
	}
	d.entries = append(d.entries, entry{path: path, sizeBytes: info.Size()})
	d.Files, d.SizeBytes = d.Files+1, d.SizeBytes+info.Size()
	return nil
}

// writeLayer writes a tar that depends only on names and contents, and that any user of a pod can read.
func (d *Directory) writeLayer(ctx context.Context, w io.Writer) (ocispec.Descriptor, error) {
	digester := digest.SHA256.Digester()
	out := &layerWriter{Writer: io.MultiWriter(digester.Hash(), w), cancelled: ctx.Err}
	buffered := bufio.NewWriterSize(out, 1<<20) // each write to an upload is a frame, and a system call at the hub
	archive := tar.NewWriter(buffered)
	for _, e := range d.entries {
		err := d.writeEntry(archive, e)
		if err != nil {
			return ocispec.Descriptor{}, fmt.Errorf("%s: %w", e.path, err)
		}
	}
	err := cmp.Or(archive.Close(), buffered.Flush())
	return ocispec.Descriptor{MediaType: ocispec.MediaTypeImageLayer, Digest: digester.Digest(), Size: out.written}, err
}

func (d *Directory) writeEntry(archive *tar.Writer, e entry) error {
	header := &tar.Header{Name: e.path, Size: e.sizeBytes, Mode: 0o644, ModTime: time.Unix(0, 0), Format: tar.FormatPAX}
	if e.directory {
		header.Name, header.Mode, header.Typeflag = e.path+"/", 0o755, tar.TypeDir
	}
	err := archive.WriteHeader(header)
	if err != nil || e.directory {
		return err
	}
	file, err := d.source.Open(e.path)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }() // only read
	n, err := io.Copy(archive, file)
	if errors.Is(err, tar.ErrWriteTooLong) || (err == nil && n != e.sizeBytes) {
		return errChanged()
	}
	return err
}

func errChanged() error {
	return remedy.Wrap(errors.New("the data changed while it was packed"), "pack again when nothing writes to the directory")
}

// layerWriter counts bytes, and lets Ctrl-C interrupt a large file.
type layerWriter struct {
	io.Writer
	cancelled func() error
	written   int64
}

func (w *layerWriter) Write(p []byte) (int, error) {
	n, err := w.Writer.Write(p)
	w.written += int64(n)
	return n, cmp.Or(err, w.cancelled())
}
