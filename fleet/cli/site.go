package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"sort"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/urfave/cli/v2"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/link/siterekey"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/printable"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
)

func fleetSite(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "site",
		Usage: "add, list, approve, revoke, restore and fail over sites",
		Subcommands: []*cli.Command{
			siteAdd(s), siteImport(s), siteList(s), siteShow(s), siteWaiting(s), siteApprove(s), siteRevoke(s), siteDelete(s),
			siteRestore(s), siteFailover(s), siteFailback(s), siteBackups(s), siteDiagnose(s), siteReboot(s), siteRecover(s), siteRekey(s),
			siteMove(s), siteHistory(s), siteUnlock(s),
		},
	}
}

// oneArgument returns the only argument of a command.
func oneArgument(c *cli.Context, what string) (string, error) {
	if c.NArg() != 1 {
		return "", argument.Wrong(remedy.Wrap(fmt.Errorf("name one %s", what), "see `%s --help`", c.Command.HelpName))
	}
	return c.Args().First(), nil
}

// pairs reads key=value.
func pairs(words []string) (map[string]string, error) {
	out := map[string]string{}
	for _, w := range words {
		k, v, ok := strings.Cut(w, "=")
		if !ok || k == "" {
			return nil, argument.Wrong(remedy.Wrap(fmt.Errorf("%q is not a key=value pair", w), "write it like region=south"))
		}
		out[k] = v
	}
	return out, nil
}

func siteAdd(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "add",
		Usage:     "create a site, and print its token and the command that installs its nodes",
		ArgsUsage: "NAME",
		Description: "The token is shown once. Run the same install command on every node of the site.\n\n" +
			"Examples:\n\n   atoll fleet site add store-0421 --label region=south --timezone America/Chicago\n   atoll fleet site add store-0422 --variable tills=4 --variable name=\"Main St\"",
		Flags: hubFlags(installFlags(
			&cli.StringSliceFlag{Name: "label", Usage: "site label, key=value, that apps and waves select by; repeatable"},
			&cli.StringSliceFlag{Name: "variable", Usage: "site variable, key=value; 12 is an integer, true a boolean, \"12\" a string; repeatable"},
			&cli.IntFlag{Name: "servers", Usage: "number of server nodes: 1, 3 or 5; 0 creates only a hub token, for nodes that already have a site token", Value: 3},
			&cli.StringFlag{Name: "timezone", Usage: "the site's IANA time zone, such as America/Chicago"},
			&cli.DurationFlag{Name: "expires", Usage: "how long the token can enroll the site; 0 never expires", Value: 30 * 24 * time.Hour},
			outputFlag(allFormats),
		)...),
		Action: func(c *cli.Context) error {
			name, err := oneArgument(c, "site")
			if err != nil {
				return err
			}
			site, err := siteOf(c, name)
			if err != nil {
				return err
			}
			var added addedSite
			if added.Settings, err = givenSettings(c, nil); err != nil {
				return err
			}
			request := hubapi.NewToken{Site: name}
			if d := c.Duration("expires"); d > 0 {
				request.Expires = time.Now().Add(d).UTC()
			}
			if added.SiteToken, err = newSiteToken(&request, c.Int("servers")); err != nil {
				return err
			}
			h, err := connectHub(c)
			if err != nil {
				return err
			}
			if added.MadeToken, err = h.AddSite(c.Context, site, request); err != nil {
				return err
			}
			return printAs(s, c.String("output"), added, func(w io.Writer) error { return printToken(w, s.Err, added) })
		},
	}
}

// addedSite holds the hub's enrolment token and the site token from which it is derived. Nodes need only the site
// token, and the hub never sees that.
type addedSite struct {
	hubapi.MadeToken
	SiteToken string `json:"siteToken,omitempty"`
	// Settings go into the install command.
	Settings *api.SiteNodeSettings `json:"settings,omitempty"`
}

func siteOf(c *cli.Context, name string) (*api.Site, error) {
	labels, err := pairs(c.StringSlice("label"))
	if err != nil {
		return nil, err
	}
	given, err := pairs(c.StringSlice("variable"))
	if err != nil {
		return nil, err
	}
	site := &api.Site{TypeMeta: metav1.TypeMeta{APIVersion: api.InventoryVersion.String(), Kind: "Site"}}
	site.Name, site.Labels, site.Spec.TimeZone = name, labels, c.String("timezone")
	for k, text := range given {
		if site.Spec.Variables == nil {
			site.Spec.Variables = map[string]api.Value{}
		}
		site.Spec.Variables[k] = typed(text)
	}
	return site, nil
}

