package argument_test

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/argument"
)

func TestInAnyOrder(t *testing.T) {
	for line, want := range map[string]string{
		"":                           "name default at [here] yes false: []",
		"a b":                        "name default at [here] yes false: [a b]",
		"--name n a b":               "name n at [here] yes false: [a b]",
		"a --name n b --yes":         "name n at [here] yes true: [a b]",
		"a --yes b":                  "name default at [here] yes true: [a b]",
		"a -n n --at x --at=y":       "name n at [x y] yes false: [a]",
		"--at x a --at y":            "name default at [x y] yes false: [a]",
		"a -- --name b":              "name default at [here] yes false: [a --name b]",
		"a --yes=false --name= -- b": "name  at [here] yes false: [a b]",
		"a --nam n":                  "flag provided but not defined: -nam",
		"a --name":                   "flag needs an argument: -name",
		"a --help":                   "help",
	} {
		t.Run(line, func(t *testing.T) {
			got := "help"
			do := &cli.Command{
				Name: "do", Flags: []cli.Flag{
					&cli.StringFlag{Name: "name", Aliases: []string{"n"}, Value: "default"},
					&cli.StringSliceFlag{Name: "at", Value: cli.NewStringSlice("here")},
					&cli.BoolFlag{Name: "yes"},
				},
				Action: func(c *cli.Context) error {
					got = fmt.Sprintf("name %s at %v yes %t: %v", c.String("name"), c.StringSlice("at"), c.Bool("yes"), c.Args().Slice())
					return nil
				},
			}
			top := &cli.Command{Name: "top", Subcommands: []*cli.Command{do}}
			argument.InAnyOrder(top)
			app := &cli.App{Name: "app", Writer: io.Discard, ErrWriter: io.Discard, ExitErrHandler: func(*cli.Context, error) {}, Commands: []*cli.Command{top}}
			if err := app.Run(append([]string{"app", "top", "do"}, strings.Fields(line)...)); err != nil {
				got = err.Error()
			}
			if got != want {
				t.Errorf("got  %s\nwant %s", got, want)
			}
		})
	}
}
