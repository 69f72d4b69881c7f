package ext4

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
)

// maxOutputBytes is how much of a tool's output goes into an error, and from there into an event.
const maxOutputBytes = 600

func (t Tools) run(ctx context.Context, tool string, args ...string) error {
	return t.start(ctx, ctx, tool, args...)
}

// start runs a tool, kills it when life ends, and returns when the tool or ctx has ended. It cannot wait for a killed
// tool, which may be in a write that blocks.
func (t Tools) start(ctx, life context.Context, tool string, args ...string) error {
	cmd := exec.CommandContext(life, filepath.Join(t.Dir, tool), args...)
	// The host's configuration files must not change what the tools do. They use their defaults if the file is missing.
	absent := filepath.Join(t.Dir, "absent.conf")
	cmd.Env = []string{"LC_ALL=C", "MKE2FS_CONFIG=" + absent, "E2FSCK_CONFIG=" + absent, "BLKID_FILE=/dev/null"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	var output tail
	cmd.Stdout, cmd.Stderr = &output, &output
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start %s: %w", tool, err)
	}
	done := make(chan error, 1)
	go func() { done <- cmd.Wait() }()
	select {
	case <-ctx.Done():
		return fmt.Errorf("wait for %s: %w", tool, ctx.Err())
	case err := <-done:
		if err != nil {
			return fmt.Errorf("%s: %w: %s", tool, err, strings.Join(strings.Fields(strings.ToValidUTF8(string(output), "")), " "))
		}
		return nil
	}
}

// tail keeps the end of what is written to it.
type tail []byte

func (t *tail) Write(p []byte) (int, error) {
	all := append(*t, p...)
	*t = all[max(0, len(all)-maxOutputBytes):]
	return len(p), nil
}
