package cmdline

import (
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
)

// line is a command line, divided as the library will read it.
type line struct {
	command *cli.Command // the deepest command that the line names
	path    []string     // the command's full name
	head    []string     // everything up to and including the command's name
	early   []item       // the flags of the parent command
	items   []item       // the command's flags and arguments
	tail    []string     // not interpreted: from "--" or an unknown flag on, or another program's arguments
}

// item is an argument, or a flag with its value.
type item struct {
	text  []string
	flag  cli.Flag // nil for an argument
	value string
}

func (i item) is(name string) bool { return i.flag != nil && i.flag.Names()[0] == name }

func scan(app *cli.App, args []string) *line {
	l := &line{command: &cli.Command{Flags: app.Flags, Subcommands: app.Commands, Action: app.Action}, path: []string{app.Name}}
	for len(args) > 0 && args[0] != "--" && !l.command.SkipFlagParsing {
		if sub := l.command.Command(args[0]); sub != nil && len(l.arguments()) == 0 {
			l = &line{command: sub, path: append(l.path, sub.Name), head: append(l.args(), args[0]), early: l.items}
			args = args[1:]
			continue
		}
		next, ok := readItem(l.command.Flags, args)
		if !ok && l.command.Action == nil { // a group has no flags, so this one is meant for the subcommand
			if moved := afterSubcommand(l.command, args); moved != nil && len(l.items) == 0 {
				args = moved
				continue
			}
		}
		if !ok {
			break
		}
		l.items, args = append(l.items, next), args[len(next.text):]
	}
	l.tail = args
	return l
}

// afterSubcommand turns "--kubeconfig F status" into "status --kubeconfig F". It returns nil if args have another form.
func afterSubcommand(group *cli.Command, args []string) []string {
	n := 0
	for n < len(args) && isFlag(args[n]) && slices.Contains([]string{"kubeconfig", "region"}, flagName(args[n])) {
		if !strings.Contains(args[n], "=") {
			n++
		}
		n++
	}
	end := n
	for c := group; c != nil && end < len(args); end++ {
		// A group's next word is moved even if it is a typo, which then gets its suggestion.
		if c.Command(args[end]) == nil && (c.Action != nil || isFlag(args[end])) {
			break
		}
		c = c.Command(args[end])
	}
	if n == 0 || end == n {
		return nil
	}
	return slices.Concat(args[n:end], args[:n], args[end:])
}

// readItem reads the first item of args. It fails for a flag that is unknown or lacks its value.
func readItem(flags []cli.Flag, args []string) (item, bool) {
	if !isFlag(args[0]) {
		return item{text: args[:1], value: args[0]}, true
	}
	_, value, attached := strings.Cut(args[0], "=")
	switch f := findFlag(flags, flagName(args[0])); {
	case f == nil:
		return attachedOutput(flags, args[0])
	case attached || !takesValue(f):
		return item{args[:1], f, value}, true
	case len(args) > 1:
		return item{args[:2], f, args[1]}, true
	}
	return item{}, false
}

func isFlag(arg string) bool { return len(arg) > 1 && arg[0] == '-' }

func flagName(arg string) string {
	name, _, _ := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(arg, "-"), "-"), "=")
	return name
}

func findFlag(flags []cli.Flag, name string) cli.Flag {
	for _, f := range flags {
		if slices.Contains(f.Names(), name) {
			return f
		}
	}
	return nil
}

func takesValue(f cli.Flag) bool {
	doc, ok := f.(cli.DocGenerationFlag)
	return !ok || doc.TakesValue()
}

func (l *line) name() string { return strings.Join(l.path, " ") }

// args puts the line together again.
func (l *line) args() []string {
	args := slices.Clone(l.head)
	for _, i := range l.items {
		args = append(args, i.text...)
	}
	return append(args, l.tail...)
}

// arguments returns the positional arguments.
func (l *line) arguments() (list []string) {
	for _, i := range l.items {
		if i.flag == nil {
			list = append(list, i.value)
		}
	}
	if len(l.tail) > 0 && l.tail[0] == "--" {
		list = append(list, l.tail[1:]...)
	}
	return list
}

// values returns every value of the flag with this primary name, in any spelling.
func (l *line) values(name string) (list []string) {
	for _, i := range l.items {
		if i.is(name) {
			list = append(list, i.value)
		}
	}
	return list
}
