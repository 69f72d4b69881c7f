package cmdline

import (
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/config"
)

// synonyms are verbs that users bring from other tools. They are only suggested, so each command keeps one name.
var synonyms = [][]string{
	{"list", "ls", "get"},
	{"show", "status", "view", "describe", "inspect", "info", "get"},
	{"delete", "remove", "revoke", "rm", "del"},
	{"add", "create", "new"},
	{"cancel", "abort", "stop"},
	{"hold", "pause", "suspend", "stop"},
	{"resume", "continue", "unpause"},
	{"undo", "rollback", "revert"},
}

func commandNames(c *cli.Command) (names []string) {
	for _, sub := range c.VisibleCommands() {
		names = append(names, sub.Name)
	}
	return names
}

func longFlagNames(c *cli.Command) (names []string) {
	for _, f := range c.VisibleFlags() {
		names = append(names, f.Names()...)
	}
	return slices.DeleteFunc(names, func(name string) bool { return len(name) == 1 })
}

// nearestCommand returns the subcommand that word probably means, or "".
func nearestCommand(c *cli.Command, word string) string {
	for _, verbs := range synonyms {
		for _, verb := range verbs {
			if slices.Contains(verbs, word) && c.Command(verb) != nil {
				return verb
			}
		}
	}
	return config.Nearest(word, commandNames(c))
}

// checkCommand refuses an unknown subcommand of a group, for which the library would look for a help topic.
func (l *line) checkCommand() error {
	words := l.arguments()
	if len(words) > 0 && isHelp(words[0]) {
		words = words[1:]
	}
	if l.command.Action != nil || len(words) == 0 || words[0] == "" || isHelp(words[0]) || l.command.Command(words[0]) != nil {
		return nil
	}
	err := fmt.Errorf("`%s` has no command %q", l.name(), words[0])
	if near := nearestCommand(l.command, words[0]); near != "" {
		return argument.Wrong(remedy.Wrap(err, "did you mean `%s %s`?", l.name(), near))
	}
	return argument.Wrong(remedy.Wrap(err, "see `%s --help`", l.name()))
}

// FlagError makes a usage error of the library's complaint about a flag of c, and suggests the nearest flag.
func FlagError(c *cli.Command, err error) error {
	if name, unknown := strings.CutPrefix(err.Error(), "flag provided but not defined: -"); unknown {
		if near := config.Nearest(name, longFlagNames(c)); near != "" {
			return argument.Wrong(remedy.Wrap(err, "did you mean --%s? See `%s --help`", near, c.HelpName))
		}
	}
	return argument.Wrong(remedy.Wrap(err, "see `%s --help`", c.HelpName))
}
