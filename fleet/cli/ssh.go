package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	xterm "golang.org/x/term"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/contract/session"
	"github.com/atollhq/atoll/internal/printable"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/stream"
	"github.com/atollhq/atoll/internal/term"
)

// exitNoSession is ssh's exit code for its own failures, which scripts can tell from those of the command.
const exitNoSession = 255

func reasonFlag() *cli.StringFlag {
	return cmdline.FleetReason("why you need this, for the audit logs; required")
}

func lifetimeFlag() cli.Flag {
	return &cli.DurationFlag{Name: "for", Usage: "end the session after this time; at most 12h", Value: session.DefaultLifetime}
}

// sessionRequest completes and checks a request. The command's first argument is SITE or SITE/NODE.
func sessionRequest(c *cli.Context, r session.Request) (site string, _ session.Request, err error) {
	r.Reason, r.For = c.String("reason"), c.Duration("for")
	if r.Kind == session.Reboot {
		r.For = 5 * time.Minute
	}
	if site, r.Node, err = session.SplitNode(c.Args().First()); err == nil {
		err = r.Check()
	}
	if err != nil {
		return "", r, argument.Wrong(err)
	}
	return site, r, nil
}

func fleetSSH(s Streams) *cli.Command {
	reason := reasonFlag()
	reason.Aliases = nil // `ssh NODE mkdir -m 700 DIR` must be refused, not run without its -m
	return &cli.Command{
		Name:      "ssh",
		Usage:     "open a recorded root shell on a node, or run a command there",
		ArgsUsage: "SITE/NODE [-- COMMAND...]",
		Description: "The node needs no sshd. You need a grant with --sessions shell, and the node's hub-allow must list shell.\n" +
			"The exit code is the command's, or 255 if the session fails.\n\n" +
			"Examples:\n\n   atoll fleet ssh store-0421/n2 --reason \"ticket 4711\"\n" +
			"   atoll fleet ssh store-0421/n2 --reason \"ticket 4711\" -- df -h /var",
		Flags: hubFlags(reason, lifetimeFlag(),
			&cli.BoolFlag{Name: "tty", Aliases: []string{"t"}, Usage: "give the command a terminal, as a shell gets"},
			&cli.BoolFlag{Name: "no-stdin", Aliases: []string{"n"}, Usage: "do not read standard input"},
		),
		Action: func(c *cli.Context) error {
			if c.NArg() == 0 {
				return argument.Wrong(remedy.Wrap(errors.New("name one node"), "write SITE/NODE, such as store-0421/n2"))
			}
			r := session.Request{Kind: session.Shell, Command: strings.Join(c.Args().Tail(), " ")}
			if c.Bool("no-stdin") {
				s.In = strings.NewReader("")
			}
			if c.Bool("tty") || (r.Command == "" && term.IsTerminal(s.In)) {
				r.Terminal = &session.Terminal{Type: os.Getenv("TERM"), Size: terminalSize(s)}
			}
			site, r, err := sessionRequest(c, r)
			if err != nil {
				return err
			}
			code, err := runShell(c, s, site, r)
			if err != nil {
				remedy.Fprint(s.Err, err)
				code = exitNoSession
			}
			if code != 0 {
				return term.ExitCode(code)
			}
			return nil
		},
	}
}

func runShell(c *cli.Context, s Streams, site string, r session.Request) (code int, err error) {
	hub, err := connectHub(c)
	if err != nil {
		return 0, err
	}
	conn, err := hub.OpenSession(c.Context, site, r)
	if err != nil {
		return 0, err
	}
	defer conn.Abort(nil)
	out := session.NewSender(conn)
	if in, ok := s.In.(*os.File); ok && r.Terminal != nil && term.IsTerminal(in) {
		fmt.Fprintf(s.Err, "This shell on %s/%s is recorded, and ends at %s.\n", site, r.Node, time.Now().Add(r.For).Format(time.TimeOnly))
		before, err := xterm.MakeRaw(int(in.Fd()))
		if err != nil {
			return 0, fmt.Errorf("set up the terminal: %w", err)
		}
		defer func() {
			if _ = xterm.Restore(int(in.Fd()), before); conn.Err() != nil { // the terminal may be gone
				fmt.Fprintln(s.Err)
			}
		}()
		go followSize(conn, out, s, r.Terminal.Size)
	}
	go func() { // a read of standard input cannot be interrupted, so this ends with the process
		_ = out.Copy(session.Stdin, s.In) // receive reports a broken stream
		_ = out.Send(session.Message{Type: session.StdinEOF})
	}()
	return receive(c.Context, conn, printable.Raw(s.Out), printable.Raw(s.Err))
}

// receive writes a session's output until its exit code arrives.
func receive(ctx context.Context, conn *stream.Conn, stdout, stderr io.Writer) (code int, err error) {
	defer context.AfterFunc(ctx, func() { conn.Abort(errors.New("interrupted")) })()
	for {
		m, err := session.ReadMessage(conn)
		switch {
		case err != nil:
			return 0, sessionEnded(err)
		case m.Type == session.Exit:
			return int(m.Data[0]), nil
		case m.Type == session.Stdout:
			_, err = stdout.Write(m.Data)
		case m.Type == session.Stderr:
			_, err = stderr.Write(m.Data)
		}
		if err != nil {
			return 0, err
		}
	}
}

func sessionEnded(cause error) error {
	err := fmt.Errorf("session ended: %w", cause)
	if cause.Error() == session.ErrExpired.Error() { // only the text has travelled
		return remedy.Wrap(err, "open another one; --for gives up to 12h")
	}
	return err
}

func terminalSize(s Streams) session.Size {
	for _, end := range []any{printable.Raw(s.Out), s.In} {
		if f, ok := end.(*os.File); ok {
			if columns, rows, err := xterm.GetSize(int(f.Fd())); err == nil && columns > 0 {
				return session.Size{Columns: uint16(columns), Rows: uint16(rows)} //nolint:gosec // the kernel's are 16 bits
			}
		}
	}
	return session.Size{Columns: 80, Rows: 24}
}

// followSize polls, because Windows has no signal for a resized terminal.
func followSize(conn *stream.Conn, out *session.Sender, s Streams, size session.Size) {
	for {
		select {
		case <-conn.Done():
			return
		case <-time.After(250 * time.Millisecond):
		}
		if now := terminalSize(s); now != size {
			size = now
			_ = out.Send(size.Message()) // receive reports a broken stream
		}
	}
}
