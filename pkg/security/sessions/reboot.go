package sessions

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/atollhq/atoll/internal/contract/session"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/stream"
)

// announceFor lets the announcement leave the site before the machine goes down.
const announceFor = time.Second

// RebootCommand returns the host's own command, so that its init system stops services and unmounts file systems.
func RebootCommand() ([]string, error) {
	if _, err := os.Stat("/run/systemd/system"); err == nil {
		if path, err := exec.LookPath("systemctl"); err == nil {
			return []string{path, "reboot"}, nil
		}
	}
	for _, path := range []string{"/sbin/reboot", "/usr/sbin/reboot"} {
		if _, err := exec.LookPath(path); err == nil {
			return []string{path}, nil
		}
	}
	return nil, remedy.Wrap(errors.New("the node has neither systemd nor /sbin/reboot"), "reboot it from a shell: atoll fleet ssh")
}

// reboot sends the notes as Stderr and the announcement as Stdout. After the announcement the stream may just break.
func reboot(ctx context.Context, conn *stream.Conn, r session.Request, argv []string) (outcome string, err error) {
	if err := awaitStart(conn); err != nil {
		return "", err
	}
	out := session.NewSender(conn)
	say := func(kind session.Type, line string) {
		_ = out.Send(session.Message{Type: kind, Data: []byte(line + "\n")}) // conn.Err is checked before the reboot
	}
	for _, note := range r.Notes {
		say(session.Stderr, note)
	}
	code := byte(0)
	if outcome = "dry run"; !r.DryRun {
		say(session.Stdout, "node "+r.Node+" is rebooting")
		select {
		case <-conn.Done():
			return "", fmt.Errorf("cancelled: %w", cmp.Or(conn.Err(), io.ErrUnexpectedEOF))
		case <-time.After(announceFor):
		}
		// The shutdown stops atoll, which must not kill the command that has begun it.
		cmd := exec.CommandContext(context.WithoutCancel(ctx), argv[0], argv[1:]...)
		cmd.Env, cmd.SysProcAttr = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin"}, &syscall.SysProcAttr{Setsid: true}
		outcome = "rebooting"
		if text, err := cmd.CombinedOutput(); err != nil && ctx.Err() == nil {
			outcome, code = fmt.Sprintf("%s failed: %v: %.500s", argv[0], err, text), 1
			say(session.Stderr, outcome)
		}
	}
	_ = out.Send(session.Message{Type: session.Exit, Data: []byte{code}}) // the network may be down by now
	return outcome, nil
}
