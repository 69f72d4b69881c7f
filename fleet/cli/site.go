package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"sort"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/urfave/cli/v2"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/enrol"
	"github.com/atollhq/atoll/fleet/internal/hubapi"
	"github.com/atollhq/atoll/pkg/argument"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
	"github.com/atollhq/atoll/pkg/remedy"
)

var sitesResource = api.InventoryVersion.WithResource("sites")

func fleetSite(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "site",
		Usage: "add, list, approve and revoke sites",
		Subcommands: []*cli.Command{
			siteAdd(s), siteList(s), siteShow(s), siteWaiting(s), siteApprove(s), siteRevoke(s), siteDelete(s),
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
			return nil, argument.Wrong(remedy.Wrap(fmt.Errorf("%q is no pair", w), "write it like region=south"))
		}
		out[k] = v
	}
	return out, nil
}

func siteAdd(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "add",
		Usage:     "declare a site and print the token that lets it in, and the line that installs its boxes",
		ArgsUsage: "NAME",
		Description: "The token is shown once. The same line installs each of the site's boxes.\n\n" +
			"Examples:\n\n   atoll fleet site add store-0421 --label region=south --timezone America/Chicago\n   atoll fleet site add store-0422 --variable tills=4 --variable name=\"Main St\"",
		Flags: hubFlags(
			&cli.StringSliceFlag{Name: "label", Usage: "key=value, by which apps choose sites"},
			&cli.StringSliceFlag{Name: "variable", Usage: "key=value, filled into the apps of the site; 12 and true are a number and a truth value, \"12\" is text"},
			&cli.IntFlag{Name: "servers", Usage: "how many boxes form the site: 1, 3 or 5; 0 when they have a token of their own, and need one for the hub", Value: 3},
			&cli.StringFlag{Name: "timezone", Usage: "of the shop, like America/Chicago"},
			&cli.DurationFlag{Name: "expires", Usage: "how long the token lets the site in; 0 is for ever", Value: 30 * 24 * time.Hour},
			outputFlag(allFormats),
		),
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
			wish := hubapi.NewToken{Site: name}
			if d := c.Duration("expires"); d > 0 {
				wish.Expires = time.Now().Add(d).UTC()
			}
			if added.SiteToken, err = forBoxes(&wish, c.Int("servers")); err != nil {
				return err
			}
			h, err := connectHub(c)
			if err != nil {
				return err
			}
			content, err := runtime.DefaultUnstructuredConverter.ToUnstructured(site)
			if err != nil {
				return err
			}
			if _, err := h.objects.Resource(sitesResource).Create(c.Context, &unstructured.Unstructured{Object: content}, metav1.CreateOptions{}); err != nil {
				return fmt.Errorf("add site %s: %w", name, err)
			}
			if err := h.do(c.Context, http.MethodPost, "/v1/enrol-tokens", wish, &added.MadeToken); err != nil {
				return remedy.Wrap(fmt.Errorf("site %s was added, but has no token: %w", name, err), "atoll fleet token create --site %s", name)
			}
			return printAs(s, c.String("output"), added, func(w io.Writer) error { return printToken(w, s.Err, added) })
		},
	}
}

