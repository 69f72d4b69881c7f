package cli

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/urfave/cli/v2"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/internal/window"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/printable"
	"github.com/atollhq/atoll/internal/prose"
)

func fleetWindow(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "window",
		Usage: "inspect maintenance windows and freezes",
		Subcommands: []*cli.Command{{
			Name:  "list",
			Usage: "list windows and freezes, and count the sites that each selects",
			Description: "Declare windows in fleet.yaml, or create Window objects with kubectl. Times are in each site's own time zone.\n\n" +
				"Example:\n\n   atoll fleet window list",
			Flags: hubFlags(outputFlag(allFormats)),
			Action: func(c *cli.Context) error {
				h, err := connectHub(c)
				if err != nil {
					return err
				}
				windows, err := h.Windows(c.Context)
				if err != nil {
					return err
				}
				return printAs(s, c.String("output"), windows, func(w io.Writer) error {
					sites, err := h.Sites(c.Context, "", "")
					if err != nil {
						return err
					}
					return printWindows(w, windows, sites)
				})
			},
		}},
	}
}

func printWindows(out io.Writer, windows []api.Window, sites []api.Site) error {
	tw := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "NAME\tKIND\tDAYS\tHOURS\tDATES\tSELECTOR\tSITES\tDECLARED IN\tAPPS")
	noZone := map[string]bool{}
	for i := range windows {
		w, selector, selected := &windows[i], labels.Everything(), 0
		if w.Spec.Selector != nil {
			var err error
			if selector, err = metav1.LabelSelectorAsSelector(w.Spec.Selector); err != nil {
				return fmt.Errorf("window %s: %w", w.Name, err)
			}
		}
		for j := range sites {
			if site := &sites[j]; selector.Matches(labels.Set(site.Labels)) {
				if selected++; site.Spec.TimeZone == "" {
					noZone[site.Name] = true
				}
			}
		}
		origin := "API"
		if w.Labels[api.LabelDeclared] != "" {
			origin = repo.FleetFile
		}
		printable.Rowf(tw, "%s\t%s\t%s\t%s\t%s\t%s\t%d\t%s\t%s\n", w.Name, w.Spec.Kind, cmp.Or(strings.Join(w.Spec.Days, ","), "all"),
			span(w.Spec.From, w.Spec.To), span(w.Spec.FirstDay, w.Spec.LastDay), cmp.Or(selector.String(), "all"), selected, origin,
			window.DescribeApps(repo.WindowRule(w)))
	}
	if err := tw.Flush(); err != nil || len(noZone) == 0 {
		return err
	}
	_, err := fmt.Fprintf(out, "\n%s %s no time zone, so these times apply there in UTC\n", prose.Count(len(noZone), "site"), prose.Pick(len(noZone), "has", "have"))
	return err
}

// span writes a range of which either end may be open.
func span(from, to string) string {
	if from+to == "" {
		return "all"
	}
	return from + ".." + to
}

func rolloutOverride(s Streams) *cli.Command {
	const usage = "in an emergency, activate the release regardless of windows, freezes, sites' holds and metered uplinks (admin only)"
	return rolloutSteer(s, "override", usage, func(r *api.Rollout, c *cli.Context) (hubapi.Steering, string, error) {
		switch {
		case c.Bool("end"):
			return hubapi.Steering{Override: new(false)}, "windows, freezes and holds apply again", nil
		case r.Spec.Hold || r.Spec.Undo != "":
			return hubapi.Steering{Override: new(true)}, "overrides windows, freezes and holds once it is resumed", nil
		}
		return hubapi.Steering{Override: new(true)}, "overrides windows, freezes and holds; its waves still apply", nil
	}, &cli.BoolFlag{Name: "end", Usage: "end the override"})
}

// printWaits adds to the status how many sites stage a release, wait to activate one, or are on hold.
func printWaits(w io.Writer, st hubapi.Status) {
	if st.Staging+st.Staged+st.OnHold > 0 {
		fmt.Fprintf(w, "%s staging, %d staged and waiting, %d on hold\n", prose.Count(st.Staging, "site"), st.Staged, st.OnHold)
	}
	if n := st.Ahead; n > 0 {
		fmt.Fprintf(w, "%s ahead of the hub's backup, and counted under the release of that time\n", prose.Count(n, "site"))
	}
	if n := st.Metered; n > 0 {
		fmt.Fprintf(w, "%s on the backup link (see `atoll fleet alerts`)\n", prose.Count(n, "site"))
	}
	for _, hold := range st.Holds {
		fmt.Fprintf(w, "%s is on hold: %s\n", hold.Site, hold.Message)
	}
}
