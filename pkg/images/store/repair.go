package store

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/containerd/containerd/v2/core/mount"
	"github.com/containerd/containerd/v2/pkg/archive"
	"github.com/containerd/containerd/v2/pkg/archive/compression"
	"golang.org/x/sys/unix"
)

// RepairSnapshot compares the regular files of an unpacked layer with the layer's blob, and rewrites those that differ.
// It returns their names. Everything that it reads is also written to pace, which may slow it down.
//
// The snapshot is repaired in place, because containerd cannot replace one that containers or other layers are built
// on. Containers that start afterwards see the new files. Only overlayfs keeps a layer in a directory of its own; with
// another snapshotter RepairSnapshot does nothing.
func (s *Store) RepairSnapshot(ctx context.Context, l Layer, pace io.Writer) ([]string, error) {
	if s.cfg.Snapshotter != "overlayfs" || !s.Unpacked(ctx, l) {
		return nil, nil
	}
	leased, done, err := s.scratch(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	snapshots, view := s.client.SnapshotService(s.cfg.Snapshotter), "atoll-verify-"+rand.Text()
	mounts, err := snapshots.View(leased, view, l.ChainID.String())
	if err != nil {
		return nil, err
	}
	dir := topOf(mounts)
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()

	damaged := map[string]bool{}
	err = s.readTar(ctx, l, func(layer io.Reader) error {
		for entries := tar.NewReader(layer); ; {
			entry, err := entries.Next()
			if errors.Is(err, io.EOF) {
				return nil
			} else if err != nil {
				return err
			}
			name := cleanName(entry.Name)
			delete(damaged, name) // a later entry replaces an earlier one
			if entry.Typeflag == tar.TypeReg && !strings.HasPrefix(path.Base(name), ".wh.") {
				want := sha256.New()
				if _, err := io.Copy(io.MultiWriter(want, pace), entries); err != nil {
					return err
				}
				if differs(root, name, want.Sum(nil)) {
					damaged[name] = true
				}
			} else if entry.Typeflag == tar.TypeLink && damaged[cleanName(entry.Linkname)] {
				damaged[name] = true // or it would keep the old inode
			}
		}
	})
	if err != nil || len(damaged) == 0 {
		return nil, err
	}
	err = s.readTar(ctx, l, func(layer io.Reader) error {
		_, err := archive.Apply(ctx, dir, layer, archive.WithFilter(func(h *tar.Header) (bool, error) {
			return damaged[cleanName(h.Name)], nil
		}))
		return errors.Join(err, syncFileSystem(dir))
	})
	return slices.Sorted(maps.Keys(damaged)), err
}

// syncFileSystem leaves other file systems alone: sync(2) would wait for a replicated volume whose writes are blocked.
func syncFileSystem(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	return unix.Syncfs(int(f.Fd()))
}

func cleanName(name string) string { return strings.TrimPrefix(path.Clean("/"+name), "/") }

// topOf returns the directory of the topmost layer of an overlayfs view.
func topOf(mounts []mount.Mount) string {
	if len(mounts) != 1 {
		return ""
	}
	for _, option := range mounts[0].Options {
		if lower, ok := strings.CutPrefix(option, "lowerdir="); ok {
			top, _, _ := strings.Cut(lower, ":")
			return top
		}
	}
	return mounts[0].Source // a single layer is a bind mount
}

// differs reports whether a file is known to be wrong. A path that a symbolic link may have redirected during unpacking
// cannot be judged: its directory is not in this layer.
func differs(root *os.Root, name string, want []byte) bool {
	if dir, err := root.Lstat(path.Dir(name)); err != nil || !dir.IsDir() {
		return false
	}
	if info, err := root.Lstat(name); err != nil || !info.Mode().IsRegular() {
		return errors.Is(err, fs.ErrNotExist)
	}
	f, err := root.Open(name)
	if err != nil {
		return errors.Is(err, unix.EIO)
	}
	defer f.Close()
	got := sha256.New()
	_, err = io.Copy(got, f)
	return err != nil || !bytes.Equal(got.Sum(nil), want)
}

// readTar passes a layer's plain tar to read, and then verifies it.
func (s *Store) readTar(ctx context.Context, l Layer, read func(io.Reader) error) error {
	b, err := s.Encoding(ctx, l)
	if err != nil {
		return err
	}
	blob, err := s.Open(ctx, b.Digest, 0)
	if err != nil {
		return err
	}
	defer blob.Close()
	plain, err := compression.DecompressStream(blob.Reader)
	if err != nil {
		return err
	}
	defer plain.Close()
	verifier := l.DiffID.Verifier()
	if err := read(io.TeeReader(plain, verifier)); err != nil {
		return err
	}
	if _, err := io.Copy(verifier, plain); err != nil || !verifier.Verified() {
		return errors.Join(fmt.Errorf("layer %s: %w", l.DiffID, ErrCorrupt), err)
	}
	return nil
}
