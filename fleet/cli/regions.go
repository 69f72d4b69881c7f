package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

func regionFlag() cli.Flag {
	return &cli.StringFlag{Name: "region", Usage: "run the command at this region of the hub"}
}

func fleetHub(s Streams) *cli.Command {
	order := func() cli.Flag {
		return &cli.IntFlag{Name: "order", Usage: "place in rollouts, from 1 to 1000; regions with the same number go together", DefaultText: "last, or unchanged"}
	}
	return &cli.Command{
		Name:  "hub",
		Usage: "manage the regional hubs under this hub",
		Subcommands: []*cli.Command{
			{
				Name:      "add",
				Usage:     "add a region, and print the token for its hub",
				ArgsUsage: "NAME",
				Description: "Only the token goes to standard output. The region's hub needs it at every start.\n\n" +
					"Examples:\n\n   atoll fleet hub add europe > europe.token\n   atoll fleet hub add --order 2 asia > asia.token",
				Flags: hubFlags(order(), outputFlag(allFormats)),
				Action: withHubAndName("region", func(c *cli.Context, h *hubclient.Client, name string) error {
					added, err := h.AddRegion(c.Context, regionapi.NewRegion{Name: name, Order: c.Int("order")})
					if err != nil {
						return err
					}
					return printChangedRegion(c, s, added)
				}),
			},
			{
				Name:        "list",
				Usage:       "list the regions, in the order of rollouts",
				Description: "Example:\n\n   atoll fleet hub list",
				Flags:       hubFlags(outputFlag(listFormats)),
				Action: withHub(func(c *cli.Context, h *hubclient.Client) error {
					list, err := h.Regions(c.Context)
					if err != nil {
						return err
					}
					return printList(c, s, "REGION\tORDER\tSTATE\tSITES\tRELEASE\tROLE\tVERSION\tURL\tPROBLEM", list, func(r regionapi.Region) []any {
						return []any{r.Name, r.Order, r.State, r.Sites, r.Release, r.Role, wire.OneLine(r.Version), wire.OneLine(r.URL), regionProblem(r)}
					})
				}),
			},
			{
				Name:        "set",
				Usage:       "change a region's place in rollouts, or replace its token",
				ArgsUsage:   "NAME",
				Description: "Examples:\n\n   atoll fleet hub set --order 1 asia\n   atoll fleet hub set --new-token asia > asia.token",
				Flags: hubFlags(order(), &cli.BoolFlag{Name: "new-token", Usage: "print a new token; the old one stops working at once"},
					outputFlag(allFormats)),
				Action: withHubAndName("region", func(c *cli.Context, h *hubclient.Client, name string) error {
					change := regionapi.Change{Order: c.Int("order"), NewToken: c.Bool("new-token")}
					if change == (regionapi.Change{}) {
						return argument.Wrong(remedy.Wrap(errors.New("there is nothing to change"), "add --order NUMBER or --new-token"))
					}
					changed, err := h.ChangeRegion(c.Context, name, change)
					if err != nil {
						return err
					}
					return printChangedRegion(c, s, changed)
				}),
			},
			{
				Name:        "remove",
				Usage:       "remove a region; its hub and its sites keep running",
				ArgsUsage:   "NAME",
				Description: "The region's token stops working, and its sites leave this hub's lists.\n\nExample:\n\n   atoll fleet hub remove europe",
				Flags:       hubFlags(),
				Action: withHubAndName("region", func(c *cli.Context, h *hubclient.Client, name string) error {
					if err := h.RemoveRegion(c.Context, name); err != nil {
						return err
					}
					_, err := fmt.Fprintf(s.Out, "Region %s is removed. Its hub takes pushes again once it is started without --parent.\n", name)
					return err
				}),
			},
		},
	}
}

