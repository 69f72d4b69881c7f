// Package argument is about what people type after a command: flags may stand after its words, although urfave/cli stops reading flags at the first one, and what is
// asked wrongly is told from what has failed.
package argument

import (
	"flag"
	"io"
	"slices"

	"github.com/urfave/cli/v2"
)

// InAnyOrder lets the flags of a command, --help among them, stand before, between and after its words, and those of all commands below it. What follows "--"
// are words. A flag that a command does not have is reported as one before the words is. Commands that read their flags themselves stay as they are.
func InAnyOrder(c *cli.Command) {
	if c.Action != nil && !c.SkipFlagParsing {
		c.Action = inAnyOrder(c.Action)
	}
	for _, sub := range c.Subcommands {
		InAnyOrder(sub)
	}
}

// inAnyOrder returns an action that finds the flags set and only words among its arguments.
func inAnyOrder(action cli.ActionFunc) cli.ActionFunc {
	return func(c *cli.Context) error {
		words, err := readFlags(c)
		if err != nil {
			if c.Command.OnUsageError != nil {
				return c.Command.OnUsageError(c, err, true)
			}
			return err
		}
		if c.Bool("help") {
			return cli.ShowSubcommandHelp(c)
		}
		set := flag.NewFlagSet(c.Command.Name, flag.ContinueOnError)
		if err := set.Parse(append([]string{"--"}, words...)); err != nil {
			return err
		}
		inner := cli.NewContext(c.App, set, c)
		inner.Command = c.Command
		return action(inner)
	}
}

// readFlags sets the flags among the arguments, and returns the words.
func readFlags(c *cli.Context) (words []string, err error) {
	set := flag.NewFlagSet(c.Command.Name, flag.ContinueOnError)
	set.SetOutput(io.Discard)
	set.Usage = func() {}
	for _, f := range c.Command.Flags {
		doc, ok := f.(cli.DocGenerationFlag)
		isBool := ok && !doc.TakesValue()
		for _, name := range f.Names() {
			set.Var(setter{c, f.Names()[0], isBool}, name, "")
		}
	}
	for rest := c.Args().Slice(); len(rest) > 0; {
		if err := set.Parse(rest); err != nil {
			return nil, err
		}
		read := len(rest) - set.NArg()
		ended := read > 0 && rest[read-1] == "--"
		rest = rest[read:]
		if ended {
			return slices.Concat(words, rest), nil
		}
		if len(rest) > 0 {
			words, rest = append(words, rest[0]), rest[1:]
		}
	}
	return words, nil
}

// setter is a flag.Value that sets a flag of a context.
type setter struct {
	c      *cli.Context
	name   string
	isBool bool
}

func (s setter) String() string         { return "" }
func (s setter) Set(value string) error { return s.c.Set(s.name, value) }
func (s setter) IsBoolFlag() bool       { return s.isBool }
