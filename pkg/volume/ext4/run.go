package ext4

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// maxOutputBytes is how much of a tool's output goes into an error, and from there into an event.
const maxOutputBytes = 600

// run returns when the tool or ctx has ended. The tool is never killed and survives atoll: a check that takes longer
// than the kubelet waits must still finish, and an interrupted resize2fs leaves damage. The device is busy meanwhile.
func (t Tools) run(ctx context.Context, tool string, args ...string) error {
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("start %s: %w", tool, err)
	}
	// A pipe would kill the tool with SIGPIPE when atoll restarts.
	fd, err := unix.MemfdCreate(tool, unix.MFD_CLOEXEC)
	if err != nil {
		return fmt.Errorf("start %s: %w", tool, err)
	}
	output := os.NewFile(uintptr(fd), tool)
	defer output.Close()
	cmd := exec.Command(filepath.Join(t.Dir, tool), args...)
	// The host's configuration files must not change what the tools do. They use their defaults if the file is missing.
	absent := filepath.Join(t.Dir, "absent.conf")
	cmd.Env = []string{"LC_ALL=C", "MKE2FS_CONFIG=" + absent, "E2FSCK_CONFIG=" + absent, "BLKID_FILE=/dev/null"}
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = output, output, &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start %s: %w", tool, err)
	}
	done := make(chan error, 1)
	go func() { done <- cmd.Wait() }()
	select {
	case <-ctx.Done():
		return fmt.Errorf("%s is still running: %w", tool, ctx.Err())
	case err := <-done:
		if err != nil {
			return fmt.Errorf("%s: %w: %s", tool, err, tail(output))
		}
		return nil
	}
}

// tail returns the end of a file as one line.
func tail(f *os.File) string {
	size, _ := f.Seek(0, io.SeekEnd)
	text := make([]byte, min(size, maxOutputBytes))
	n, _ := f.ReadAt(text, size-int64(len(text)))
	return strings.Join(strings.Fields(strings.ToValidUTF8(string(text[:n]), "")), " ")
}
