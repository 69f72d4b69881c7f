package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"text/tabwriter"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/fleet/internal/hostorder"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/printable"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

// hostRow is a node as its site has last reported it.
type hostRow struct {
	Site   string    `json:"site"`
	Phase  api.Phase `json:"phase"`
	Node   string    `json:"node,omitempty"`
	Kernel string    `json:"kernel,omitempty"`
	// RebootPending is nil if the site cannot report it.
	RebootPending *bool               `json:"rebootPending,omitempty"`
	OlderRuncPods int                 `json:"olderRuncPods,omitempty"`
	Update        *api.SiteHostUpdate `json:"update,omitempty"`
	Note          string              `json:"note,omitempty"`
}

func hostSiteFlags(more ...cli.Flag) []cli.Flag {
	return hubFlags(append([]cli.Flag{
		&cli.StringFlag{Name: "site", Usage: "the name of one site"},
		cmdline.Selector("several sites"),
	}, more...)...)
}

func selectHostSites(c *cli.Context) (*hubclient.Client, []api.Site, error) {
	if c.Args().Present() || (c.IsSet("site") && c.IsSet("sites")) {
		return nil, nil, argument.Wrong(remedy.Wrap(errors.New("it is unclear which sites are meant"), "give either --site NAME or --sites SELECTOR, and no argument"))
	}
	h, err := connectHub(c)
	if err != nil {
		return nil, nil, err
	}
	if !c.IsSet("site") {
		sites, err := h.Sites(c.Context, c.String("sites"), "")
		return h, sites, err
	}
	site, err := h.Site(c.Context, c.String("site"))
	if err != nil {
		return nil, nil, err
	}
	return h, []api.Site{*site}, nil
}

func hostList(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "list",
		Usage: "list the nodes with their kernels and pending reboots",
		Flags: hostSiteFlags(&cli.BoolFlag{Name: "reboot-pending", Usage: "only nodes that wait for a reboot"}, outputFlag(allFormats)),
		Action: func(c *cli.Context) error {
			_, sites, err := selectHostSites(c)
			if err != nil {
				return err
			}
			rows := hostRows(sites, c.Bool("reboot-pending"))
			return printAs(s, c.String("output"), rows, func(w io.Writer) error {
				defer noteOlderRunc(s.Err, rows)
				return printHosts(w, rows)
			})
		},
	}
}

func hostRows(sites []api.Site, onlyPending bool) []hostRow {
	rows := []hostRow{}
	for _, site := range sites {
		st := site.Status
		if len(st.Nodes) == 0 {
			st.Nodes = []api.SiteNode{{}}
		}
		for _, n := range st.Nodes {
			row := hostRow{Site: site.Name, Phase: st.Phase, Node: n.Name, Kernel: n.Kernel, Update: st.HostUpdate, Note: hostorder.WhySkipped(&site, true)}
			if n.Name != "" && !st.Adopted && !st.Outdated() {
				row.RebootPending, row.OlderRuncPods = &n.RebootPending, n.OlderRuncPods
			}
			if n.RebootPending || !onlyPending {
				rows = append(rows, row)
			}
		}
	}
	return rows
}

func printHosts(w io.Writer, rows []hostRow) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "SITE\tNODE\tKERNEL\tREBOOT\tPHASE\tSITE'S LAST UPDATE")
	for _, r := range rows {
		reboot, update := "no", "-"
		if r.RebootPending == nil {
			reboot = "unknown"
		} else if *r.RebootPending {
			reboot = "pending"
		}
		if r.Update != nil {
			update = r.Update.Name + ": " + cmp.Or(r.Update.State, hostorder.Waiting)
		}
		printable.Rowf(table, "%s\t%s\t%s\t%s\t%s\t%s\n", r.Site, cmp.Or(r.Node, "-"), cmp.Or(r.Kernel, "unknown"), reboot, r.Phase, cmp.Or(r.Note, update))
	}
	return table.Flush()
}

// noteOlderRunc sums up the pods on an older runc, with the remedy.
func noteOlderRunc(w io.Writer, rows []hostRow) {
	pods, nodes := 0, 0
	for _, r := range rows {
		if r.OlderRuncPods > 0 {
			pods, nodes = pods+r.OlderRuncPods, nodes+1
		}
	}
	if pods > 0 {
		fmt.Fprintf(w, "An older runc still runs %s on %s. `atoll fleet host update` reboots those nodes in waves.\n",
			prose.Count(pods, "pod"), prose.Count(nodes, "node"))
	}
}