// addedSite is what a new site needs: the token by which the hub knows it, and the one of which that was made, by which its boxes know each other.
// They need the second alone, and the hub does not see it.
type addedSite struct {
	hubapi.MadeToken
	SiteToken string `json:"siteToken,omitempty"`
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

// typed reads a value as a person means it: 4 and true are a number and a truth value; 0421, "4" and everything else are text.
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

// forBoxes makes the token with which blank boxes find each other, and makes wish ask for the hub's token that they make of it. Without servers
// there is none: the boxes have one already.
//
// That of a group is the same for many shops: each has a LAN of its own, and there the boxes form the site. It must not be good for longer than
// the hub takes it, for it lets a box into the site of any of these shops.
func forBoxes(wish *hubapi.NewToken, servers int) (siteToken string, err error) {
	if servers == 0 {
		return "", nil
	}
	name, expires := wish.Site, time.Time{}
	if name == "" && !wish.Expires.IsZero() {
		expires = wish.Expires.Add(time.Hour - 1).Truncate(time.Hour) // the form has hours
		wish.Expires = expires
	}
	if name == "" || len(name) > 40 || strings.Contains(name, ".") { // the hub knows the name, the boxes need none
		name = enrol.Nameless
	}
	boxes, err := sitetoken.Generate(name, servers, expires)
	if err != nil {
		return "", argument.Wrong(err)
	}
	wish.Text = enrol.FromSiteToken(boxes.Full())
	return boxes.Full(), nil
}

// printToken prints the token alone for programs, and to people the line that a box needs.
func printToken(w, toPeople io.Writer, made addedSite) error {
	variable, token, where := "ATOLL_TOKEN", made.SiteToken, "On each box of the site:"
	switch {
	case token == "":
		variable, token, where = "ATOLL_HUB_TOKEN", made.Text, "On each box of a site that has formed, or has a site token:"
	case made.Site == "":
		where = "On each box of each shop:"
	}
	fmt.Fprintln(toPeople, "This is shown only now.", where)
	fmt.Fprintf(toPeople, "\n   curl -fsSL --cacert hub-ca.crt %s/install.sh | sudo %s=%s sh -\n\n", made.URL, variable, token)
	if made.Site == "" {
		fmt.Fprintf(toPeople, "Sites get names such as %s-7k2m-9xqd. To choose one, add ATOLL_HUB_SITE=store-0421 after sudo, on all boxes of that shop.\n",
			cmp.Or(made.Labels["group"], enrol.Nameless))
	}
	if made.Site == "" && made.SiteToken != "" {
		fmt.Fprintln(toPeople, "Boxes find each other on the LAN: each shop needs one of its own. Shops with another number of boxes need another token: --servers.")
	}
	fmt.Fprintf(toPeople, "hub-ca.crt is DATA-DIR/server/tls/server-ca.crt of the hub. Where a public authority has signed the certificate at that address, leave out --cacert.\n")
	_, err := fmt.Fprintln(w, token)
	return err
}

// listAll reads all pages of a resource.
func listAll(ctx context.Context, client dynamic.Interface, resource schema.GroupVersionResource, o metav1.ListOptions) ([]unstructured.Unstructured, error) {
	o.Limit = 2500
	var all []unstructured.Unstructured
	for {
		page, err := client.Resource(resource).List(ctx, o)
		if err != nil {
			return nil, fmt.Errorf("list %s: %w", resource.Resource, err)
		}
		all = append(all, page.Items...)
		if o.Continue = page.GetContinue(); o.Continue == "" {
			return all, nil
		}
	}
}

func asSites(items []unstructured.Unstructured) ([]api.Site, error) {
	out := make([]api.Site, len(items))
	for i := range items {
		if err := runtime.DefaultUnstructuredConverter.FromUnstructured(items[i].Object, &out[i]); err != nil {
			return nil, fmt.Errorf("read site %s: %w", items[i].GetName(), err)
		}
	}
	return out, nil
}

func siteList(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "list",
		Usage:       "list sites",
		Description: "Examples:\n\n   atoll fleet site list -l region=south\n   atoll fleet site list -o json",
		Flags: hubFlags(
			&cli.StringFlag{Name: "selector", Aliases: []string{"l"}, Usage: "labels, such as region=south,!lab"},
			&cli.StringFlag{Name: "phase", Usage: "Pending, Connected, Away or Revoked"},
			outputFlag(allFormats),
		),
		Action: func(c *cli.Context) error {
			h, err := connectHub(c)
			if err != nil {
				return err
			}
			o := metav1.ListOptions{LabelSelector: c.String("selector")}
			if p := c.String("phase"); p != "" {
				o.FieldSelector = "status.phase=" + p
			}
			items, err := listAll(c.Context, h.objects, sitesResource, o)
			if err != nil {
				return err
			}
			list, err := asSites(items)
			if err != nil {
				return err
			}
			return printAs(s, c.String("output"), list, func(w io.Writer) error {
				tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
				fmt.Fprintln(tw, "SITE\tPHASE\tRELEASE\tAPPS\tLABELS\tMESSAGE")
				for i := range list {
					st := list[i].Status
					fmt.Fprintf(tw, "%s\t%s\t%s\t%s\t%s\t%s\n", list[i].Name, st.Phase, onTheWay(st), ofAll(st.Apps), joinPairs(list[i].Labels), st.Message)
				}
				return tw.Flush()
			})
		},
	}
}

