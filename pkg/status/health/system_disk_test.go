package health

import (
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestSystemDiskProblem(t *testing.T) {
	for name, row := range map[string]struct {
		fs   unix.Statfs_t
		want string
	}{
		"room, and no count of inodes": {unix.Statfs_t{Blocks: 100, Bavail: 16}, ""},
		"filling":                      {unix.Statfs_t{Blocks: 100, Bavail: 15}, "the file system /boot is 85% full"},
		"out of inodes":                {unix.Statfs_t{Blocks: 100, Bavail: 90, Files: 10}, "the file system /boot is 100% full"},
		"a read-only image":            {unix.Statfs_t{Blocks: 100, Flags: unix.ST_RDONLY}, ""},
	} {
		var texts []string
		for _, p := range systemDiskProblem("/boot", row.fs) {
			texts = append(texts, p.Text)
		}
		if got := strings.Join(texts, "; "); got != row.want {
			t.Errorf("%s: got %q, want %q", name, got, row.want)
		}
	}
}
