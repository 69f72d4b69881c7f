package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-git/go-git/v5/config"
	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/cli/scaffold"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/term"
)

func fleetImport(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "import",
		Usage:     "write a fleet repository from one of Flux, Argo CD, Rancher Fleet or K3s",
		ArgsUsage: "DIR",
		Description: "Reads the old repository in DIR, and changes nothing there. Writes apps, site files and a lock into a new directory,\n" +
			"and lists what is left to do with file and line; the exit code is then 3. Secrets in clear text are left out. Needs no hub.\n\n" +
			"Examples:\n\n   atoll fleet import gitops\n   atoll fleet import --to fleet --path rome=overlays/rome --path oslo=overlays/oslo gitops\n" +
			"   atoll fleet import --clusters clusters.yaml --source https://git.example.com/charts.git=../charts gitops",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "to", Usage: "the new repository's directory, which must be missing or empty (default: DIR-atoll)"},
			&cli.StringSliceFlag{Name: "path", Usage: "PATH or SITE=PATH: a directory in DIR at which the old tool starts; repeatable (default: all that are found)"},
			&cli.StringFlag{Name: "clusters", Usage: "`FILE` with Argo CD's cluster Secrets or Rancher Fleet's Clusters, ClusterGroups and GitRepos"},
			&cli.StringSliceFlag{Name: "source", Usage: "URL=DIRECTORY or URL#REVISION=DIRECTORY: take another repository or artifact from this directory; repeatable"},
			fetchFlag(),
			outputFlag(allFormats),
		},
		Action: func(c *cli.Context) error {
			if c.NArg() != 1 {
				return argument.Wrong(remedy.Wrap(errors.New("name one directory"), "flags come before the directory: atoll fleet import --to fleet gitops"))
			}
			return importRepository(c, s, c.Args().First())
		},
	}
}

func importRepository(c *cli.Context, s Streams, from string) error {
	options, closeAll, err := oldRepository(c, from)
	defer closeAll()
	if err != nil {
		return argument.Wrong(err)
	}
	to, err := importTarget(from, c.String("to"))
	if err != nil {
		return argument.Wrong(err)
	}
	var step atomic.Value
	options.Progress = func(text string) { step.Store(text) }
	stop := showSteps(s.Err, &step)
	var result *render.Imported
	var importErr error
	err = interruptible(c.Context, func() { result, importErr = localRenderer(c).Import(c.Context, options) })
	stop()
	if err := cmp.Or(err, importErr); err != nil {
		return err
	}
	// Printed first into nothing, so that an unknown format leaves no directory behind.
	if err := printAs(Streams{Out: io.Discard}, c.String("output"), result, func(io.Writer) error { return nil }); err != nil {
		return err
	}
	if err := scaffold.Create(to, result.Files); err != nil {
		return fmt.Errorf("write %s: %w", to, err)
	}
	if err := printAs(s, c.String("output"), result, func(w io.Writer) error { return printImported(w, result, to) }); err != nil {
		return err
	}
	if len(result.Left) > 0 {
		fmt.Fprintf(s.Err, "Next: do what is left. `atoll fleet plan %s` lists it again.\n", to)
		return term.ErrProblems
	}
	fmt.Fprintf(s.Err, "Next: read `atoll fleet plan %s`, commit, and push to the hub.\n", to)
	return nil
}

// showSteps prints the current step every few seconds, until stop returns.
func showSteps(w io.Writer, step *atomic.Value) (stop func()) {
	var printing sync.WaitGroup
	done, began, ticker := make(chan struct{}), time.Now(), time.NewTicker(3*time.Second)
	printing.Go(func() {
		defer ticker.Stop()
		for {
			select {
			case <-done:
				return
			case <-ticker.C:
				fmt.Fprintf(w, "[%4.0f s] %v\n", time.Since(began).Seconds(), step.Load())
			}
		}
	})
	return func() {
		close(done)
		printing.Wait()
	}
}