// typed parses a variable: 4 is an integer and true a boolean; 0421, "4" and everything else are strings.
func typed(text string) api.Value {
	if n, err := strconv.ParseInt(text, 10, 64); err == nil && strconv.FormatInt(n, 10) == text {
		return api.ValueOf(n)
	}
	if text == "true" || text == "false" {
		return api.ValueOf(text == "true")
	}
	if quoted, err := strconv.Unquote(text); err == nil && strings.HasPrefix(text, `"`) {
		text = quoted
	}
	return api.ValueOf(text)
}

// newSiteToken generates the token with which new nodes find each other, and sets the derived enrolment token in
// request. With zero servers it generates none, because the nodes already have one.
//
// A group's token is shared by many sites, each on its own LAN. It admits a node to any of them, so it must not outlive
// the enrolment token.
func newSiteToken(request *hubapi.NewToken, servers int) (siteToken string, err error) {
	if servers == 0 {
		return "", nil
	}
	name, expires := request.Site, time.Time{}
	if name == "" && !request.Expires.IsZero() {
		expires = request.Expires.Add(time.Hour - 1).Truncate(time.Hour) // the form has hours
		request.Expires = expires
	}
	if name == "" || len(name) > 40 || strings.Contains(name, ".") { // the hub knows the name, the nodes do not need it
		name = enrol.Nameless
	}
	token, err := sitetoken.Generate(name, servers, expires)
	if err != nil {
		return "", argument.Wrong(err)
	}
	request.Text = enrol.FromSiteToken(token.Full())
	return token.Full(), nil
}

// printToken prints the token to w, for scripts, and the install command to hints.
func printToken(w, hints io.Writer, made addedSite) error {
	variable, token, where := "ATOLL_TOKEN", made.SiteToken, "Run on each node of the site:"
	switch {
	case token == "":
		variable, token, where = "ATOLL_HUB_TOKEN", made.Text, "Run on each node of a site that has already formed or has a site token:"
	case made.Site == "":
		where = "Run on each node of each site:"
	}
	fmt.Fprintln(hints, "The token is shown only once.", where)
	script := made.URL + "/install.sh"
	if strings.Contains(script, "[") { // a shell takes an IPv6 address for a pattern, and zsh refuses one without a match
		script = "'" + script + "'"
	}
	// sudo logs its arguments and the variables that it is given, so the token travels with the script.
	fmt.Fprintf(hints, "\n   { echo export %s=%s; curl -fsSL --cacert hub-ca.crt %s; } | sudo %s\n\n", variable, token, script, installerCall(made.Settings))
	printUnclear(hints, made.Settings)
	if made.Site == "" {
		fmt.Fprintf(hints, "Sites get names such as %s-7k2m-9xqd. To choose one, add ATOLL_HUB_SITE=store-0421 after sudo, on every node of that site.\n",
			cmp.Or(made.Labels["group"], enrol.Nameless))
	}
	if made.Site == "" && made.SiteToken != "" {
		fmt.Fprintln(hints, "Nodes discover each other on the LAN, so each site needs its own LAN. Sites with another number of servers need another token: see --servers.")
	}
	fmt.Fprintf(hints, "hub-ca.crt is a copy of DATA-DIR/server/tls/server-ca.crt on the hub. If a public CA signed the hub's certificate, omit --cacert.\n")
	_, err := fmt.Fprintln(w, token)
	return err
}

func siteList(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "list",
		Usage:       "list sites",
		Description: "Examples:\n\n   atoll fleet site list -l region=south\n   atoll fleet site list --image shop/pos:1.4\n   atoll fleet site list -o json",
		Flags: hubFlags(
			cmdline.Selector("the sites to list"),
			&cli.StringFlag{Name: "phase", Usage: "only sites in this phase: Pending, Connected, Away (offline), Revoked or Unknown (its region is cut off)"},
			&cli.StringFlag{Name: "image", Usage: "only sites that run this image: a repository, a tag, repository:tag or a digest"},
			&cli.BoolFlag{Name: "unencrypted", Usage: "only sites with nodes whose disks atoll does not encrypt, with the names of those nodes"},
			outputFlag(listFormats),
		),
		Action: func(c *cli.Context) error {
			phase, err := parsePhase(c.String("phase"))
			if err != nil {
				return err
			}
			h, err := connectHub(c)
			if err != nil {
				return err
			}
			list, err := h.Sites(c.Context, c.String("sites"), phase)
			if err == nil && c.IsSet("image") {
				list, err = runningImage(c.Context, s.Err, h, list, c.String("image"))
			}
			if err != nil {
				return err
			}
			if c.Bool("unencrypted") {
				return printUnencrypted(c, s, list)
			}
			return printList(c, s, "SITE\tPHASE\tRELEASE\tAPPS\tBACKUP\tLABELS\tMESSAGE", list, func(site api.Site) []any {
				st := site.Status
				return []any{site.Name, st.Phase, onTheWay(st), ofAll(st.Apps), backupColumn(st.Storage), joinPairs(site.Labels), siteMessage(&st)}
			})
		},
	}
}

