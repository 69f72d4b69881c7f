package cli

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/remedy"
)

// probe is the outcome of a command line in a tree whose actions do nothing.
type probe struct {
	ran       *cli.Context // nil if no action was reached
	out, errs string
	err       error
}

func probeLine(t *testing.T, line string, more ...string) (p probe) {
	t.Helper()
	var out, errs strings.Builder
	app := newApp(Streams{Out: &out, Err: &errs})
	walkCommands("atoll", app.Commands, func(_ string, c *cli.Command) {
		if c.Action != nil {
			c.Action = func(c *cli.Context) error { p.ran = c; return nil }
		}
	})
	for _, c := range app.Commands {
		argument.InAnyOrder(c)
	}
	p.err = cmdline.Run(t.Context(), app, append(strings.Fields(line), more...))
	p.out, p.errs = out.String(), errs.String()
	return p
}

func (p probe) refused() bool { return p.ran == nil && errors.As(p.err, &argument.UsageError{}) }

func (p probe) has(flag, value string) bool { return p.ran != nil && p.ran.String(flag) == value }

func flagOf(c *cli.Command, names ...string) cli.Flag {
	for _, f := range c.Flags {
		if slices.ContainsFunc(f.Names(), func(name string) bool { return slices.Contains(names, name) }) {
			return f
		}
	}
	return nil
}

// eachCommandWith visits the commands that have one of the flags.
func eachCommandWith(t *testing.T, flags string, visit func(name string, c *cli.Command)) {
	t.Helper()
	found := false
	walkCommands("atoll", newApp(Streams{}).Commands, func(name string, c *cli.Command) {
		if flagOf(c, strings.Fields(flags)...) != nil {
			found = true
			visit(name, c)
		}
	})
	if !found {
		t.Fatalf("no command has any of: %s", flags)
	}
}

func TestRepeatedSelectorsNarrow(t *testing.T) {
	eachCommandWith(t, "sites selector", func(name string, _ *cli.Command) {
		for flags, want := range map[string]string{
			"-l a=1":                                "a=1",
			"--selector a=1":                        "a=1",
			"--sites a=1 --sites b=2":               "a=1,b=2",
			"-l a=1 --selector=b=2 word --sites !c": "a=1,b=2,!c",
			"-l a=1 --kubeconfig -l word -- -l b=2": "a=1",
		} {
			if p := probeLine(t, name+" "+flags); !p.has("sites", want) {
				t.Errorf("%s %s does not select %s (use cmdline.Selector): %v", name, flags, want, p.err)
			}
		}
		if !probeLine(t, name+" -l a=1 -l", "").refused() {
			t.Errorf("%s accepts an empty second selector", name)
		}
	})
	if p := probeLine(t, "atoll fleet run --site a --site b"); !p.has("site", "b") || !strings.Contains(p.errs, "only the last: b") {
		t.Errorf("a repeated --site: %+v", p)
	}
}

func TestStrayArgumentsAreReported(t *testing.T) {
	walkCommands("atoll", newApp(Streams{}).Commands, func(name string, c *cli.Command) {
		if c.Action == nil || c.SkipFlagParsing {
			return
		}
		p := probeLine(t, name+" secret secret secret secret")
		if strings.Contains(p.errs, "unused argument") == strings.Contains(c.ArgsUsage, "...") || strings.Contains(p.errs, "secret secret") {
			t.Errorf("%s %s, with four arguments: %q", name, c.ArgsUsage, p.errs)
		}
	})
	for line, want := range map[string]string{
		"fleet site list region=south":    "put -l before a selector",
		"fleet site list -- x":            "1 unused argument",
		"snapshot restore a b":            "1 unused argument",
		"fleet site list -l region=south": "",
		"fleet site show a -o json":       "",
		"fleet diff r-1 r-2":              "",
		"fleet tunnel a b:22":             "",
	} {
		p := probeLine(t, "atoll "+line)
		if p.ran == nil || p.err != nil || p.out != "" || !strings.Contains(p.errs, want) || (want == "" && p.errs != "") {
			t.Errorf("%s: %+v, want it to run and to warn %q", line, p, want)
		}
	}
}