func onTheWay(st api.SiteStatus) string {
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
}

func siteShow(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "show",
		Usage:       "tell how one site and each of its apps is doing",
		ArgsUsage:   "NAME",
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
			o, err := h.objects.Resource(sitesResource).Get(c.Context, name, metav1.GetOptions{})
			if err != nil {
				return err
			}
			one, err := asSites([]unstructured.Unstructured{*o})
			if err != nil {
				return err
			}
			var apps struct{ Items []wire.AppStatus }
			if err := h.do(c.Context, http.MethodGet, "/v1/sites/"+url.PathEscape(name)+"/apps", nil, &apps); err != nil {
				return err
			}
			d := siteDetails{one[0], apps.Items}
			return printAs(s, c.String("output"), d, func(w io.Writer) error {
				st := d.Site.Status
				fmt.Fprintf(w, "%s: %s, release %s\n", name, st.Phase, onTheWay(st))
				tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
				fmt.Fprintln(tw, "APP\tSTATE\tBUNDLE\tOBJECTS\tSINCE\tWHY")
				for _, a := range d.Apps {
					fmt.Fprintf(tw, "%s\t%s\t%s\t%d\t%s\t%s\n", a.Name, a.State, a.Bundle.Short(), a.Objects, a.Since.Format(time.RFC3339), a.Text)
				}
				return tw.Flush()
			})
		},
	}
}

func siteWaiting(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "waiting",
		Usage:       "list sites that asked to be let in without a token",
		Description: "Example:\n\n   atoll fleet site waiting",
		Flags:       hubFlags(outputFlag(allFormats)),
		Action: func(c *cli.Context) error {
			h, err := connectHub(c)
			if err != nil {
				return err
			}
			var list struct{ Items []enrol.Waiting }
			if err := h.do(c.Context, http.MethodGet, "/v1/waiting", nil, &list); err != nil {
				return err
			}
			return printAs(s, c.String("output"), list.Items, func(w io.Writer) error {
				tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
				fmt.Fprintln(tw, "CODE\tWISH\tNODE\tFROM\tSINCE\tAPPROVED AS\tNOTE")
				for _, x := range list.Items {
					fmt.Fprintf(tw, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", x.ID, x.Wish, x.Node, x.From, x.Since.Format(time.RFC3339), x.Site, x.Note)
				}
				return tw.Flush()
			})
		},
	}
}

func siteApprove(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "approve",
		Usage:       "let a waiting site in; compare the code with the one that the box shows",
		ArgsUsage:   "CODE",
		Description: "Example:\n\n   atoll fleet site approve --site store-0421 --label region=south abcd-efgh",
		Flags: hubFlags(
			&cli.StringFlag{Name: "site", Usage: "its name"},
			&cli.StringSliceFlag{Name: "label", Usage: "key=value"},
		),
		Action: func(c *cli.Context) error {
			code, err := oneArgument(c, "code")
			if err != nil {
				return err
			}
			if c.String("site") == "" {
				return argument.Wrong(remedy.Wrap(errors.New("the site has no name"), "add --site NAME"))
			}
			labels, err := pairs(c.StringSlice("label"))
			if err != nil {
				return err
			}
			h, err := connectHub(c)
			if err != nil {
				return err
			}
			if err := h.do(c.Context, http.MethodPost, "/v1/waiting/"+url.PathEscape(code)+"/approve", hubapi.Approval{Site: c.String("site"), Labels: labels}, nil); err != nil {
				return err
			}
			fmt.Fprintf(s.Err, "%s may come in; it asks again within seconds\n", c.String("site"))
			return nil
		},
	}
}

