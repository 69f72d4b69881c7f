package cmdline

import (
	"fmt"
	"io"
	"math"
	"strings"

	"github.com/atollhq/atoll/internal/prose"
)

// maxArguments reads a command's ArgsUsage, so that the help text and the check cannot disagree.
func maxArguments(usage string) (most int) {
	if strings.Contains(usage, "...") {
		return math.MaxInt
	}
	for form := range strings.SplitSeq(strings.ReplaceAll(usage, " or ", " | "), " | ") {
		most = max(most, len(strings.Fields(form)))
	}
	return most
}

// warnOfStrayArguments does not refuse the line, because released commands accept it and scripts may rely on that.
// The warning does not quote the arguments: a misplaced one may be a token.
func (l *line) warnOfStrayArguments(w io.Writer) {
	c, given := l.command, l.arguments()
	most := maxArguments(c.ArgsUsage)
	if len(given) <= most || len(l.path) == 1 || c.Action == nil || c.Hidden || c.SkipFlagParsing || isHelp(given[0]) {
		return
	}
	if len(l.tail) > 0 && l.tail[0] != "--" { // --help or a wrong flag: the command will not run
		return
	}
	takes, advice := "no arguments", "see --help"
	if most > 0 {
		takes = "only " + c.ArgsUsage
	}
	if near := nearestCommand(c, given[0]); near != "" {
		advice = fmt.Sprintf("did you mean `%s %s`?", l.name(), near)
	} else if findFlag(c.Flags, "sites") != nil && strings.Contains(given[most], "=") {
		advice = "put -l before a selector"
	}
	fmt.Fprintf(w, "Warning: %s: `%s` takes %s; %s\n", prose.Count(len(given)-most, "unused argument"), l.name(), takes, advice)
}

// isHelp reports whether word names the subcommand that the library adds to every command.
func isHelp(word string) bool { return word == "help" || word == "h" }

// warnOfEarlyFlags covers `hub --data-dir DIR backup`, where the subcommand's own flag hides that of its parent.
func (l *line) warnOfEarlyFlags(w io.Writer) {
	for _, i := range l.early {
		if name := i.flag.Names()[0]; findFlag(l.command.Flags, name) != nil {
			fmt.Fprintf(w, "Warning: --%s has no effect before %q; put it after `%s`\n", name, l.command.Name, l.name())
		}
	}
}
