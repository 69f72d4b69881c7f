package vm

import (
	"context"
	_ "embed"
	"os"
	"path/filepath"
)

//go:embed installed.sh
var installedScript string

// InstalledDebian returns a Machine that boots the kernel on its own disk, through UEFI and GRUB. Its apt has one
// source, a directory with a newer kernel. The first call for a cache directory needs root and takes minutes.
func InstalledDebian(ctx context.Context, dir string) (Machine, error) {
	done := filepath.Join(dir, "installed")
	m := Machine{Root: filepath.Join(done, "root.tar"), Firmware: UEFI, loader: filepath.Join(done, "loader")}
	if _, err := os.Stat(done); err == nil {
		return m, nil
	}
	debian, err := Debian(ctx, dir)
	if err != nil {
		return m, err
	}
	temp, err := os.MkdirTemp(dir, "fetch-")
	if err != nil {
		return m, err
	}
	defer func() { _ = os.RemoveAll(temp) }()
	if err := runIn(ctx, temp, "sh", append([]string{"-c", installedScript, "sh", debian}, unusedModules...)...); err != nil {
		return m, err
	}
	return m, os.Rename(temp, done)
}
