package supervisor_test

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/volume/supervisor"
)

func TestMissingGuardIsReported(t *testing.T) {
	s := newSite(t, 1)
	s.create(rand.Text(), 32<<20)
	n := s.nodes[0]
	n.await("the replicator reports", func(state supervisor.State) bool { return state.Running })
	// Asking needs the same capability as setting.
	_, refused := unix.PrctlRetInt(unix.PR_GET_IO_FLUSHER, 0, 0, 0, 0)
	got := n.State().Unprotected.Err()
	if reported := got != nil && strings.Contains(got.Error(), "PR_SET_IO_FLUSHER") && remedy.Of(got) != ""; reported != (refused != nil) {
		t.Errorf("the kernel answers %v, and the replicator reports %v", refused, got)
	}
	t.Logf("%v; try: %s", got, remedy.Of(got))
}

// The kernel frees memory by writing to the volume, and the replicators need memory to take those writes. The caller
// says how much memory the machine has, or the cgroup that holds this process and the replicators.
func TestWritesMoreThanFitsInMemory(t *testing.T) {
	memoryMiB, err := strconv.Atoi(os.Getenv("SUPERVISOR_TEST_MEMORY_MIB"))
	if err != nil {
		t.Skip("for a small machine: ATOLL_SOAK=1 go test ./tests/lab/vm -run MemoryPressure")
	}
	s := newSite(t, 2)
	n, id := s.nodes[0], rand.Text()
	s.create(id, 1<<30)
	n.mount(id)
	check(t, n.State().Unprotected.Err())
	owner, replica := n.pid(), s.nodes[1].pid()
	// The processes need half of what is spare, and the file passes through the page cache three times.
	const spareMiB, fileMiB = 48, 32
	taken, err := syscall.Mmap(-1, 0, (memoryMiB-spareMiB)<<20, syscall.PROT_WRITE, syscall.MAP_PRIVATE|syscall.MAP_ANON|syscall.MAP_POPULATE)
	check(t, err)
	defer func() { check(t, syscall.Munmap(taken)) }()

	f, err := os.Create(filepath.Join(n.mountDir(), "large"))
	check(t, err)
	defer f.Close()
	buffer := bytes.Repeat([]byte{1}, 1<<20)
	piece := func(i int) []byte {
		for block := 0; block < len(buffer); block += 4096 {
			binary.BigEndian.PutUint64(buffer[block:], uint64(i<<20+block))
		}
		return buffer
	}
	for i := range fileMiB {
		_, err := f.Write(piece(i))
		check(t, err)
	}
	check(t, n.write("sale", "1")) // a commit gets through while memory is full of dirty pages
	check(t, f.Close())
	t.Logf("%d MiB are written", fileMiB)

	// The replica's copy has it all: the volume is read on that node.
	check(t, n.Unmount(s.ctx, id, n.mountDir()))
	n = s.nodes[1]
	s.update(func() { s.records[id] = s.records[id].WithOwner(n.name) })
	n.mount(id)
	n.expect("sale", "1")
	written, err := os.Open(filepath.Join(n.mountDir(), "large"))
	check(t, err)
	defer written.Close()
	got := make([]byte, 1<<20)
	for i := range fileMiB {
		if _, err := io.ReadFull(written, got); err != nil || !bytes.Equal(got, piece(i)) {
			t.Fatalf("MiB %d differs from what was written: %v", i, err)
		}
	}
	if s.nodes[0].pid() != owner || s.nodes[1].pid() != replica {
		t.Error("a replicator was restarted")
	}
}
