// Package term holds what the command trees of the full binary and of the fleet client share.
package term

import (
	"errors"
	"io"
	"os"

	"github.com/urfave/cli/v2"
	"golang.org/x/term"

	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/printable"
)

// Streams are the standard input, output and error of a command.
type Streams struct {
	In       io.Reader
	Out, Err io.Writer
}

// Guarded returns streams on which nobody's text acts on a terminal, also through a pipe. Every command gets these.
func (s Streams) Guarded() Streams {
	return Streams{In: s.In, Out: printable.NewWriter(s.Out), Err: printable.NewWriter(s.Err)}
}

// Data returns the standard output for a document that must reach a file or a program byte for byte.
func (s Streams) Data() io.Writer {
	if IsTerminal(s.Out) {
		return s.Out
	}
	return printable.Raw(s.Out)
}

// ErrProblems is returned by a check that ran and has printed the problems it found. It means exit code 3.
var ErrProblems = errors.New("problems found")

// IsTerminal reports whether a stream is a terminal.
func IsTerminal(stream any) bool {
	if w, ok := stream.(io.Writer); ok {
		stream = printable.Raw(w)
	}
	f, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// ReportUsageErrors makes c and its subcommands report a wrong flag as a usage error, unless they have their own handler.
func ReportUsageErrors(c *cli.Command) {
	if c.OnUsageError == nil {
		c.OnUsageError = func(_ *cli.Context, err error, _ bool) error {
			return cmdline.FlagError(c, err)
		}
	}
	for _, sub := range c.Subcommands {
		ReportUsageErrors(sub)
	}
}
