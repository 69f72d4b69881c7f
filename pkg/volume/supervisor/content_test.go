package supervisor_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/atollhq/atoll/pkg/volume/control"
	"github.com/atollhq/atoll/pkg/volume/device/loop"
	"github.com/atollhq/atoll/pkg/volume/ext4"
	"github.com/atollhq/atoll/pkg/volume/store"
	"github.com/atollhq/atoll/pkg/volume/supervisor"
)

func (n *node) contentOf(id string) []byte {
	view, err := n.Freeze(n.site.ctx, id)
	check(n.site, err)
	defer view.Close()
	content := make([]byte, view.Size())
	_, err = view.ReadAt(content, 0)
	check(n.site, err)
	return content
}

func (n *node) fill(id string, content []byte) error {
	return n.Import(n.site.ctx, id, func(_ context.Context, to io.WriterAt) error {
		_, err := to.WriteAt(content, 0)
		return err
	})
}

func TestViewFillsAnotherVolume(t *testing.T) {
	s := newSite(t, 3)
	n, id, clone := s.nodes[0], rand.Text(), rand.Text()
	s.create(id, 32<<20)
	s.create(clone, 32<<20)
	n.mount(id)
	check(t, n.write("sale", "before"))
	view, err := n.Freeze(s.ctx, id)
	check(t, err)
	defer view.Close()
	check(t, n.write("sale", "after"))
	content := make([]byte, view.Size())
	_, err = view.ReadAt(content, 0)
	check(t, err)
	const first = 3 // not the start of a region
	sums := make([]uint64, len(content)/store.BlockSize-first)
	check(t, view.Checksums(first, sums))
	for i, sum := range sums {
		if sum != store.Checksum(content[(first+i)*store.BlockSize:][:store.BlockSize]) {
			t.Fatalf("block %d has another checksum than the view says", first+i)
		}
	}
	for _, offset := range []int64{-4096, 1, view.Size()} {
		if _, err := view.ReadAt(content[:4096], offset); !errors.Is(err, store.ErrRange) {
			t.Errorf("read at %d: %v", offset, err)
		}
	}
	if err := n.fill(id, content); !errors.Is(err, control.ErrInUse) {
		t.Errorf("filling a mounted volume: %v", err)
	}
	check(t, n.Unmount(s.ctx, id, n.mountDir()))

	check(t, n.fill(clone, bytes.Repeat([]byte{1}, 8<<20)))
	check(t, n.fill(clone, content))
	if !bytes.Equal(n.contentOf(clone), content) {
		t.Fatal("the clone differs from the view")
	}
	check(t, n.Scrub(s.ctx, clone))
	// The record does not say Formatted, as after a restore of an old datastore.
	n.mount(clone)
	n.expect("sale", "before")
}

func TestLostSuperblockIsNeverFormattedOver(t *testing.T) {
	s := newSite(t, 1)
	n, id := s.nodes[0], rand.Text()
	s.create(id, 160<<20) // two block groups, so that there is a second superblock
	n.mount(id)
	check(t, n.write("sale", "1"))
	check(t, n.Unmount(s.ctx, id, n.mountDir()))
	content := n.contentOf(id)
	clear(content[:4096])
	check(t, n.fill(id, content))
	request := n.request(id)
	if err := n.Mount(s.ctx, request); !errors.Is(err, ext4.ErrDamaged) {
		t.Fatalf("got %v, want ErrDamaged", err)
	}
	request.Repair = true
	check(t, n.Mount(s.ctx, request))
	n.expect("sale", "1")
}

func TestFileSystemWithErrorsIsCheckedAtTheNextMount(t *testing.T) {
	s := newSite(t, 1)
	n, id := s.nodes[0], rand.Text()
	s.create(id, 32<<20)
	n.mount(id)
	check(t, n.write("sale", "1"))
	held, err := os.Open(n.mountDir())
	check(t, err)
	devices, err := loop.List()
	check(t, err)
	mine := slices.IndexFunc(devices, func(d loop.Bound) bool { return strings.HasSuffix(d.File, id) })
	check(t, os.WriteFile("/sys/fs/ext4/"+devices[mine].Name+"/trigger_fs_error", []byte("test"), 0))
	s.eventually("the mount is reported as broken", func() bool { return n.mounts()[0].Broken })
	if err := n.Mount(s.ctx, n.request(id)); !errors.Is(err, control.ErrInUse) {
		t.Errorf("mounting while a pod has the damaged file system: %v", err)
	}
	check(t, held.Close())
	n.mount(id)
	n.expect("sale", "1")
	check(t, n.write("sale", "2"))
	if n.mounts()[0].Broken {
		t.Error("the mount is still broken after a check")
	}
}

func TestInterruptedFormatIsRepeated(t *testing.T) {
	s := newSite(t, 1)
	n, id := s.nodes[0], rand.Text()
	s.create(id, 32<<20)
	request := n.request(id)
	request.Formatted = func(context.Context) error { return errors.New("no quorum") }
	if err := n.Mount(s.ctx, request); err == nil || len(n.mounts()) > 0 {
		t.Fatalf("mounted although the record does not say Formatted: %v", err)
	}
	request = n.request(id)
	request.Options = []string{"no-such-option"}
	if err := n.Mount(s.ctx, request); err == nil {
		t.Fatal("an unknown mount option was accepted")
	}
	n.mount(id)
	check(t, n.write("sale", "1"))
}

func TestSizeIsEnforcedAndGrows(t *testing.T) {
	s := newSite(t, 3)
	n, id := s.nodes[0], rand.Text()
	s.create(id, ext4.MinBytes)
	n.mount(id)
	large := strings.Repeat("x", 24<<20)
	if err := n.write("large", large); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("got %v, want ENOSPC", err)
	}
	check(t, n.write("large", "small"))
	const size = 300 << 20
	s.update(func() { s.records[id], _ = s.records[id].Grow(size) })
	got, err := n.Expand(s.ctx, id, size)
	if !ext4.GrowsOnline() && errors.Is(err, ext4.ErrNotOnline) {
		t.Log("growing at the next mount:", err)
		check(t, n.Unmount(s.ctx, id, n.mountDir()))
		n.mount(id)
		got, err = n.Expand(s.ctx, id, size)
	}
	if err != nil || got != size {
		t.Fatalf("grew to %d bytes: %v", got, err)
	}
	n.expect("large", "small")
	check(t, n.write("large", large))
	if usage, err := ext4.Stat(n.mountDir()); err != nil || usage.TotalBytes < size*9/10 || usage.UsedBytes < int64(len(large)) {
		t.Errorf("usage %+v: %v", usage, err)
	}

	// Trimming gives the space of a deleted file back on every node.
	check(t, os.Remove(filepath.Join(n.mountDir(), "large")))
	check(t, n.write("commit", "1"))
	check(t, ext4.Tools{Dir: os.Getenv(binVariable)}.Trim(s.ctx, n.mountDir()))
	check(t, n.write("commit", "2"))
	for _, each := range s.nodes {
		s.update(func() { s.removed = append(s.removed, "none") }) // makes each replicator look at once
		each.await("the copy has shrunk", func(state supervisor.State) bool {
			c := state.Volumes[id].Copy
			return c != nil && c.SizeBytes == size && c.UsedBytes < 8<<20
		})
	}
}
