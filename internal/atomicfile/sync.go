package atomicfile

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
)

// Sync makes a file or directory that another program has written durable, with its name. Programs such as cp do not
// sync, so for half a minute a power cut would leave the file empty. Pipes, devices and read-only media are left alone.
func Sync(path string) error {
	info, err := os.Stat(path)
	if err != nil || (!info.Mode().IsRegular() && !info.IsDir()) {
		return err
	}
	for _, name := range []string{path, filepath.Dir(path)} {
		f, err := os.Open(name)
		if err != nil {
			return err
		}
		err = errors.Join(f.Sync(), f.Close())
		if err != nil && !errors.Is(err, syscall.EINVAL) && !errors.Is(err, syscall.EROFS) {
			return err
		}
	}
	return nil
}
