package podguard

import (
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/pkg/node/layout"
)

// largeFile is the size from which a file is worth a transaction in the journal of a saturated disk.
const largeFile = 1 << 20

// discard empties the large files in an evicted pod's emptyDirs, which drops their unwritten pages. The kubelet deletes
// those files too, but only once the runtime has recorded the exit, and that write waits behind these very pages.
// Errors only leave the work to the kubelet.
func (m machine) discard(pod types.UID) {
	dir := filepath.Join(m.root, layout.KubeletDir, "pods", string(pod), "volumes", "kubernetes.io~empty-dir")
	top, err := os.Open(dir)
	if err != nil {
		return
	}
	defer top.Close()
	// The pod has chosen the names, so neither a link nor a mount may lead elsewhere.
	how := unix.OpenHow{
		Flags:   unix.O_WRONLY | unix.O_TRUNC | unix.O_NONBLOCK | unix.O_CLOEXEC,
		Resolve: unix.RESOLVE_BENEATH | unix.RESOLVE_NO_SYMLINKS | unix.RESOLVE_NO_XDEV,
	}
	_ = fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && isLarge(entry) {
			fd, err := unix.Openat2(int(top.Fd()), name, &how)
			if err == nil {
				_ = unix.Close(fd)
			}
		}
		return nil
	})
}

func isLarge(entry fs.DirEntry) bool {
	info, err := entry.Info()
	return err == nil && info.Mode().IsRegular() && info.Size() >= largeFile
}
