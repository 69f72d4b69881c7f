package sshexec

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"

	"golang.org/x/crypto/ssh"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	promptMarker = "[atoll-sudo-prompt]"
	readyMarker  = "atoll-root-shell"
	// rootShell starts a shell that reads its script from standard input. The markers say who is reading: sudo must not
	// take the script for password attempts, and the shell must not take the password for a command.
	rootShell = `sh -c 'set -- sh -c "echo ` + readyMarker + `; exec sh"; ` +
		`[ "$(id -u)" = 0 ] || set -- sudo -S -p "` + promptMarker + `" -- "$@"; exec "$@"'`

	maxOutputBytes = 64 << 10
)

// Output is the result of a script that ran. Of long output, only the end is kept.
type Output struct {
	Stdout, Stderr string
	ExitCode       int
}

// Run runs a script as root, through sudo for another user. The script's commands must not read standard input. An
// error means that the script did not start, or that its result is unknown. If ctx ends, the connection is closed.
func (c *Client) Run(ctx context.Context, script string) (Output, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stop := context.AfterFunc(ctx, c.Close)
	defer stop()
	go func() { cancel(c.keepAlive(ctx)) }()

	out, err := c.run(script)
	if err != nil && ctx.Err() != nil {
		err = lost(context.Cause(ctx))
	}
	return out, err
}

func lost(err error) error {
	return remedy.Wrap(fmt.Errorf("the SSH session broke off: %w", err), "run the command again")
}

func (c *Client) run(script string) (Output, error) {
	session, err := c.conn.NewSession()
	if err != nil {
		return Output{}, lost(err)
	}
	defer func() { _ = session.Close() }()
	stdin, err := session.StdinPipe()
	if err != nil {
		return Output{}, err
	}
	stdout, stderr := newStream(readyMarker+"\n"), newStream(promptMarker)
	session.Stdout, session.Stderr = stdout, stderr
	if err := session.Start(rootShell); err != nil {
		return Output{}, lost(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- session.Wait() }()

	// A failed write means that the session has ended, which Wait reports with more detail.
	for started, prompted := false, false; ; {
		select {
		case <-stderr.marked:
			if c.password.IsEmpty() {
				return Output{}, remedy.Wrap(fmt.Errorf("sudo needs the password of %s", c.user), "use --ask-password, or fill in the column password")
			}
			if prompted {
				return Output{}, remedy.Wrap(fmt.Errorf("sudo refused the password of %s", c.user), "check the password")
			}
			prompted = true
			_, _ = io.WriteString(stdin, c.password.Reveal()+"\n")
		case <-stdout.marked:
			started = true
			_, _ = io.WriteString(stdin, script)
			_ = stdin.Close()
		case err := <-ended:
			out := Output{Stdout: stdout.String(), Stderr: stderr.String()}
			var exit *ssh.ExitError
			switch {
			case errors.As(err, &exit):
				out.ExitCode = exit.ExitStatus()
			case err != nil:
				return out, lost(err)
			}
			if !started {
				return Output{}, remedy.Wrap(fmt.Errorf("%s cannot become root: %s", c.user, strings.TrimSpace(out.Stderr+" "+out.Stdout)),
					"log in as root, or as a user who may run any command with sudo, without a terminal")
			}
			return out, nil
		}
	}
}

// stream collects what follows the last marker in one output of a session, and signals each marker.
type stream struct {
	marker []byte
	marked chan struct{}

	mu   sync.Mutex
	text []byte
}

func newStream(marker string) *stream {
	return &stream{marker: []byte(marker), marked: make(chan struct{}, 2)}
}

func (s *stream) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.text = append(s.text, p...)
	if _, rest, found := bytes.Cut(s.text, s.marker); found {
		s.text = rest
		loop.Wake(s.marked)
	}
	s.text = s.text[max(0, len(s.text)-maxOutputBytes):]
	return len(p), nil
}

func (s *stream) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return string(s.text)
}
