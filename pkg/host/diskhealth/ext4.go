package diskhealth

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

// ext4Faults reads the count that ext4 keeps in its superblock, across reboots, until e2fsck has run.
func ext4Faults(sys string, dirs []string) (faults []error) {
	seen := map[string]bool{}
	for _, dir := range dirs {
		var stat unix.Stat_t
		if unix.Stat(dir, &stat) != nil { // the directory of a feature that is not in use
			continue
		}
		target, err := os.Readlink(fmt.Sprintf("%s/dev/block/%d:%d", sys, unix.Major(stat.Dev), unix.Minor(stat.Dev)))
		if err != nil || seen[target] {
			continue
		}
		seen[target] = true
		device := filepath.Base(target)
		if count, err := strconv.Atoi(attribute(sys, "fs/ext4", device, "errors_count")); err == nil && count > 0 {
			faults = append(faults, remedy.Wrap(fmt.Errorf("the file system of %s (%s) has recorded %s", dir, device, prose.Count(count, "error")),
				"reboot, so that e2fsck repairs the file system; `dmesg` names the errors, and if they come back, replace the disk"))
		}
	}
	return faults
}
