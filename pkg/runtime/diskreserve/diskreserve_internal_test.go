package diskreserve

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/checktest"
)

func TestAnExitFindsRoomOnADiskThatIsKeptFull(t *testing.T) {
	for resource, fillerBytes := range map[string]int64{"blocks": 1 << 20, "inodes": 1} {
		t.Run(resource, func(t *testing.T) {
			disk := t.TempDir()
			err := unix.Mount("tmpfs", disk, "tmpfs", 0, "size=160m,nr_inodes=3000")
			if err != nil {
				t.Skipf("a small file system needs root: %v", err)
			}
			t.Cleanup(func() { checktest.NoError(t, unix.Unmount(disk, 0)) })
			r, files := Reserve{Dir: filepath.Join(disk, "reserve")}, 0
			write := func(size int64) error {
				files++
				return allocate(filepath.Join(disk, strconv.Itoa(files)), size)
			}
			adjust := func(recording bool, want int) {
				t.Helper()
				checktest.Must(r.adjust(recording))
				if got := len(checktest.Must(os.ReadDir(r.Dir))); got != want {
					t.Fatalf("the reserve has %d slices, want %d", got, want)
				}
			}
			adjust(true, slices)
			for exit := range 3 {
				for _, size := range []int64{fillerBytes, 1} {
					for write(size) == nil {
					}
				}
				adjust(false, slices-exit)
				err := write(1)
				if !errors.Is(err, unix.ENOSPC) {
					t.Fatalf("a write before the exit: %v", err)
				}
				adjust(true, slices-exit-1)
				checktest.NoError(t, write(1))
			}
			for i := range files {
				checktest.NoError(t, os.RemoveAll(filepath.Join(disk, strconv.Itoa(i+1))))
			}
			adjust(false, slices)
		})
	}
}
