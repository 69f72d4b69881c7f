package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/fleet/cli/mover"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

func siteMove(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "move",
		Usage:     "move a site and its backups to another hub or region, without restarting its pods",
		ArgsUsage: "SITE",
		Description: "HUB is the name of a region, the URL of a hub that you are logged in to, or the path of a kubeconfig file.\n" +
			"You must be an administrator of both hubs. The command can be interrupted and run again.\n\n" +
			"Examples:\n\n   atoll fleet site move store-0421 --to west --dry-run\n" +
			"   atoll fleet login https://hub2.example --additional\n   atoll fleet site move store-0421 --to https://hub2.example",
		Flags: hubFlags(
			&cli.StringFlag{Name: "to", Usage: "the new `HUB`"},
			&cli.StringFlag{Name: "from", Usage: "the old `HUB`", DefaultText: "your hub, or its region that has the site"},
			&cli.StringSliceFlag{Name: "allow-change", Usage: "an `APP` that the new hub may change or remove; repeatable"},
			cmdline.DryRun("compare the apps, and change nothing"),
			&cli.BoolFlag{Name: "cancel", Usage: "end a move that the site has not taken, and delete the copied backups"},
			&cli.DurationFlag{Name: "timeout", Usage: "stop waiting for the site after this long; 0 waits to the end", Value: 10 * time.Minute},
			outputFlag(allFormats),
		),
		Action: func(c *cli.Context) error { return moveSite(c, s) },
	}
}

func moveSite(c *cli.Context, s Streams) error {
	site, err := oneArgument(c, "site")
	switch {
	case err != nil:
		return err
	case !wire.ValidName(site):
		return argument.Wrong(remedy.Wrap(fmt.Errorf("%q is not the name of a site", site), "see `atoll fleet site list`"))
	case c.String("to") == "":
		return argument.Wrong(remedy.Wrap(errors.New("no new hub is named"), "add --to with a region, a URL or a kubeconfig file"))
	case c.Bool("cancel") && c.Bool("dry-run"):
		return argument.Wrong(remedy.Wrap(errors.New("--cancel has no dry run"), "leave out one of the two flags"))
	}
	h, err := connectHub(c)
	if err != nil {
		return err
	}
	began := time.Now()
	m := mover.Move{
		Site: site, Allow: c.StringSlice("allow-change"), DryRun: c.Bool("dry-run"), Patience: c.Duration("timeout"), Poll: time.Second,
		Progress: func(line string) { fmt.Fprintf(s.Err, "%6s  %s\n", time.Since(began).Round(time.Second), line) },
	}
	if m.To, err = moveEnd(c, h, c.String("to"), site); err != nil {
		return err
	}
	if c.IsSet("from") {
		m.From, err = moveEnd(c, h, c.String("from"), site)
	} else {
		m.From, err = mover.Locate(c.Context, h, site, m.To)
	}
	if err != nil {
		return err
	}
	if c.Bool("cancel") {
		if err = m.Cancel(c.Context); err == nil {
			fmt.Fprintf(s.Err, "The move is cancelled, and %s stays with its hub.\n", site)
		}
		return err
	}
	result, err := m.Run(c.Context)
	if err != nil {
		return err
	}
	return printAs(s, c.String("output"), result, func(w io.Writer) error { printMove(w, result); return nil })
}

// moveEnd resolves a region's name, a URL or the path of a kubeconfig file.
func moveEnd(c *cli.Context, own *hubclient.Client, name, site string) (none hubclient.MoveEnd, err error) {
	path := name
	switch hub := strings.TrimSuffix(name, "/"); {
	case hub == own.URL():
		return own.MoveEnd("", site), nil
	case strings.Contains(name, "://"):
		if path, err = additionalLoginFile(hub); err != nil {
			return none, err
		}
		if _, err := os.Stat(path); err != nil {
			return none, remedy.Wrap(fmt.Errorf("you are not logged in to %s", hub), "run `atoll fleet login %s --additional`", hub)
		}
	case filepath.Base(name) == name:
		regions, err := own.RegionNames(c.Context)
		if err != nil {
			return none, remedy.Instead(fmt.Errorf("list the regions of %s: %w", own.URL(), err), "name another hub by its URL, or a file as ./%s", name)
		}
		if !slices.Contains(regions, name) {
			return none, argument.Wrong(remedy.Wrap(fmt.Errorf("%s has no region %q; its regions are: %s", own.URL(), name, cmp.Or(prose.List(regions), "none")),
				"name another hub by its URL, or a file as ./%s", name))
		}
		return own.MoveEnd(name, site), nil
	}
	config, err := readKubeconfig(path)
	if err != nil {
		return none, fmt.Errorf("read %s: %w", path, err)
	}
	other, err := hubclient.New(config)
	if err != nil {
		return none, err
	}
	return other.MoveEnd("", site), nil
}

// additionalLoginFile is the kubeconfig that `atoll fleet login --additional` writes for a hub.
func additionalLoginFile(hub string) (string, error) {
	u, err := url.Parse(hub)
	if err != nil || u.Scheme != "https" || u.Host == "" {
		return "", argument.Wrong(remedy.Wrap(fmt.Errorf("%q is not an HTTPS URL", hub), "write it like https://hub.example"))
	}
	path, err := loginFile()
	return filepath.Join(filepath.Dir(path), "hub-"+url.QueryEscape(strings.ToLower(u.Host)), filepath.Base(path)), err
}

func printMove(w io.Writer, r mover.Result) {
	if r.Moved {
		fmt.Fprintf(w, "%s has moved to %s.\n", r.Site, r.To)
	} else {
		fmt.Fprintf(w, "%s can move from %s to %s. Nothing was changed.\n", r.Site, r.From, r.To)
	}
	for _, c := range r.Changes {
		fmt.Fprintf(w, "App %s is %s: %s\n", c.App, c.Kind, c.Why)
	}
	backups, sizeBytes := 0, int64(0)
	for _, repository := range r.Backups {
		backups, sizeBytes = backups+repository.Backups, sizeBytes+repository.SizeBytes
	}
	if backups > 0 {
		fmt.Fprintf(w, "Backups: %d, in %s\n", backups, prose.Bytes(sizeBytes))
	}
	if r.BackupLacking {
		fmt.Fprintf(w, "Warning: the newest backup is damaged or missing, and a move does not repair it. See `atoll fleet site backups check %s`.\n", r.Site)
	}
	if r.DeclaredIn != "" {
		fmt.Fprintf(w, "The old hub's repository declares the site in %s. That hub ignores the declaration after the move.\n", r.DeclaredIn)
	}
}