func printChangedRegion(c *cli.Context, s Streams, r regionapi.Changed) error {
	return printAs(s, c.String("output"), r, func(w io.Writer) error {
		fmt.Fprintf(s.Err, "Region %s is number %d in rollouts.\n", r.Name, r.Order)
		if r.Token == "" {
			return nil
		}
		fmt.Fprintf(s.Err, "Save the token in a file, and start the region's hub with --parent %s --parent-token-file FILE\n", r.ParentURL)
		_, err := fmt.Fprintln(w, r.Token)
		return err
	})
}

func regionProblem(r regionapi.Region) string {
	switch r.State {
	case regionapi.Pending:
		return cmp.Or(r.Problem, "has never connected")
	case regionapi.Unknown:
		return cmp.Or(r.Problem, "does not reach this hub") + "; last heard " + r.Heard.Format(time.RFC3339)
	}
	return r.Problem
}

func unknownSites(st hubapi.Status) string {
	if n := st.Sites[sites.PhaseUnknown]; n > 0 {
		return fmt.Sprintf(", %d unknown", n)
	}
	return ""
}

// printRegions counts the regions, and names those that need a person.
func printRegions(w io.Writer, regions []regionapi.Region) {
	if len(regions) == 0 {
		return
	}
	count := map[string]int{}
	for _, r := range regions {
		count[r.State]++
	}
	fmt.Fprintf(w, "%s: %d connected, %d offline, %d never connected\n", prose.Count(len(regions), "region"),
		count[regionapi.Connected], count[regionapi.Unknown], count[regionapi.Pending])
	for _, r := range regions {
		if problem := regionProblem(r); problem != "" {
			fmt.Fprintf(w, "region %s: %s\n", r.Name, problem)
		}
	}
}

func printParent(w io.Writer, p *regionapi.Parent) {
	switch {
	case p == nil:
	case p.Problem == "":
		fmt.Fprintf(w, "region %s of %s: connected\n", p.Region, p.URL)
	default:
		fmt.Fprintf(w, "region %s of %s: not connected, so no release arrives: %s\n", p.Region, p.URL, p.Problem)
		if p.Remedy != "" {
			fmt.Fprintf(w, "  try: %s\n", p.Remedy)
		}
	}
}

// hubKeys returns the public keys of a hub and its regions.
func hubKeys(s Streams, r hubapi.Recipient) []string {
	keys := []string{r.Recipient}
	for _, name := range slices.Sorted(maps.Keys(r.Regions)) {
		if key := r.Regions[name]; key != "" {
			keys = append(keys, key)
		} else if r.Team != "" {
			fmt.Fprintf(s.Err, "Warning: region %s has no release with team %s yet, so its key is missing, and it cannot open what is encrypted now.\n", name, r.Team)
		} else {
			fmt.Fprintf(s.Err, "Warning: region %s has never connected, so its key is missing, and it cannot open what is encrypted now.\n", name)
		}
	}
	return keys
}

// siteWithApps reads a site and its apps. A region's site is read at the region, and from the parent's copy if that fails.
func siteWithApps(ctx context.Context, s Streams, h *hubclient.Client, name string) (*api.Site, []wire.AppStatus, error) {
	site, err := h.Site(ctx, name)
	if err != nil {
		return nil, nil, err
	}
	if site.Status.Phase == sites.PhaseUnknown {
		return site, nil, nil
	}
	if region := sites.RegionOf(site); region != "" {
		whole, err := h.RegionSite(ctx, region, name)
		if err != nil {
			fmt.Fprintf(s.Err, "Warning: the apps and devices are not shown: %v\n", err)
			return site, nil, nil
		}
		whole.Labels, whole.Status.Hub = site.Labels, site.Status.Hub
		site = whole
	}
	apps, err := h.SiteApps(ctx, name)
	return site, apps, err
}

func printRegionOf(w io.Writer, site *api.Site) {
	switch region := sites.RegionOf(site); {
	case site.Status.Phase == sites.PhaseUnknown:
		fmt.Fprintf(w, "Region %s does not reach this hub. What follows is from its last report.\n", region)
	case region != "":
		fmt.Fprintf(w, "Region: %s\n", region)
	}
}