func TestTyposGetSuggestions(t *testing.T) {
	walkCommands("atoll", newApp(Streams{}).Commands, func(name string, c *cli.Command) {
		for _, sub := range c.VisibleCommands() {
			p := probeLine(t, name, sub.Name[:1]+sub.Name, "word")
			if !strings.Contains(remedy.Of(p.err)+p.errs, "`"+name+" "+sub.Name+"`?") || (c.Action == nil && !p.refused()) {
				t.Errorf("a typo in %s %s: %+v", name, sub.Name, p)
			}
		}
	})
	for line, want := range map[string]string{
		"fleet stauts -o json":         "atoll fleet status",
		"fleet help stauts":            "atoll fleet status",
		"fleet site ls":                "site list",
		"fleet site describe a":        "site show",
		"fleet rollout status":         "rollout show",
		"fleet rollout pause":          "rollout hold",
		"rollout list":                 "atoll fleet rollout",
		"fleet site show a --outptu x": "--output?",
		"--verison":                    "--version?",
	} {
		if p := probeLine(t, "atoll "+line); !p.refused() || !strings.Contains(remedy.Of(p.err), want) {
			t.Errorf("%s: %v (%s), want %q", line, p.err, remedy.Of(p.err), want)
		}
	}
}

func TestCommonFlags(t *testing.T) {
	t.Setenv("ATOLL_REASON", "ticket")
	expect := func(line, flag, want string) {
		t.Helper()
		if p := probeLine(t, line); !p.has(flag, want) {
			t.Errorf("%s: --%s is not %q (declare the flag with internal/cmdline): %v", line, flag, want, p.err)
		}
	}
	eachCommandWith(t, "output", func(name string, c *cli.Command) {
		expect(name+" -ojson", "output", "json")
		wide := "table"
		for _, f := range c.Flags {
			if f.Names()[0] == "output" && strings.Contains(f.String(), "wide") { // the command has further columns
				wide = "wide"
			}
		}
		expect(name+" word -o wide", "output", wide)
		if p := probeLine(t, name+" -o xml"); !p.refused() && !strings.Contains(p.errs, "xml") {
			t.Errorf("%s ignores an unknown format", name)
		}
	})
	eachCommandWith(t, "reason", func(name string, _ *cli.Command) {
		if name != "atoll fleet ssh" {
			expect(name+" -m why", "reason", "why")
		} else if !probeLine(t, name+" a/n1 mkdir -m 700 dir").refused() {
			t.Error("ssh takes -m away from the remote command")
		}
		if strings.HasPrefix(name, "atoll fleet ") {
			expect(name, "reason", "ticket")
		}
	})
	eachCommandWith(t, "wait watch", func(name string, _ *cli.Command) {
		expect(name+" --timeout 1m", "timeout", "1m0s")
		if name != "atoll fleet enroll" { // released with --wait DURATION
			expect(name+" -w", "wait", "true")
			expect(name+" word --watch", "wait", "true")
		}
	})
	eachCommandWith(t, "at-once", func(name string, _ *cli.Command) { expect(name+" --dry-run", "dry-run", "true") })
}

func TestCompletionOffersFlagsAndRunsNothing(t *testing.T) {
	walkCommands("atoll", newApp(Streams{}).Commands, func(name string, c *cli.Command) {
		p := probeLine(t, name+" -- --generate-bash-completion")
		if p.ran != nil {
			t.Errorf("completion runs %s", name)
		}
		for _, f := range c.VisibleFlags() {
			if flag := f.Names()[0]; len(flag) > 1 && !strings.Contains(p.out, "--"+flag+"\n") {
				t.Errorf("%s does not offer --%s", name, flag)
			}
		}
	})
}

func TestFlagsBeforeTheSubcommand(t *testing.T) {
	eachCommandWith(t, "region", func(name string, _ *cli.Command) {
		if rest, ok := strings.CutPrefix(name, "atoll fleet "); ok {
			if p := probeLine(t, "atoll fleet --kubeconfig status --region=west "+rest); !p.has("kubeconfig", "status") || !p.has("region", "west") {
				t.Errorf("%s: %+v", name, p)
			}
		}
	})
	for _, line := range []string{"--kubeconfig", "--kubeconfig f", "--kubeconfig f stauts", "--kubeconfig f site", "--kubeconfig f logout"} {
		if p := probeLine(t, "atoll fleet "+line); !p.refused() {
			t.Errorf("%s: %+v", line, p)
		}
	}
	if p := probeLine(t, "atoll hub -d dir backup"); !strings.Contains(p.errs, "--data-dir has no effect") {
		t.Errorf("a hidden flag: %+v", p)
	}
}
