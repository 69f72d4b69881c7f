package ext4_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/needtest"
	"github.com/atollhq/atoll/pkg/volume/device/loop"
	"github.com/atollhq/atoll/pkg/volume/ext4"
)

const imageBytes = 160 << 20 // two block groups

var must = checktest.NoError

func newImage(t testing.TB) *os.File {
	t.Helper()
	needtest.Tools(t, "/sbin/mke2fs")
	image, err := os.Create(filepath.Join(t.TempDir(), "image"))
	must(t, err)
	t.Cleanup(func() { must(t, image.Close()) })
	must(t, image.Truncate(imageBytes))
	must(t, ext4.Tools{Dir: "/sbin"}.FormatIfUnused(t.Context(), image.Name()))
	return image
}

func TestStatImageAgreesWithTheKernel(t *testing.T) {
	needtest.Mounts(t)
	if err := loop.CheckHost(); err != nil || os.Geteuid() != 0 {
		t.Skipf("needs root, FUSE and loop devices: %v", err)
	}
	image, dir := newImage(t), t.TempDir()
	if out, err := exec.CommandContext(t.Context(), "mount", "-o", "loop", image.Name(), dir).CombinedOutput(); err != nil {
		t.Fatalf("mount: %v: %s", err, out)
	}
	t.Cleanup(func() { must(t, syscall.Unmount(dir, 0)) })
	files := 0
	fill := func(sizeBytes int64) (err error) {
		for err == nil {
			files++
			var f *os.File
			if f, err = os.Create(filepath.Join(dir, fmt.Sprint(files))); err != nil {
				break
			}
			if sizeBytes > 0 {
				err = syscall.Fallocate(int(f.Fd()), 0, 0, sizeBytes)
			}
			err = errors.Join(err, f.Close())
		}
		if errors.Is(err, syscall.ENOSPC) {
			return nil
		}
		return err
	}
	var mounted ext4.Usage
	for _, step := range []struct {
		name  string
		write func() error
	}{
		{"empty", func() error { return nil }},
		{"no inodes", func() error { return fill(0) }},
		{"no blocks", func() error { return errors.Join(os.Remove(filepath.Join(dir, "1")), fill(imageBytes)) }},
	} {
		must(t, syscall.Mount("", dir, "", syscall.MS_REMOUNT, ""))
		var err error
		written := step.write()
		mounted, err = ext4.Stat(dir)
		// This writes everything back. An unmount would not if another test's mount namespace had a copy of the mount.
		must(t, errors.Join(written, err, syscall.Mount("", dir, "", syscall.MS_REMOUNT|syscall.MS_RDONLY, "")))
		if got, err := ext4.StatImage(image, imageBytes); err != nil || got != mounted {
			t.Errorf("%s: the image has %+v, %v; the kernel said %+v", step.name, got, err, mounted)
		}
	}
	if mounted.AvailableBytes != 0 || mounted.FreeInodes != 0 {
		t.Errorf("the file system is not full: %+v", mounted)
	}
	if got, err := ext4.StatImage(image, 2*imageBytes); err != nil || got.AvailableBytes < imageBytes*9/10 || got.FreeInodes == 0 {
		t.Errorf("a volume that has grown has %+v, %v", got, err)
	}
}

func FuzzStatImage(f *testing.F) {
	head := make([]byte, 8192)
	f.Add(bytes.Clone(head))
	_, err := newImage(f).ReadAt(head, 0)
	must(f, err)
	f.Add(head)
	f.Fuzz(func(t *testing.T, image []byte) {
		u, err := ext4.StatImage(bytes.NewReader(image), imageBytes)
		if err == nil && (min(u.UsedBytes, u.AvailableBytes, u.UsedInodes, u.FreeInodes) < 0 || u.UsedBytes+u.AvailableBytes > imageBytes) {
			t.Errorf("impossible usage %+v", u)
		}
	})
}
