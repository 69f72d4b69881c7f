package cmdline

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
)

// complete prints candidates for the last of args; the shell keeps those that match. Values of flags and the
// first argument are left to the command's BashComplete.
func complete(ctx context.Context, app *cli.App, args []string) {
	word := ""
	if last := len(args) - 1; last >= 0 {
		word, args = args[last], slices.Clone(args[:last])
	}
	l := scan(app, slices.DeleteFunc(args, func(arg string) bool { return arg == "=" })) // bash splits words at "="
	c := l.command
	if c.SkipFlagParsing { // the flags that such a command declares stand among another program's arguments
		own := scan(&cli.App{Flags: c.Flags}, l.tail)
		l.items, l.tail = own.items, own.tail
	}
	var pending cli.Flag // the flag whose value is being typed
	if len(l.tail) == 1 {
		pending = findFlag(c.Flags, flagName(l.tail[0]))
	}
	var candidates []string
	switch output, isOutput := pending.(*outputFlag); {
	case isOutput:
		candidates = output.formats
	case pending != nil:
		l.askCommand(ctx, app, pending.Names()[0])
	case len(l.tail) > 0:
	case strings.HasPrefix(word, "-") && strings.Contains(word, "="):
		l.askCommand(ctx, app, flagName(word))
	case strings.HasPrefix(word, "-"):
		for _, name := range append(longFlagNames(c), "help") {
			candidates = append(candidates, "--"+name)
		}
	case len(l.arguments()) == 0:
		candidates = commandNames(c)
		if sub := c.Command(word); sub != nil { // the zsh script of earlier releases leaves an empty last word out
			candidates = append(candidates, commandNames(sub)...)
		}
		l.askCommand(ctx, app, "")
	}
	for _, candidate := range candidates {
		fmt.Fprintln(app.Writer, candidate)
	}
}

// askCommand calls BashComplete with the flags typed so far. The only argument is the name of the flag whose value is
// wanted, or "" for the command's first argument.
func (l *line) askCommand(ctx context.Context, app *cli.App, wanted string) {
	if l.command.BashComplete == nil {
		return
	}
	set := flag.NewFlagSet(l.name(), flag.ContinueOnError)
	for _, f := range l.command.Flags {
		if f.Apply(set) != nil {
			return
		}
		for _, value := range l.values(f.Names()[0]) {
			_ = set.Set(f.Names()[0], value) // a wrong value is reported when the command runs
		}
	}
	if set.Parse([]string{wanted}) == nil {
		c := cli.NewContext(app, set, nil)
		c.Context, c.Command = ctx, l.command
		l.command.BashComplete(c)
	}
}
