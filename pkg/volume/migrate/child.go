package migrate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"

	"github.com/atollhq/atoll/pkg/volume/migrate/copytree"
)

// CopyCommand is the hidden subcommand of `atoll volume` that calls CopyAsChild with its two arguments.
const CopyCommand = "copy-tree"

// CopyAsChild is the other end of CopyInChild. It writes a byte to have the app stopped, and reads one when that is done.
func CopyAsChild(from, to string, in io.Reader, out io.Writer) error {
	return copytree.Copy(from, to, func() error {
		signal := []byte{'\n'}
		if _, err := out.Write(signal); err != nil {
			return err
		}
		if _, err := io.ReadFull(in, signal); err != nil {
			return fmt.Errorf("wait for the app to stop: %w", err)
		}
		return nil
	})
}

// CopyInChild is copytree.Copy in a child process. When ctx ends or stop fails, it kills the child and does not wait: a
// process whose write to a volume is blocked cannot die until the volume goes on.
func CopyInChild(ctx context.Context, from, to string, stop func() error) error {
	ctx, kill := context.WithCancel(ctx)
	defer kill()
	in, stopped, err := os.Pipe()
	if err != nil {
		return err
	}
	defer stopped.Close()
	var output bytes.Buffer
	asked := make(request, 1)
	cmd := exec.CommandContext(ctx, "/proc/self/exe", "volume", CopyCommand, from, to)
	cmd.Args[0], cmd.Env, cmd.Stdin, cmd.Stdout, cmd.Stderr = "atoll", []string{}, in, asked, &output
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	ended := make(chan error, 1)
	go func() {
		// The signal comes when the thread that has started the child ends.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		defer in.Close()
		ended <- cmd.Run()
	}()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-asked:
			if err := stop(); err != nil {
				return err
			}
			_, _ = stopped.Write([]byte{'\n'}) // fails only if the child has ended, and that says why
		case err := <-ended:
			if text := strings.TrimSpace(output.String()); err != nil && text != "" {
				return errors.New(strings.TrimPrefix(text, "Error: "))
			}
			return err
		}
	}
}

// request turns the child's output into a signal.
type request chan struct{}

func (r request) Write(p []byte) (int, error) {
	select {
	case r <- struct{}{}:
	default:
	}
	return len(p), nil
}
