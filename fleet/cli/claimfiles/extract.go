package claimfiles

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/atollhq/atoll/internal/remedy"
)

// WriteFiles puts the claim's files into a new directory, whole or not at all. They belong to the user, and only the user
// can enter the directory.
//
// A backup is what a power cut would leave, so its newest changes are in the journal. No Go library replays that, and a
// database would miss files without it. So this runs e2fsck and debugfs, which need neither root nor a mount.
func (c Claim) WriteFiles(ctx context.Context, dir string) (err error) {
	if _, err := os.Lstat(dir); !errors.Is(err, fs.ErrNotExist) {
		return remedy.Wrap(errors.Join(fmt.Errorf("%s cannot be created", dir), err), "name a directory that does not exist yet")
	}
	fsck, fsckErr := findTool("e2fsck")
	debugfs, debugfsErr := findTool("debugfs")
	if fsckErr != nil || debugfsErr != nil {
		return remedy.Wrap(errors.New("reading the files needs e2fsck and debugfs"),
			"install the package e2fsprogs, or add --image and open that file with another tool for ext4")
	}
	dir = filepath.Clean(dir)
	work, err := os.MkdirTemp(filepath.Dir(dir), ".atoll-fetch-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(work)) }()
	const image, files = "volume.img", "files" // relative, because debugfs splits its commands at spaces
	extracted := filepath.Join(work, files)
	if err := errors.Join(os.Mkdir(extracted, 0o700), c.WriteImage(ctx, filepath.Join(work, image))); err != nil {
		return err
	}
	if c.DataBytes > 0 { // a volume that was never mounted has no file system
		if err := check(ctx, work, fsck, image); err != nil {
			return err
		}
		if err := dump(ctx, work, debugfs, image, files); err != nil {
			return err
		}
	}
	_ = os.Remove(filepath.Join(extracted, "lost+found")) // e2fsck has made it, and it stays if it holds anything
	if err := os.Chmod(extracted, 0o700); err != nil {
		return err
	}
	return os.Rename(extracted, dir)
}

// findTool also looks where Debian and Homebrew keep the tools off a user's PATH.
func findTool(name string) (path string, err error) {
	for _, dir := range []string{"", "/usr/sbin/", "/sbin/", "/opt/homebrew/opt/e2fsprogs/sbin/", "/usr/local/opt/e2fsprogs/sbin/"} {
		if path, err = exec.LookPath(dir + name); err == nil {
			break
		}
	}
	return path, err
}

func run(ctx context.Context, dir, tool string, args ...string) (output string, err error) {
	cmd := exec.CommandContext(ctx, tool, args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "LC_ALL=C")
	text, err := cmd.CombinedOutput()
	return string(text), err
}

// check replays the journal. The full check with -D also refuses a name with a slash, and one that occurs twice in a
// directory. With those, a site could make debugfs write outside the directory.
func check(ctx context.Context, dir, fsck, image string) error {
	const corrected = 1
	output, err := run(ctx, dir, fsck, "-f", "-p", "-D", image)
	if exit, ok := errors.AsType[*exec.ExitError](err); err == nil || (ok && exit.ExitCode() == corrected) {
		return nil
	}
	return remedy.Wrap(fmt.Errorf("check the backup's file system: %w: %.600s", err, strings.Join(strings.Fields(output), " ")),
		"use another backup, or add --image and repair that file with e2fsck")
}

// dump reads the output, because debugfs exits with 0 whatever has failed, even on a full disk.
func dump(ctx context.Context, dir, debugfs, image, files string) error {
	output, err := run(ctx, dir, debugfs, "-R", "rdump / "+files, image)
	if err != nil {
		return fmt.Errorf("copy the files: debugfs: %w", err)
	}
	for line := range strings.Lines(output) {
		if !strings.HasPrefix(line, "debugfs ") && !strings.Contains(line, "while changing ownership of") { // the version, and what only root can do
			return fmt.Errorf("copy the files: %s", strings.TrimSpace(line))
		}
	}
	return nil
}
