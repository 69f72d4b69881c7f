package fleet_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// terminal is one at which somebody sits, with a command of kubectl on it.
type terminal struct {
	t     *testing.T
	keys  *os.File // what is typed; what is shown is read from it too
	ended chan error

	mu    sync.Mutex
	shown bytes.Buffer
}

func (p *person) terminal(t *testing.T, rows, columns uint16, args ...string) *terminal {
	t.Helper()
	return p.onTerminal(t, rows, columns, append([]string{"kubectl"}, args...)...)
}

func (p *person) onTerminal(t *testing.T, rows, columns uint16, args ...string) *terminal {
	t.Helper()
	keys, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = keys.Close() })
	number, err := unix.IoctlGetInt(int(keys.Fd()), unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(int(keys.Fd()), unix.TIOCSPTLCK, 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	screen, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer screen.Close()
	s := &terminal{t: t, keys: keys, ended: make(chan error, 1)}
	s.resize(rows, columns)
	ctx, cancel := context.WithCancel(context.Background())
	t.Cleanup(cancel)
	cmd := p.command(ctx, args...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = screen, screen, screen
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() { s.ended <- cmd.Wait() }()
	go func() {
		for piece := make([]byte, 4096); ; {
			n, err := keys.Read(piece) // ends with the last who has the screen
			s.mu.Lock()
			s.shown.Write(piece[:n])
			s.mu.Unlock()
			if err != nil {
				return
			}
		}
	}()
	return s
}

func (s *terminal) resize(rows, columns uint16) {
	s.t.Helper()
	if err := unix.IoctlSetWinsize(int(s.keys.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: rows, Col: columns}); err != nil {
		s.t.Fatal(err)
	}
}

// shows types a line again and again until the screen shows a text.
func (s *terminal) shows(text, line string) {
	s.t.Helper()
	eventually(s.t, 30*time.Second, text+" on the screen", func() error {
		if _, err := s.keys.WriteString(line + "\n"); err != nil {
			return err
		}
		time.Sleep(200 * time.Millisecond) // twice the way there and back
		s.mu.Lock()
		defer s.mu.Unlock()
		if shown := s.shown.String(); !strings.Contains(shown, text) {
			return fmt.Errorf("it shows %q", tail(shown, 10))
		}
		return nil
	})
}

// A shell in a pod knows the size of the terminal at which somebody sits, also when that changes, and its exit code comes back.
func shellOnTerminal(t *testing.T, p *person) {
	s := p.terminal(t, 24, 80, "-n", "tills", "exec", "-it", "box", "--", "sh")
	s.shows("24 80", "stty size")
	s.resize(41, 113)
	s.shows("41 113", "stty size")
	if _, err := s.keys.WriteString("exit 7\n"); err != nil {
		t.Fatal(err)
	}
	select {
	case err := <-s.ended:
		if exit, ok := err.(*exec.ExitError); !ok || exit.ExitCode() != 7 { //nolint:errorlint // Wait returns it as it is
			t.Errorf("exit code: %v, want 7", err)
		}
	case <-time.After(30 * time.Second):
		t.Error("the shell does not end")
	}
}
