package sessions

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/contract/session"
)

// files are atoll's ends of a shell's terminal or pipes.
type files struct {
	terminal bool
	input    *os.File
	outputs  map[session.Type]*os.File
}

// start starts cmd on a new terminal, or on pipes if t is nil.
func start(cmd *exec.Cmd, t *session.Terminal) (*files, error) {
	var ours, theirs [3]*os.File
	var errs [3]error
	f := &files{terminal: t != nil}
	if f.terminal {
		ours[0], theirs[0], errs[0] = openTerminal(t.Size)
		theirs[1], theirs[2], cmd.SysProcAttr.Setctty = theirs[0], theirs[0], true
		f.outputs = map[session.Type]*os.File{session.Stdout: ours[0]}
	} else {
		theirs[0], ours[0], errs[0] = os.Pipe()
		ours[1], theirs[1], errs[1] = os.Pipe()
		ours[2], theirs[2], errs[2] = os.Pipe()
		f.outputs = map[session.Type]*os.File{session.Stdout: ours[1], session.Stderr: ours[2]}
	}
	f.input = ours[0]
	err := errors.Join(errs[:]...)
	if err == nil {
		cmd.Stdin, cmd.Stdout, cmd.Stderr = theirs[0], theirs[1], theirs[2]
		err = cmd.Start()
	}
	for _, file := range theirs {
		_ = file.Close() // nil and closed files only return an error
	}
	if err != nil {
		f.close()
		return nil, err
	}
	return f, nil
}

func (f *files) close() {
	_ = f.input.Close()
	for _, file := range f.outputs {
		_ = file.Close()
	}
}

// leaveOpen lets a shell outlive atoll by five minutes. The shell may be restarting atoll, and SIGHUP or SIGPIPE between the
// stop and the start would leave the node stopped and unreachable. So other processes hold the outputs and discard them.
func (f *files) leaveOpen() {
	for _, file := range f.outputs {
		drain := exec.Command("timeout", "300", "cat")
		drain.Stdin, drain.Env, drain.SysProcAttr = file, []string{"PATH=" + os.Getenv("PATH")}, &unix.SysProcAttr{Setsid: true}
		if drain.Start() == nil { // otherwise the shell is hung up, as it would be under sshd
			go func() { _ = drain.Wait() }()
		}
	}
	f.close()
}

// feed passes the user's input on. A command may close its input, which does not end the session.
func (f *files) feed(from io.Reader) {
	for {
		m, err := session.ReadMessage(from)
		switch {
		case err != nil:
			return
		case m.Type == session.Stdin:
			_, _ = f.input.Write(m.Data)
		case m.Type == session.StdinEOF && f.terminal:
			_, _ = f.input.Write([]byte{4}) // Ctrl-D
		case m.Type == session.StdinEOF:
			_ = f.input.Close()
		case m.Type == session.Resize && f.terminal:
			_ = control(f.input, func(fd int) error { return resize(fd, m.Size()) })
		}
	}
}

// openTerminal opens a pseudo-terminal. The master stays non-blocking, so that deadlines and Close interrupt its reader.
func openTerminal(size session.Size) (master, slave *os.File, err error) {
	if master, err = os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0); err != nil {
		return nil, nil, err
	}
	var number int
	err = control(master, func(fd int) (err error) {
		number, err = unix.IoctlGetInt(fd, unix.TIOCGPTN)
		return errors.Join(err, unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0), resize(fd, size))
	})
	if err == nil {
		slave, err = os.OpenFile("/dev/pts/"+strconv.Itoa(number), os.O_RDWR|unix.O_NOCTTY, 0)
	}
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("open a terminal: %w", err), master.Close())
	}
	return master, slave, nil
}

func resize(fd int, size session.Size) error {
	return unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, &unix.Winsize{Col: size.Columns, Row: size.Rows})
}

func control(file *os.File, do func(fd int) error) error {
	raw, err := file.SyscallConn()
	if err != nil {
		return err
	}
	controlErr := raw.Control(func(fd uintptr) { err = do(int(fd)) }) //nolint:gosec // a file descriptor
	return errors.Join(controlErr, err)
}
