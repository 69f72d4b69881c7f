package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"

	"github.com/urfave/cli/v2"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/fleet/internal/manifest"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/remedy"
)

func fleetDiff(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "diff",
		Usage:     "show what a working copy or a release changes in the objects of apps",
		ArgsUsage: "[DIR | RELEASE [RELEASE]]",
		Description: "A directory is compared with the newest release of the hub, or with the directory that --against names; a release with the one before it, or the first with the second.\n" +
			"Without --site, variants are compared, with names of variables in place of values; with it, the objects of that site. What is encrypted stays so.\n\n" +
			"Examples:\n\n   atoll fleet diff .\n   atoll fleet diff --site store-0421 --app pos .\n   atoll fleet diff r-000012\n   atoll fleet diff r-000010 r-000012\n   atoll fleet diff --against ../fleet-before .\n" +
			"   atoll fleet diff --team loyalty .",
		Flags: hubFlags(append(teamCopyFlags(),
			outputFlag(allFormats),
			&cli.StringFlag{Name: "site", Usage: "for one site, with its variables"},
			&cli.StringFlag{Name: "app", Usage: "of one app"},
			&cli.StringFlag{Name: "against", Usage: "directory with an earlier state of the repository, in place of the newest release"},
			fetchFlag(),
		)...),
		Action: func(c *cli.Context) error {
			d := differ{c: c, s: s, site: c.String("site"), app: c.String("app")}
			before, after, err := d.sides(c.Context)
			if err != nil {
				return err
			}
			changes := manifest.Compare(before, after, manifest.Options{ByVariant: d.site == ""})
			return printAs(s, c.String("output"), changes, func(w io.Writer) error {
				for _, one := range changes {
					if _, err := io.WriteString(w, one.Diff); err != nil {
						return err
					}
				}
				if len(changes) == 0 && d.limited {
					fmt.Fprintln(s.Err, "no differences at your sites")
				} else if len(changes) == 0 {
					fmt.Fprintln(s.Err, "no differences")
				}
				if len(changes) == 0 && d.site == "" {
					fmt.Fprintln(s.Err, "values and targets are compared only with --site")
				}
				return nil
			})
		},
	}
}

// differ finds the two sides.
type differ struct {
	c         *cli.Context
	s         Streams
	site, app string
	hub       *hubclient.Client
	images    render.Images // the digests of the release that a directory is compared with
	limited   bool          // the hub rendered only for the sites of the user's grants
	rendered  string        // the release that the hub rendered last

	heldBack map[string]string // why the site cannot get an app, in the last rendering
	noSite   bool              // the last local rendering did not know the site
}

var releasePattern = regexp.MustCompile(`^r-\d+$`)

func (d *differ) sides(ctx context.Context) (before, after []render.View, err error) {
	args := d.c.Args().Slice()
	if err := checkTeamCopyFlags(d.c, releasePattern.MatchString(d.c.Args().First())); err != nil {
		return nil, nil, argument.Wrong(err)
	}
	switch {
	case len(args) > 2 || (len(args) == 2 && !(releasePattern.MatchString(args[0]) && releasePattern.MatchString(args[1]))):
		return nil, nil, argument.Wrong(remedy.Wrap(errors.New("that cannot be compared"), "name one folder, or one release, or two releases, after the flags"))
	case len(args) == 2:
		if before, _, err = d.release(ctx, args[0]); err == nil {
			after, _, err = d.release(ctx, args[1])
		}
		return before, after, err
	case len(args) == 1 && releasePattern.MatchString(args[0]):
		var previous string
		if after, previous, err = d.release(ctx, args[0]); err == nil && previous != "" {
			before, _, err = d.release(ctx, previous)
		}
		return before, after, err
	}
	folder := "."
	if len(args) == 1 {
		folder = args[0]
	}
	if d.c.String("team") != "" {
		return d.teamSides(folder, d.c.String("against"))
	}
	if against := d.c.String("against"); against != "" {
		if before, err = d.folder(ctx, against, nil); err == nil {
			after, err = d.folder(ctx, folder, nil)
		}
		return before, after, err
	}
	to, err := d.sites(ctx)
	if err != nil {
		return nil, nil, err
	}
	if before, _, err = d.release(ctx, hubapi.Newest); err != nil {
		return nil, nil, err
	}
	d.images = render.ImagesOf(before)
	after, err = d.folder(ctx, folder, to)
	if apierrors.IsForbidden(err) {
		err = cmp.Or(checkPlatformCopy(folder), err)
	}
	if err != nil {
		return nil, nil, err
	}
	before, err = d.withoutTeamApps(ctx, folder, before, after)
	return before, after, err
}

// connect finds the hub when it is needed.
func (d *differ) connect() (err error) {
	if d.hub == nil {
		d.hub, err = connectHub(d.c)
	}
	return err
}

func (d *differ) release(ctx context.Context, name string) (apps []render.View, before string, err error) {
	if err := d.connect(); err != nil {
		return nil, "", err
	}
	out, err := d.hub.Rendered(ctx, name, d.site, d.app)
	d.limited, d.rendered, d.heldBack = out.Limited, out.Release, out.HeldBack
	return out.Apps, out.Before, err
}

// sites are those that the hub knows.
func (d *differ) sites(ctx context.Context) ([]render.Site, error) {
	if err := d.connect(); err != nil {
		return nil, err
	}
	list, err := d.hub.Sites(ctx, "", "")
	if err != nil {
		return nil, err
	}
	var to []render.Site
	for i := range list {
		to = append(to, hubapi.TargetOf(&list[i]))
	}
	return to, nil
}

func (d *differ) folder(ctx context.Context, folder string, to []render.Site) ([]render.View, error) {
	renderer := localRenderer(d.c)
	if d.hub != nil {
		cohorts, err := d.hub.Cohorts(ctx)
		if err != nil {
			return nil, err
		}
		renderer.Cohorts, renderer.Images = cohorts.Of, d.images
	}
	result, err := renderFolder(ctx, d.s, renderer, folder, to, render.Index{}, d.c.String("output"))
	if err != nil {
		return nil, err
	}
	_, known := result.Sites[d.site]
	d.heldBack, d.noSite = result.HeldBack(d.site), !known
	return result.Views(d.site, d.app)
}