func onTheWay(st api.SiteStatus) string {
	if st.Ahead() {
		return "newer than " + st.Desired
	}
	if st.Desired == "" || st.Desired == st.Current {
		return st.Current
	}
	return strings.TrimPrefix(st.Current+" -> "+st.Desired, " ")
}

func ofAll(n api.AppCounts) string {
	if n.Total == 0 {
		return ""
	}
	return fmt.Sprintf("%d/%d", n.Ready, n.Total)
}

func joinPairs(m map[string]string) string {
	var words []string
	for k, v := range m {
		words = append(words, k+"="+v)
	}
	sort.Strings(words)
	return strings.Join(words, ",")
}

// siteDetails is all that is known of one site.
type siteDetails struct {
	Site api.Site         `json:"site"`
	Apps []wire.AppStatus `json:"apps"`

	Rekey  siterekey.Status    `json:"rekey,omitzero"`
	Images map[string][]string `json:"images,omitempty"` // that run, by app
}

func siteShow(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "show",
		Usage:       "show the status of a site, its apps, nodes, devices and volumes",
		ArgsUsage:   "SITE",
		Description: "Example:\n\n   atoll fleet site show store-0421",
		Flags:       hubFlags(outputFlag(allFormats)),
		Action: func(c *cli.Context) error {
			name, err := oneArgument(c, "site")
			if err != nil {
				return err
			}
			h, err := connectHub(c)
			if err != nil {
				return err
			}
			site, apps, err := siteWithApps(c.Context, s, h, name)
			if err != nil {
				return err
			}
			rekey, _ := h.Rekey(c.Context, name) // a site that has not enrolled has no rekeys
			d := siteDetails{Site: *site, Apps: apps, Rekey: rekey}
			if len(apps) > 0 {
				if d.Images, err = h.SiteImages(c.Context, name); err != nil {
					return err
				}
			}
			return printAs(s, c.String("output"), d, func(w io.Writer) error {
				st := d.Site.Status
				fmt.Fprintf(w, "%s: %s, release %s\n", name, st.Phase, onTheWay(st))
				printRegionOf(w, site)
				printHubFindings(w, site)
				printVerdict(w, name, st.Verdict(time.Now()))
				printLink(w, &st)
				printRekey(w, rekey)
				if st.Adopted {
					fmt.Fprintf(w, "An adopted cluster: Kubernetes %s, agent %s\n", st.Kubernetes, st.Agent)
				}
				if st.Phase != api.PhaseConnected && len(d.Apps) > 0 {
					fmt.Fprintln(w, "Apps as last reported:")
				}
				tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
				fmt.Fprintln(tw, "APP\tSTATE\tBUNDLE\tIMAGES\tOBJECTS\tSINCE\tWHY")
				for _, a := range d.Apps {
					printable.Rowf(tw, "%s\t%s\t%s\t%s\t%d\t%s\t%s\n", a.Name, a.State, a.Bundle.Short(), imageTags(d.Images[a.Name]), a.Objects, a.Since.Format(time.RFC3339), a.Text)
				}
				if err := tw.Flush(); err != nil {
					return err
				}
				if err := printNodes(w, &st); err != nil {
					return err
				}
				if err := printDevices(w, &st); err != nil {
					return err
				}
				return printStorage(w, &st)
			})
		},
	}
}

