package cli

import (
	"regexp"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"
)

// Help uses the manual's terms, so that a word which a user reads in one can be searched for in the other.
func TestHelpUsesTheManualsTerms(t *testing.T) {
	terms := map[string]string{
		`box(es)?`: "node, or machine", `folders?`: "directory", `programs?`: "binary", `authorit(y|ies)`: "CA",
		`tells?|told`: "assign, notify, report or show", `put\w* out`: "remove, or revoke", `seats?`: "membership",
		`(the|its|a slow|a poor) line`: "uplink, or command", `parts?`: "component", `looks? (at|after|into)`: "inspect, or reconcile",
		`judge[sd]?|verdicts?`: "assess, or health", `troubles?`: "problem", `speaks? for`: "connects for", `alike`: "the same",
		`keeper|depot|parcel|stand-?in|door`: "the field's term",
	}
	check := func(name, text string) {
		for private, term := range terms {
			if word := regexp.MustCompile(`(?i)\b(` + private + `)\b`).FindString(text); word != "" {
				t.Errorf("the help of %s says %q: write %s", name, word, term)
			}
		}
	}
	app := newApp(Streams{})
	check("atoll", app.Usage)
	walkCommands("atoll", app.Commands, func(name string, c *cli.Command) {
		texts := []string{c.Usage, c.ArgsUsage, c.Description}
		for _, f := range c.VisibleFlags() {
			texts = append(texts, f.String())
		}
		check(name, strings.Join(texts, "\n"))
	})
}
