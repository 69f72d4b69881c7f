package localpath

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
)

// An empty file in marksName, named after a volume, records the verdict on a copy of that volume. The verdict must be
// stored because the first write makes the two directories differ, and because the original's disk can go missing.
const (
	marksName = ".moved"
	adopted   = ".adopted"
	outdated  = ".outdated"
)

// Locator returns a function that finds the directory of a local volume, on a node that keeps its volumes in base.
//
// The path in a PersistentVolume is immutable, so after a move of base the volume is found there by its name. While
// the original exists too, the copy is adopted only if it is complete and the original is not mounted.
func Locator(base string) func(*corev1.PersistentVolume) string {
	return func(pv *corev1.PersistentVolume) string {
		path, _ := locateVolume(base, pv, osDisk{}) // Volumes.Problems reports the problem
		return path
	}
}

// locateVolume always returns a path. problem says why that path is not the copy in base.
func locateVolume(base string, pv *corev1.PersistentVolume, disk Disk) (path string, problem error) {
	original, moved := pv.Spec.Local.Path, findCopy(base, pv)
	if moved == "" || moved == original {
		return original, nil
	}
	mark := filepath.Join(base, marksName, pv.Name)
	if exists(mark + adopted) {
		return moved, nil
	}
	if !exists(original) {
		if exists(mark + outdated) {
			return original, remedy.Wrap(fmt.Errorf("volume %s has lost %s, and its copy %s was outdated", pv.Name, original, moved),
				"bring back the original; or, to use the copy as it is now, delete %s", mark+outdated)
		}
		_ = setMark(mark + adopted) // a full disk must not keep the only copy from its pod; the next call tries again
		return moved, nil
	}
	err := checkCopy(original, moved, disk)
	if err == nil {
		err = setMark(mark + adopted)
	}
	if err == nil {
		return moved, nil
	}
	err = errors.Join(err, setMark(mark+outdated))
	return original, remedy.Wrap(fmt.Errorf("volume %s stays in %s: %w", pv.Name, original, err),
		"keep that directory; run `sudo atoll-killall.sh`, then `sudo rsync -aHAX --delete %s/ %s/`, and start atoll", original, moved)
}

// findCopy returns the volume's directory in base, or "". Volumes that somebody else has provisioned never move.
func findCopy(base string, pv *corev1.PersistentVolume) string {
	parent, name := filepath.Split(pv.Spec.Local.Path)
	if owner, ok := volumeOf(name); !ok || owner != pv.Name || NodeOf(pv) == "" {
		return ""
	}
	for _, relative := range []string{name, filepath.Join(filepath.Base(parent), name)} { // the second for perNamespace
		path, err := filepath.Abs(filepath.Join(base, relative))
		if err == nil && filepath.IsLocal(relative) && exists(path) {
			return path
		}
	}
	return ""
}

// checkCopy fails if a pod would lose data by changing from original to moved.
func checkCopy(original, moved string, disk Disk) error {
	a, _ := os.Stat(original) // SameFile is false after an error
	b, _ := os.Stat(moved)
	if os.SameFile(a, b) { // a link or a bind mount at the old path
		return nil
	}
	original, err := filepath.EvalSymlinks(original)
	if err != nil {
		return err
	}
	mounts, err := disk.Mounts()
	if err != nil {
		return err
	}
	if inUse(mounts, original) != nil {
		return errors.New("that directory is in use, so its copy is not current")
	}
	return fs.WalkDir(os.DirFS(original), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.Type() == fs.ModeSocket { // tar leaves sockets out
			return err
		}
		if !sameMetadata(filepath.Join(original, name), filepath.Join(moved, name)) {
			return fmt.Errorf("its copy is outdated or incomplete at %q", name)
		}
		return nil
	})
}

// sameMetadata compares whole seconds, since not every tool and file system keeps more.
func sameMetadata(original, moved string) bool {
	var a, b unix.Stat_t
	if unix.Lstat(original, &a) != nil || unix.Lstat(moved, &b) != nil {
		return false
	}
	return a.Mode == b.Mode && a.Uid == b.Uid && a.Gid == b.Gid && a.Mtim.Sec <= b.Mtim.Sec &&
		(a.Size == b.Size || a.Mode&unix.S_IFMT != unix.S_IFREG)
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func setMark(path string) error {
	if exists(path) {
		return nil
	}
	dir := filepath.Dir(path)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if err := atomicfile.SyncDir(filepath.Dir(dir)); err != nil {
		return err
	}
	return atomicfile.Write(path, nil, 0o600)
}

// removeVolume is remove for a volume that may have moved. An original outside base stays.
func (f *folders) removeVolume(pv *corev1.PersistentVolume) (path string, found bool, err error) {
	path, _ = locateVolume(f.base, pv, f.disk) // remove refuses a path outside base
	found, err = f.remove(pv.Name, path)
	mark := filepath.Join(marksName, pv.Name)
	if err != nil && findCopy(f.base, pv) == "" && exists(filepath.Join(f.base, mark+adopted)) {
		return path, false, nil // an earlier attempt has removed the directory, but not the PersistentVolume
	}
	return path, found, err
}
