package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"
	"unicode/utf8"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/contract/session"
	"github.com/atollhq/atoll/internal/printable"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/internal/term"
)

// longestPause shortens the pauses of a replay.
const longestPause = 2 * time.Second

func fleetRecording(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "recording",
		Usage:       "list and replay recorded shells",
		Subcommands: []*cli.Command{recordingList(s), recordingReplay(s)},
	}
}

func recordingList(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "list",
		Usage:       "list the 200 newest shells that you may replay",
		ArgsUsage:   "[SITE]",
		Description: "Examples:\n\n   atoll fleet recording list store-0421",
		Flags:       hubFlags(outputFlag(listFormats), &cli.StringFlag{Name: "before", Usage: "list the shells before this `ID`"}),
		Action: func(c *cli.Context) error {
			if c.NArg() > 1 {
				return argument.Wrong(remedy.Wrap(errors.New("name one site, or none"), "see `%s --help`", c.Command.HelpName))
			}
			hub, err := connectHub(c)
			if err != nil {
				return err
			}
			list, err := hub.Recordings(c.Context, c.Args().First(), c.String("before"))
			if err != nil {
				return err
			}
			return printList(c, s, "ID\tUSER\tNODE\tLASTED\tENDED BY\tREASON", list, func(r session.Recording) []any {
				lasted := "-"
				if !r.Ended.IsZero() {
					lasted = r.Ended.Sub(r.Began).Round(time.Second).String()
				}
				return []any{r.ID, wire.OneLine(r.User), fmt.Sprintf("%s/%s", r.Site, r.Node), lasted, cmp.Or(wire.OneLine(r.Outcome), "-"), r.Reason}
			})
		},
	}
}

func recordingReplay(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "replay",
		Usage:     "replay a recorded shell",
		ArgsUsage: "ID",
		Description: "A terminal shows it at its own pace, with long pauses shortened. A file or a pipe gets it at once.\n\n" +
			"Examples:\n\n   atoll fleet recording replay 20270114-093015-5f3a9c01\n" +
			"   atoll fleet recording replay --cast 20270114-093015-5f3a9c01 >shell.cast",
		Flags: hubFlags(&cli.BoolFlag{Name: "cast", Usage: "write asciicast v2, which asciinema plays"}),
		Action: withHubAndName("recording", func(c *cli.Context, hub *hubclient.Client, id string) error {
			t, err := hub.Transcript(c.Context, id)
			if err != nil {
				return err
			}
			if c.Bool("cast") {
				return writeCast(s.Out, t)
			}
			fmt.Fprintf(s.Err, "%s on %s/%s at %s: %s\n", wire.OneLine(t.User), t.Site, t.Node, t.Began.Format(time.RFC3339), t.Reason)
			if t.Command != "" {
				fmt.Fprintf(s.Err, "Command: %q\n", t.Command)
			}
			if err := play(c.Context, printable.Raw(s.Out), t.Events, term.IsTerminal(s.Out)); err != nil {
				return err
			}
			fmt.Fprintf(s.Err, "\nEnded by: %s\n", cmp.Or(wire.OneLine(t.Outcome), "nothing yet; the shell is open, or its hub has crashed"))
			return nil
		}),
	}
}

func play(ctx context.Context, w io.Writer, events []session.Event, paced bool) error {
	var last time.Duration
	for _, e := range events {
		if e.Type != session.Stdout && e.Type != session.Stderr && e.Type != session.Stdin {
			continue
		}
		if paced {
			if !retry.Sleep(ctx, min(e.After-last, longestPause)) {
				return ctx.Err()
			}
		}
		last = e.After
		if _, err := w.Write(e.Data); err != nil {
			return err
		}
	}
	return nil
}

// castHeader is the first line of https://docs.asciinema.org/manual/asciicast/v2/.
type castHeader struct {
	Version   int    `json:"version"`
	Width     uint16 `json:"width"`
	Height    uint16 `json:"height"`
	Timestamp int64  `json:"timestamp"`
	Command   string `json:"command,omitempty"`
	Title     string `json:"title"`
}

func writeCast(w io.Writer, t session.Transcript) error {
	size := session.Size{Columns: 80, Rows: 24}
	if t.Terminal != nil {
		size = t.Terminal.Size
	}
	out := json.NewEncoder(w)
	err := out.Encode(castHeader{2, size.Columns, size.Rows, t.Began.Unix(), t.Command, fmt.Sprintf("%s on %s/%s: %s", t.User, t.Site, t.Node, t.Reason)})
	codes := map[session.Type]string{session.Stdout: "o", session.Stderr: "o", session.Stdin: "i", session.Resize: "r"}
	rest := map[session.Type][]byte{}
	for _, e := range t.Events {
		if err != nil || codes[e.Type] == "" {
			continue
		}
		var text []byte
		if e.Type == session.Resize {
			text = fmt.Appendf(nil, "%dx%d", e.Size().Columns, e.Size().Rows)
		} else if text, rest[e.Type] = wholeRunes(append(rest[e.Type], e.Data...)); t.Terminal == nil {
			text = bytes.ReplaceAll(text, []byte("\n"), []byte("\r\n")) // as a terminal would have
		}
		err = out.Encode([]any{e.After.Round(time.Microsecond).Seconds(), codes[e.Type], string(text)})
	}
	return err
}

// wholeRunes splits off a character that the next event completes, because the format holds text.
func wholeRunes(data []byte) (whole, rest []byte) {
	for i := max(0, len(data)-utf8.UTFMax+1); i < len(data); i++ {
		if !utf8.FullRune(data[i:]) {
			return data[:i], data[i:]
		}
	}
	return data, nil
}
