package fleet_test

import (
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// noise is text that does not get smaller when it is packed.
func noise(size int) string {
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(size)}).Read(data)
	return string(data)
}

// memory returns how many MiB of the hub's own memory are in use, and how many were at most since the last call.
func (h *hubProcess) memory() (now, peak int) {
	h.t.Helper()
	dir := fmt.Sprintf("/proc/%d/", h.cmd.Process.Pid)
	text, err := os.ReadFile(dir + "status")
	if err == nil {
		err = os.WriteFile(dir+"clear_refs", []byte("5"), 0) // the peak begins anew
	}
	if err != nil {
		h.t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		name, value, _ := strings.Cut(line, ":")
		kib, _ := strconv.Atoi(strings.TrimSuffix(strings.TrimSpace(value), " kB"))
		switch name {
		case "VmRSS":
			now = kib >> 10
		case "VmHWM":
			peak = kib >> 10
		}
	}
	return now, peak
}

func folderBytes(t *testing.T, dir string) (total int64) {
	t.Helper()
	err := filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		info, err := e.Info()
		if err == nil {
			total += info.Size()
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return total
}

// A push of 100 MB, by stock git: what is in small files is taken, a large file and too much of all are refused with the limit and the remedy. The hub's
// memory stays bounded, and of what was refused nothing stays.
func TestLargePushes(t *testing.T) {
	tier.Soak(t, time.Minute)
	h := newHub(t, porttest.Reserve(t).String())
	h.start()
	w := newWorktree(h, "ann")
	w.git("config", "core.compression", "0") // what is tried is not how fast git packs noise
	w.git("config", "pack.window", "0")
	w.commit("first", first())
	w.push()
	repository := filepath.Join(h.dir, "git")

	for _, row := range []struct {
		name         string
		files, bytes int
		refused      string // nothing: it is taken
	}{
		{"one file of 100 MB", 1, 100 << 20, "a file has 104857600 bytes, more than 8388608"},
		{"files of 1 MB, 140 of them", 140, 1 << 20, "the pack has more than 128 MiB"},
		{"files of 1 MB, 100 of them", 100, 1 << 20, ""},
	} {
		t.Run(row.name, func(t *testing.T) {
			files := map[string]string{}
			for i := range row.files {
				files[fmt.Sprintf("notes/%d.txt", i)] = noise(row.bytes + i)
			}
			w.commit(row.name, files)
			stored := folderBytes(t, repository)
			before, _ := h.memory()
			began := time.Now()
			out, err := w.try("push", "hub", "main")
			took := time.Since(began)
			_, peak := h.memory()
			t.Logf("after %s: memory %d MiB before, %d at most; git says:\n%s", took.Round(100*time.Millisecond), before, peak, tail(out, 12))
			if peak-before > 300 {
				t.Errorf("the push takes %d MiB of the hub's memory", peak-before)
			}
			if row.refused == "" {
				if err != nil {
					t.Error(err)
				}
				return
			}
			if err == nil || !strings.Contains(out, row.refused) || !strings.Contains(out, "keep images and other large files out") {
				t.Errorf("%v: it does not say %q", err, row.refused)
			}
			if now := folderBytes(t, repository); now != stored {
				t.Errorf("%d bytes stay of what was refused", now-stored)
			}
			w.git("reset", "-q", "--hard", "HEAD~1")
		})
	}
	h.stop(syscall.SIGTERM)
}