func siteRevoke(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "revoke",
		Usage:     "put the key of a site out and end its connection, such as after a theft",
		ArgsUsage: "NAME",
		Description: "The site keeps running what it runs. To let it in again, make a new token for it.\n\n" +
			"If it came with the token of a group, that ends too, for it is saved on the boxes. Sites that are in stay; others that show it wait for an approval.\n\n" +
			"Examples:\n\n   atoll fleet site revoke store-0421 --reason stolen --yes\n   atoll fleet site revoke store-0422 --reason rebuilt --keep-token --yes",
		Flags: hubFlags(
			&cli.StringFlag{Name: "reason", Usage: "for the audit log, and shown to the site"},
			&cli.BoolFlag{Name: "keep-token", Usage: "let the token of its group go on: the boxes are in good hands"},
			&cli.BoolFlag{Name: "yes", Usage: "do not ask"},
		),
		Action: func(c *cli.Context) error {
			name, err := oneArgument(c, "site")
			if err != nil {
				return err
			}
			if !c.Bool("yes") {
				return argument.Wrong(remedy.Wrap(fmt.Errorf("the hub would not reach %s any more, until it comes with a new token", name), "say --yes if that is meant"))
			}
			h, err := connectHub(c)
			if err != nil {
				return err
			}
			var done hubapi.Revoked
			wish := hubapi.Revocation{Reason: c.String("reason"), KeepToken: c.Bool("keep-token")}
			if err := h.do(c.Context, http.MethodPost, "/v1/sites/"+url.PathEscape(name)+"/revoke", wish, &done); err != nil {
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

// mostLetIn is how many sites are listed that came with a token.
const mostLetIn = 20

// printEnded tells who else came with the token that a revoked site had: a thief may have been faster.
func printEnded(w io.Writer, site string, t enrol.Token) {
	fmt.Fprintf(w, "Token %s, with which it came, has ended: who shows it now waits for `atoll fleet site approve`.\n", t.ID)
	others := slices.DeleteFunc(t.Uses, func(u enrol.Use) bool { return u.Site == site })
	if len(others) == 0 {
		return
	}
	slices.Reverse(others)
	fmt.Fprintln(w, "It has let in these too, the newest first. Revoke those that you do not know:")
	for _, u := range others[:min(len(others), mostLetIn)] {
		fmt.Fprintf(w, "   %s  %s\n", u.At.Format(time.RFC3339), u.Site)
	}
	if more := len(others) - mostLetIn; more > 0 {
		fmt.Fprintf(w, "   and %d before; atoll fleet token list -o json has them all\n", more)
	}
}

func siteDelete(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "delete",
		Usage:       "forget a site: its labels, variables, key and states",
		ArgsUsage:   "NAME",
		Description: "What runs on the site keeps running. A site that a repository declares comes back with the next push.\n\nExample:\n\n   atoll fleet site delete --yes store-0421",
		Flags:       hubFlags(&cli.BoolFlag{Name: "yes", Usage: "do not ask"}),
		Action: func(c *cli.Context) error {
			name, err := oneArgument(c, "site")
			if err != nil {
				return err
			}
			if !c.Bool("yes") {
				return argument.Wrong(remedy.Wrap(errors.New("the site's labels, variables, key and states would be lost"), "say --yes if that is meant"))
			}
			h, err := connectHub(c)
			if err != nil {
				return err
			}
			if err := h.objects.Resource(sitesResource).Delete(c.Context, name, metav1.DeleteOptions{}); err != nil {
				return err
			}
			fmt.Fprintf(s.Err, "%s is forgotten\n", name)
			return nil
		},
	}
}
