package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/manifest"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

func fleetRender(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "render",
		Usage:     "print the manifests that a site would get of an app, with secrets hidden",
		ArgsUsage: "APP [DIR | RELEASE]",
		Description: "Renders a working copy, by default the current directory, or a release such as r-000012 or newest. The output is YAML\n" +
			"for a linter or a test cluster. Without a login, only the sites that the repository declares are known.\n\n" +
			"Examples:\n\n   atoll fleet render pos --site store-0421\n   atoll fleet render pos newest --site store-0421\n" +
			"   atoll fleet render points --team loyalty --site store-0421",
		Flags: hubFlags(append(teamCopyFlags(),
			outputFlag(allFormats),
			&cli.StringFlag{Name: "site", Usage: "the `SITE` whose overlays and variables apply; required"},
			&cli.BoolFlag{Name: "hooks", Usage: "also print a chart's hooks, including those that uninstall it"},
			&cli.BoolFlag{Name: "local", Usage: "ask the hub for no sites, cohorts or image digests"},
			fetchFlag(),
		)...),
		Action: func(c *cli.Context) error {
			from := cmp.Or(c.Args().Get(1), ".")
			isRelease := from == hubapi.Newest || releasePattern.MatchString(from)
			if err := checkRenderArguments(c, isRelease); err != nil {
				return argument.Wrong(err)
			}
			// Findings go to standard error, because kubectl may be reading the output.
			d := differ{c: c, s: Streams{Out: s.Err, Err: s.Err}, site: c.String("site"), app: c.Args().First()}
			views, err := d.oneSide(c.Context, from, isRelease)
			switch {
			case err != nil:
				return err
			case d.noSite:
				return remedy.Wrap(fmt.Errorf("there is no site %s", d.site), "declare it under sites/, or log in and see atoll fleet site list")
			case d.heldBack[d.app] != "":
				return fmt.Errorf("site %s would not get app %s: %s", d.site, d.app, d.heldBack[d.app])
			case len(views) == 0:
				return remedy.Wrap(fmt.Errorf("site %s gets no app %s from %s", d.site, d.app, describeOrigin(from, isRelease)),
					"check the app's name, and compare its targets with the site's labels")
			}
			return printManifests(s, views[0], c.String("output"), c.Bool("hooks"))
		},
	}
}

func describeOrigin(from string, isRelease bool) string {
	if isRelease {
		return "release " + from
	}
	return "this working copy"
}

func checkRenderArguments(c *cli.Context, isRelease bool) error {
	switch {
	case c.Args().First() == "" || c.NArg() > 2 || c.String("site") == "":
		return remedy.Wrap(errors.New("name one app and one site"), "atoll fleet render APP --site SITE")
	case c.Bool("local") && (isRelease || c.IsSet("team")):
		return remedy.Wrap(errors.New("only the hub can render a release or a team's repository"), "leave out --local")
	}
	return checkTeamCopyFlags(c, isRelease)
}

// oneSide renders a release or a working copy for the differ's site.
func (d *differ) oneSide(ctx context.Context, from string, isRelease bool) ([]render.View, error) {
	if isRelease {
		views, _, err := d.release(ctx, from)
		return views, err
	}
	if d.c.String("team") != "" {
		_, views, err := d.teamCopy(from, false)
		return views, err
	}
	if err := checkPlatformCopy(from); err != nil {
		return nil, err
	}
	if _, err := hubFile(d.c); err != nil || d.c.Bool("local") {
		fmt.Fprintln(d.s.Err, "Rendered without a hub: cohorts and the hub's image digests do not apply.")
		return d.folder(ctx, from, nil)
	}
	sites, err := d.sites(ctx)
	if err != nil {
		return nil, remedy.Wrap(err, "add --local to render a declared site without the hub")
	}
	status, err := d.hub.Status(ctx)
	if err != nil {
		return nil, err
	}
	if status.Newest != "" {
		released, err := d.hub.Rendered(ctx, status.Newest, "", d.app) // the site may be new in the working copy
		if err != nil {
			return nil, err
		}
		d.images = render.ImagesOf(released.Apps)
	}
	return d.folder(ctx, from, sites)
}

func printManifests(s Streams, v render.View, format string, withHooks bool) error {
	objects, hidden := manifest.Objects(v, withHooks)
	if hidden > 0 {
		fmt.Fprintf(s.Err, "Warning: placeholders stand for %s; do not apply this output at a site\n", prose.Count(hidden, "secret value"))
	}
	if v.AtSite {
		fmt.Fprintln(s.Err, "Warning: each site renders this chart itself, so generated and encrypted values are placeholders")
	}
	if len(v.Hooks) > 0 && !withHooks {
		fmt.Fprintf(s.Err, "Left out: %s; --hooks prints hooks too\n", prose.Count(len(v.Hooks), "hook"))
	}
	if format == "json" {
		return printAs(s, format, struct {
			APIVersion string          `json:"apiVersion"`
			Kind       string          `json:"kind"`
			Items      []wire.Manifest `json:"items"`
		}{"v1", "List", objects}, nil)
	}
	for _, o := range objects {
		fmt.Fprintln(s.Out, "---")
		if err := printAs(s, "yaml", o, nil); err != nil {
			return err
		}
	}
	return nil
}
