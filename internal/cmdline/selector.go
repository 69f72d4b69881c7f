package cmdline

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/remedy"
)

// Selector declares --sites, --selector and -l. Commands read "sites", which holds all selectors of the line.
func Selector(purpose string) cli.Flag {
	return &cli.StringFlag{
		Name: "sites", Aliases: []string{"selector", "l"},
		Usage: purpose + ": a label selector, such as region=south,!lab; if repeated, a site must match all",
	}
}

// joinSelectors replaces several selectors with their conjunction. The library would keep only the last one.
func (l *line) joinSelectors() error {
	values := l.values("sites")
	if len(values) < 2 {
		return nil
	}
	var terms []string
	for _, value := range values {
		if strings.TrimSpace(value) != "" {
			terms = append(terms, value)
		} else if len(terms) > 0 { // a script's unset variable was meant to narrow the selection
			return argument.Wrong(remedy.Wrap(errors.New("one of the selectors is empty"), "name labels, such as region=south, or leave the flag out"))
		}
	}
	joined, _ := readItem(l.command.Flags, []string{"--sites", strings.Join(terms, ",")})
	l.items = append(slices.DeleteFunc(l.items, func(i item) bool { return i.is("sites") }), joined)
	return nil
}

func (l *line) warnOfRepeatedSite(w io.Writer) {
	_, single := findFlag(l.command.Flags, "site").(*cli.StringFlag)
	if sites := slices.Compact(l.values("site")); single && len(sites) > 1 {
		fmt.Fprintf(w, "Warning: `%s` takes one --site, and uses only the last: %s\n", l.name(), sites[len(sites)-1])
	}
}