func siteWaiting(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "waiting",
		Usage:       "list the sites and spare machines that wait for approval",
		Description: "Example:\n\n   atoll fleet site waiting",
		Flags:       hubFlags(outputFlag(allFormats)),
		Action: func(c *cli.Context) error {
			h, err := connectHub(c)
			if err != nil {
				return err
			}
			list, err := h.Waiting(c.Context)
			if err != nil {
				return err
			}
			return printAs(s, c.String("output"), list, func(w io.Writer) error {
				tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
				fmt.Fprintln(tw, "CODE\tREQUESTED NAME\tNODE\tFROM\tSINCE\tAPPROVED AS\tNOTE\tHARDWARE")
				for _, x := range list {
					printable.Rowf(tw, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n", x.ID, x.Wish, x.Node, x.From, x.Since.Format(time.RFC3339), x.Site, x.Note, x.Hardware)
				}
				return tw.Flush()
			})
		},
	}
}

func siteRevoke(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "revoke",
		Usage:     "revoke a site's key and disconnect the site, for example after a theft",
		ArgsUsage: "SITE",
		Description: "The site's apps keep running. To readmit the site, run `atoll fleet site rekey`, or create a new token for it.\n\n" +
			"If the site enrolled with a group token, that token is revoked too, because the nodes store it.\nEnrolled sites are unaffected; new sites that present the token wait for approval.\n\n" +
			"Examples:\n\n   atoll fleet site revoke store-0421 --reason stolen --yes\n   atoll fleet site revoke store-0422 --reason rebuilt --keep-token --yes",
		Flags: hubFlags(
			cmdline.FleetReason("reason, saved in the audit log and shown to the site"),
			&cli.BoolFlag{Name: "keep-token", Usage: "keep the group token valid; use only if the nodes are not compromised"},
			&cli.BoolFlag{Name: "yes", Usage: "confirm the operation"},
		),
		Action: func(c *cli.Context) error {
			name, err := oneArgument(c, "site")
			if err != nil {
				return err
			}
			if !c.Bool("yes") {
				return argument.Wrong(remedy.Wrap(fmt.Errorf("this disconnects %s from the hub until it enrols with a new token", name), "add --yes to confirm"))
			}
			h, err := connectHub(c)
			if err != nil {
				return err
			}
			request := hubapi.Revocation{Reason: c.String("reason"), KeepToken: c.Bool("keep-token")}
			done, err := h.Revoke(c.Context, name, request)
			if err != nil {
				return err
			}
			fmt.Fprintf(s.Err, "%s is revoked\n", name)
			if done.Ended != nil {
				printEnded(s.Err, name, *done.Ended)
			}
			return nil
		},
	}
}

// maxListedUses limits the list of sites that enrolled with a token.
const maxListedUses = 20

// printEnded lists the other sites that enrolled with a revoked site's token: a thief may already have used it.
func printEnded(w io.Writer, site string, t enrol.Token) {
	fmt.Fprintf(w, "Its group token %s is revoked too: a site that presents it now waits for `atoll fleet site approve`.\n", t.ID)
	others := slices.DeleteFunc(t.Uses, func(u enrol.Use) bool { return u.Site == site })
	if len(others) == 0 {
		return
	}
	slices.Reverse(others)
	fmt.Fprintln(w, "These sites also enrolled with that token, newest first. Revoke any that you do not recognise:")
	for _, u := range others[:min(len(others), maxListedUses)] {
		fmt.Fprintf(w, "   %s  %s\n", u.At.Format(time.RFC3339), u.Site)
	}
	if more := len(others) - maxListedUses; more > 0 {
		fmt.Fprintf(w, "   and %d more; `atoll fleet token list -o json` lists them all\n", more)
	}
}

func siteDelete(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "delete",
		Usage:       "delete a site's labels, variables, key and status from the hub",
		ArgsUsage:   "SITE",
		Description: "The site's apps keep running. The next push recreates a site that the repository declares.\n\nExample:\n\n   atoll fleet site delete --yes store-0421",
		Flags:       hubFlags(&cli.BoolFlag{Name: "yes", Usage: "confirm the operation"}),
		Action: func(c *cli.Context) error {
			name, err := oneArgument(c, "site")
			if err != nil {
				return err
			}
			if !c.Bool("yes") {
				return argument.Wrong(remedy.Wrap(errors.New("this deletes the site's labels, variables, key and status"), "add --yes to confirm"))
			}
			h, err := connectHub(c)
			if err != nil {
				return err
			}
			if err := h.DeleteSite(c.Context, name); err != nil {
				return err
			}
			fmt.Fprintf(s.Err, "%s is deleted\n", name)
			return nil
		},
	}
}
