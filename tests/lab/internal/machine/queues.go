package machine

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// protectDisks makes the queues of the host's disks read-only in a node. atoll resizes the queue below its data, and a
// node without a disk of its own keeps that data on the host's.
func protectDisks(root string, flags uintptr) error {
	queues, err := filepath.Glob(filepath.Join(root, "sys/block/*/queue"))
	for _, queue := range queues {
		if err == nil && !strings.HasPrefix(filepath.Base(filepath.Dir(queue)), "loop") {
			if err = mount(queue, queue, "", unix.MS_BIND, ""); err == nil {
				err = mount("", queue, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY|flags, "")
			}
		}
	}
	return err
}

// resetQueue gives a loop device the kernel's default queue, as a boot would. The last user's settings outlast it.
func resetQueue(loop int) {
	for name, value := range map[string]string{"nr_requests": "128", "max_sectors_kb": "1280"} {
		_ = os.WriteFile(fmt.Sprintf("/sys/block/loop%d/queue/%s", loop, name), []byte(value), 0) // another kernel may have lower limits
	}
}
