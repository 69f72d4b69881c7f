package unlock

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/atomicfile"
)

// mount makes the encrypted directories usable. The directories with fixed paths are bind mounts, because they may be
// on a file system without encryption.
func (v Vault) mount(k key) error {
	id, err := addKey(v.dir(), k)
	if err != nil {
		return err
	}
	if err := encryptDir(v.hostDir(), id, 0o700); err != nil {
		return err
	}
	if _, err := atomicfile.WriteIfChanged(v.keyFile(), k.text(), 0o600); err != nil {
		return err
	}
	if err := v.encryptDataDir(id); err != nil {
		return err
	}
	for _, root := range []string{v.Root, v.hostDir()} { // beneath the mount and above it
		pointer := filepath.Join(root, pointerFile)
		if err := os.MkdirAll(filepath.Dir(pointer), 0o755); err != nil {
			return err
		}
		if _, err := atomicfile.WriteIfChanged(pointer, []byte(v.DataDir+"\n"), 0o644); err != nil {
			return err
		}
	}
	// The CNI library caches each pod's annotations, and kubectl apply puts the whole spec into one of them.
	for _, dir := range []string{"var/lib/kubelet", "var/lib/cni/results", "var/log/pods", "var/log/containers", "etc/atoll"} {
		if err := v.cover(filepath.Join(v.Root, dir), filepath.Join(v.hostDir(), dir)); err != nil {
			return fmt.Errorf("encrypt /%s: %w", dir, err)
		}
	}
	return nil
}

// encryptDataDir keeps preloaded images and manifests, although only an empty directory takes a policy.
func (v Vault) encryptDataDir(id keyID) error {
	plain := filepath.Join(v.dir(), "plain")
	err := encryptDir(v.DataDir, id, 0o755)
	if errors.Is(err, unix.ENOTEMPTY) {
		if err = os.Rename(v.DataDir, plain); err == nil {
			err = encryptDir(v.DataDir, id, 0o755)
		}
	}
	if err != nil || !exists(plain) {
		return err
	}
	if err := v.moveContent(plain, v.DataDir); err != nil {
		return err
	}
	return os.Remove(plain)
}

// cover mounts encrypted over dir. Files that were put into dir before, or while the node was locked, move in.
func (v Vault) cover(dir, encrypted string) error {
	var infos [2]fs.FileInfo
	for i, path := range []string{dir, encrypted} {
		err := os.MkdirAll(path, 0o755)
		if err == nil {
			infos[i], err = os.Stat(path)
		}
		if err != nil {
			return err
		}
	}
	if os.SameFile(infos[0], infos[1]) {
		return nil
	}
	if mode := infos[0].Mode() & infos[1].Mode(); mode != infos[1].Mode() { // keep what the operator has restricted
		if err := os.Chmod(encrypted, mode); err != nil {
			return err
		}
	}
	if err := v.moveContent(dir, encrypted); err != nil {
		return err
	}
	// The kubelet needs a shared mount. Making it private first keeps each pod's mounts from appearing in the vault too.
	for _, flags := range []uintptr{unix.MS_BIND, unix.MS_PRIVATE, unix.MS_SHARED} {
		if err := unix.Mount(encrypted, dir, "", flags, ""); err != nil {
			return fmt.Errorf("mount %s: %w", encrypted, err)
		}
	}
	return nil
}

// moveContent copies, because the kernel renames nothing into an encrypted directory. An original is removed only when
// its copy is durable.
func (v Vault) moveContent(from, to string) error {
	entries, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		source := filepath.Join(from, entry.Name())
		if source == filepath.Join(v.Root, pointerFile) {
			continue
		}
		if err := v.move(source, filepath.Join(to, entry.Name())); err != nil {
			return err
		}
	}
	return nil
}

func (v Vault) move(from, to string) error {
	var stat unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, from, unix.AT_SYMLINK_NOFOLLOW, unix.STATX_BASIC_STATS, &stat)
	if err != nil {
		return fmt.Errorf("stat %s: %w", from, err)
	}
	if stat.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0 {
		return fmt.Errorf("%s is a mount point, and must be unmounted first", from)
	}
	mode, remove := fs.FileMode(stat.Mode).Perm(), os.Remove
	switch stat.Mode & unix.S_IFMT {
	case unix.S_IFDIR:
		if err = os.MkdirAll(to, mode); err == nil {
			err = v.moveContent(from, to)
		}
	case unix.S_IFREG:
		remove, err = erase, copyFile(from, to, mode)
	case unix.S_IFLNK:
		var target string
		if target, err = os.Readlink(from); err == nil {
			_ = os.Remove(to) // Symlink reports what remains
			err = os.Symlink(target, to)
		}
	default: // a socket, which its server makes again
		return os.Remove(from)
	}
	if err != nil {
		return err
	}
	if err := errors.Join(os.Lchown(to, int(stat.Uid), int(stat.Gid)), atomicfile.SyncDir(filepath.Dir(to))); err != nil {
		return err
	}
	return remove(from)
}

func copyFile(from, to string, mode fs.FileMode) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }()
	_ = os.Remove(to) // O_EXCL reports what remains
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Sync(), out.Close())
}