// oldRepository opens each directory as a root, so that a link in a cloned repository cannot lead to the user's files.
func oldRepository(c *cli.Context, dir string) (o render.ImportOptions, closeAll func(), err error) {
	var roots []*os.Root
	closeAll = func() {
		for _, root := range roots {
			_ = root.Close() // only read
		}
	}
	open := func(dir string) (fs.FS, error) {
		root, err := os.OpenRoot(dir)
		if err != nil {
			return nil, remedy.Wrap(err, "name the directory of a working copy")
		}
		roots = append(roots, root)
		return root.FS(), nil
	}
	if o.Files, err = open(dir); err != nil {
		return o, closeAll, err
	}
	o.Remotes, o.Branch = gitOrigin(o.Files)
	for _, word := range c.StringSlice("path") {
		site, path, named := strings.Cut(word, "=")
		if !named {
			site, path = "", word
		}
		o.Paths = append(o.Paths, render.ImportPath{Site: site, Dir: filepath.ToSlash(path)})
	}
	o.Sources = map[string]fs.FS{}
	for _, word := range c.StringSlice("source") {
		url, dir, found := strings.Cut(word, "=")
		if !found {
			return o, closeAll, remedy.Wrap(errors.New("--source is not URL=DIRECTORY"), "write it like https://git.example.com/charts.git=../charts")
		}
		if o.Sources[url], err = open(dir); err != nil {
			return o, closeAll, err
		}
	}
	if file := c.String("clusters"); file != "" {
		o.Clusters, err = os.ReadFile(file)
	}
	return o, closeAll, err
}

// gitOrigin returns nothing for a directory that is not the root of a clone.
func gitOrigin(files fs.FS) (remotes []string, branch string) {
	text, _ := fs.ReadFile(files, ".git/config")
	settings := config.NewConfig()
	if settings.Unmarshal(text) == nil {
		for _, remote := range settings.Remotes {
			for _, url := range remote.URLs {
				if strings.Contains(url, ":") && !filepath.IsAbs(url) { // a clone of a local directory says nothing
					remotes = append(remotes, url)
				}
			}
		}
	}
	head, _ := fs.ReadFile(files, ".git/HEAD")
	return remotes, strings.TrimSpace(strings.TrimPrefix(string(head), "ref: refs/heads/"))
}

// importTarget refuses a directory that has files, or that lies in the old repository.
func importTarget(from, to string) (string, error) {
	old, err := filepath.Abs(from)
	if err != nil {
		return "", err
	}
	if to == "" {
		to = filepath.Join(from, "..", filepath.Base(old)+"-atoll")
	}
	if entries, err := os.ReadDir(to); len(entries) > 0 || (err != nil && !errors.Is(err, fs.ErrNotExist)) {
		return "", remedy.Wrap(fmt.Errorf("%s already exists", to), "remove it, or name another directory with --to")
	}
	oldInfo, err := os.Stat(old)
	if err != nil {
		return "", err
	}
	dir, err := filepath.Abs(to)
	for ; err == nil && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if real, err := filepath.EvalSymlinks(dir); err == nil {
			dir = real
		}
		if info, err := os.Stat(dir); err == nil && os.SameFile(info, oldInfo) {
			return "", remedy.Wrap(fmt.Errorf("%s is inside the old repository, which an import never changes", to), "name a directory beside it with --to")
		}
	}
	return to, err
}

func printImported(w io.Writer, result *render.Imported, dir string) error {
	var text strings.Builder
	ready := 0
	for _, app := range result.Apps {
		if app.Left == 0 {
			ready++
		}
	}
	fmt.Fprintf(&text, "Wrote %s with %s. Apps that need no edit: %d of %d.\n", dir, prose.Count(len(result.Sites), "site"), ready, len(result.Apps))
	if len(result.Notes) > 0 {
		text.WriteString("\nNotes:\n")
	}
	for _, note := range result.Notes {
		if len(note.Apps) > 0 {
			note.Text = prose.Some(note.Apps, 3) + ": " + note.Text
		}
		text.WriteString("  " + note.Text + "\n")
	}
	if len(result.Left) > 0 {
		fmt.Fprintf(&text, "\nLeft to do (%d):\n", len(result.Left))
	}
	for _, f := range result.Left {
		text.WriteString(f.String() + "\n")
	}
	_, err := io.WriteString(w, text.String())
	return err
}
