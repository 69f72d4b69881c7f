package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/cli/inventory"
	"github.com/atollhq/atoll/fleet/cli/siteimport"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/term"
)

func siteImport(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "import",
		Usage:     "declare the sites in a CSV file in a fleet repository",
		ArgsUsage: "[DIR]",
		Description: "Reads the columns site, time zone, label:KEY and variable:NAME, and writes " + siteimport.DefaultFile + " in the repository in DIR,\n" +
			"by default the current directory. It needs no hub and does not run Git: review the file, commit and push.\n\n" +
			"Examples:\n\n   atoll fleet site import -f shops.csv\n   atoll fleet site import -f north.csv --to sites/north.yaml --dry-run my-fleet",
		Flags: append(csvFlags(),
			&cli.StringFlag{Name: "to", Usage: "file to write, relative to the repository; use one per CSV file", Value: siteimport.DefaultFile},
			&cli.BoolFlag{Name: "prune", Usage: "drop the sites of an earlier import that the CSV file no longer lists; they stay at the hub"},
			cmdline.DryRun("print the YAML instead of writing it"),
			outputFlag(allFormats),
		),
		Action: func(c *cli.Context) error { return importSites(c, s) },
	}
}

func importSites(c *cli.Context, s Streams) error {
	if c.NArg() > 1 {
		return argument.Wrong(remedy.Wrap(errors.New("more than one directory is named"), "atoll fleet site import -f shops.csv my-fleet"))
	}
	dir, target := cmp.Or(c.Args().First(), "."), filepath.ToSlash(filepath.Clean(c.String("to")))
	if info, err := os.Stat(dir); err != nil || !info.IsDir() {
		return argument.Wrong(remedy.Wrap(fmt.Errorf("%s is not a directory", dir), "name the CSV file with -f, and after it the directory that holds fleet.yaml"))
	}
	if err := checkOutput(c); err != nil {
		return err
	}
	file, err := readInventory(c, s)
	if err != nil {
		return err
	}
	sites, problems := file.Sites()
	result, more, err := siteimport.Build(os.DirFS(dir), target, sites)
	var findings repo.Findings
	if errors.As(err, &findings) {
		return printFindings(s, c.String("output"), dir, findings)
	}
	if err != nil {
		return err
	}
	if problems = append(problems, more...); len(problems) > 0 {
		return printProblems(c, s, problems)
	}
	if n := len(result.Removed); n > 0 && !c.Bool("prune") {
		return remedy.Wrap(fmt.Errorf("%s declares %s that the CSV file does not list: %s", target, prose.Count(n, "site"), prose.Truncate(strings.Join(result.Removed, ", "), 200)),
			"add --prune to drop them, or write to another file with --to")
	}
	path := filepath.Join(dir, filepath.FromSlash(target))
	next := "nothing was written"
	if !c.Bool("dry-run") {
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), writeFile(path, result.YAML, 0o644)); err != nil {
			return err
		}
		next = "check it with `atoll fleet plan " + dir + "`, commit and push"
	}
	err = printAs(s, c.String("output"), result, func(w io.Writer) error {
		if !c.Bool("dry-run") {
			return nil
		}
		_, err := w.Write(result.YAML)
		return err
	})
	if err == nil {
		fmt.Fprintf(s.Err, "%s: %d added, %d changed, %d removed, %d unchanged; %s\n",
			path, len(result.Added), len(result.Changed), len(result.Removed), result.Unchanged, next)
	}
	return err
}

// csvFlags are the flags of the commands that read a CSV file.
func csvFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "file", Aliases: []string{"f"}, Usage: "CSV file, as a spreadsheet saves it; - reads standard input"},
		&cli.StringFlag{Name: "encoding", Usage: "encoding of a file that is not Unicode, such as windows-1252 or shift_jis"},
	}
}

func readInventory(c *cli.Context, s Streams) (*inventory.File, error) {
	path, in := c.String("file"), s.In
	if path == "" {
		return nil, argument.Wrong(remedy.Wrap(errors.New("no CSV file is named"), "add -f FILE"))
	}
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return nil, argument.Wrong(err)
		}
		defer func() { _ = f.Close() }()
		in = f
	}
	file, err := inventory.Read(in, c.String("encoding"))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	for _, note := range file.Notes {
		fmt.Fprintln(s.Err, "Note:", note)
	}
	return file, nil
}

// printProblems prints the problems of a CSV file like those of a repository, and returns the error for exit code 3.
func printProblems(c *cli.Context, s Streams, problems []inventory.Problem) error {
	var findings repo.Findings
	for _, p := range problems {
		findings = append(findings, repo.Finding{File: c.String("file"), Line: p.Line, Key: p.Column, Text: p.Text, Try: p.Try})
	}
	if c.String("output") != "table" {
		return printFindings(s, c.String("output"), c.String("file"), findings)
	}
	for _, finding := range findings.Sorted() { // all of them: unlike a repository's, they do not cause one another
		fmt.Fprintln(s.Out, finding)
	}
	fmt.Fprintf(s.Err, "%s in %s; nothing was changed\n", prose.Count(len(findings), "problem"), c.String("file"))
	return term.ErrProblems
}

// checkOutput refuses a wrong --output before the command has changed anything.
func checkOutput(c *cli.Context) error {
	return printAs(Streams{Out: io.Discard}, c.String("output"), nil, func(io.Writer) error { return nil })
}
