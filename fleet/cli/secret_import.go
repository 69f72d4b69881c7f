package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/cli/siteimport"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/term"
)

func secretImport(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "import",
		Usage:     "encrypt the sites' secret variables in a CSV file into a fleet repository",
		ArgsUsage: "[DIR]",
		Description: "Reads the columns site and secret:NAME, lets the hub encrypt the values, and writes sites/NAME" + repo.SecretFileSuffix + " in the\n" +
			"repository in DIR, by default the current directory. Values that the file omits or repeats stay as they are.\n" +
			"It does not run Git: commit and push.\n\n" +
			"Examples:\n\n   atoll fleet secret import -f ../terminals.csv\n   atoll fleet secret import -f terminals.csv --dry-run my-fleet",
		Flags: hubFlags(append(csvFlags(),
			&cli.StringSliceFlag{Name: "recipient", Usage: "public age key (age1...) of an independent hub that releases the same repository; repeatable"},
			cmdline.DryRun("count the changes, and write nothing"),
			outputFlag(allFormats),
		)...),
		Action: func(c *cli.Context) error { return importSecrets(c, s) },
	}
}

func secretReencrypt(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "reencrypt",
		Usage:     "encrypt the sites' secret variables to the present keys of the hub and of each site's region",
		ArgsUsage: "[DIR]",
		Description: "Use it after a rekey of a hub, and before a site moves to another region. The hub does the work, so no clear\n" +
			"value is needed. Values that have the right keys stay as they are. It does not run Git: commit and push.\n\n" +
			"Examples:\n\n   atoll fleet secret reencrypt\n   atoll fleet secret reencrypt --site store-0421 --for-region europe my-fleet",
		Flags: hubFlags(
			&cli.StringSliceFlag{Name: "site", Usage: "only this site's values; repeatable"},
			&cli.StringFlag{Name: "for-region", Usage: "also encrypt to this region, to which the sites will move"},
			cmdline.DryRun("count the changes, and write nothing"),
			outputFlag(allFormats),
		),
		Action: func(c *cli.Context) error { return reencryptSecrets(c, s) },
	}
}

func importSecrets(c *cli.Context, s Streams) error {
	dir, stored, err := openSiteSecrets(c, s)
	if err != nil {
		return err
	}
	if path := c.String("file"); path != "" && path != "-" && isInside(dir, path) {
		return argument.Wrong(remedy.Wrap(fmt.Errorf("%s is inside the repository, where the next commit could publish its clear values", path),
			"move it out of the repository"))
	}
	file, err := readInventory(c, s)
	if err != nil {
		return err
	}
	sites, problems := file.SiteSecrets()
	items, more := stored.FromCSV(sites)
	if problems = append(problems, more...); len(problems) > 0 {
		return printProblems(c, s, problems)
	}
	return encryptSiteSecrets(c, s, dir, stored, hubapi.SecretVariables{Items: items, Recipients: c.StringSlice("recipient")})
}

func reencryptSecrets(c *cli.Context, s Streams) error {
	dir, stored, err := openSiteSecrets(c, s)
	if err != nil {
		return err
	}
	items, err := stored.Stored(c.StringSlice("site"))
	if err != nil {
		return argument.Wrong(err)
	}
	if region := c.String("for-region"); region != "" {
		keys, err := recipientOf(c)
		if err != nil {
			return err
		}
		if _, exists := keys.Regions[region]; !exists {
			return argument.Wrong(remedy.Wrap(fmt.Errorf("the hub has no region %q", region), "name one that `atoll fleet hub list` shows"))
		}
		for i := range items {
			items[i].Region = region
		}
	}
	return encryptSiteSecrets(c, s, dir, stored, hubapi.SecretVariables{Items: items})
}

func openSiteSecrets(c *cli.Context, s Streams) (dir string, stored *siteimport.Secrets, err error) {
	dir = cmp.Or(c.Args().First(), ".")
	if info, err := os.Stat(dir); c.NArg() > 1 || err != nil || !info.IsDir() { // the argument is not quoted: it may be a secret
		return "", nil, argument.Wrong(remedy.Wrap(errors.New("the only argument is a directory"),
			"name the directory that holds fleet.yaml; values come from a CSV file, with `atoll fleet secret import -f FILE`"))
	}
	if err := checkOutput(c); err != nil {
		return "", nil, err
	}
	stored, err = siteimport.OpenSecrets(os.DirFS(dir))
	if findings, ok := errors.AsType[repo.Findings](err); ok {
		err = printFindings(s, c.String("output"), dir, findings)
	}
	return dir, stored, err
}

// isInside reports whether a file is below a directory. What cannot be resolved, such as a pipe, is not.
func isInside(dir, file string) bool {
	root, rootErr := os.Stat(dir)
	path, err := filepath.EvalSymlinks(file)
	if err == nil {
		path, err = filepath.Abs(path)
	}
	for ; rootErr == nil && err == nil && path != filepath.Dir(path); path = filepath.Dir(path) {
		if info, err := os.Stat(filepath.Dir(path)); err == nil && os.SameFile(root, info) {
			return true
		}
	}
	return false
}

func encryptSiteSecrets(c *cli.Context, s Streams, dir string, stored *siteimport.Secrets, request hubapi.SecretVariables) error {
	h, err := connectHub(c)
	if err != nil {
		return err
	}
	answers, err := h.EncryptVariables(c.Context, request)
	if err != nil {
		return err
	}
	result, err := stored.Apply(request.Items, answers)
	if err != nil {
		return err
	}
	next := "nothing was written"
	if names := slices.Sorted(maps.Keys(result.Files)); len(names) > 0 && !c.Bool("dry-run") {
		for _, name := range names {
			if err := writeFile(filepath.Join(dir, filepath.FromSlash(name)), result.Files[name], 0o644); err != nil {
				return err
			}
		}
		next = "commit " + strings.Join(names, " and ") + ", and push"
	}
	err = printAs(s, c.String("output"), result, func(w io.Writer) (err error) {
		if len(result.Findings) > 0 {
			_, err = fmt.Fprintln(w, result.Findings)
		}
		return err
	})
	if err != nil {
		return err
	}
	fmt.Fprintf(s.Err, "%s: %d added, %d changed, %d unchanged; %s\n",
		prose.Count(len(request.Items), "value"), len(result.Added), len(result.Changed), result.Unchanged, next)
	if len(result.Findings) > 0 {
		return term.ErrProblems
	}
	return nil
}
