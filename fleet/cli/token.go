package cli

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"text/tabwriter"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/enrol"
	"github.com/atollhq/atoll/fleet/internal/hubapi"
	"github.com/atollhq/atoll/fleet/sites"
)

func fleetToken(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "token",
		Usage: "manage the tokens with which sites enrol",
		Subcommands: []*cli.Command{
			{
				Name:  "create",
				Usage: "make a token for one site, or for many of a group",
				Description: "It prints the line for blank boxes. The one of a group is the same for all boxes of all its shops: those on one LAN form a site, which gets a name of its own.\n\n" +
					"Examples:\n\n   atoll fleet token create --site store-0421\n   atoll fleet token create --group south --uses 500 --servers 3 --expires 72h\n" +
					"   atoll fleet token create --site store-0422 --servers 0",
				Flags: hubFlags(
					&cli.StringFlag{Name: "site", Usage: "the one site that may use it"},
					&cli.StringFlag{Name: "group", Usage: "sites that come with it get the label group=..."},
					&cli.StringSliceFlag{Name: "label", Usage: "key=value, for sites that come with it"},
					&cli.IntFlag{Name: "uses", Usage: "how many sites may use it", Value: 1},
					&cli.IntFlag{Name: "servers", Usage: "how many boxes form a site: 1, 3 or 5; 0 when they have a token of their own, and need one for the hub", Value: 3},
					&cli.DurationFlag{Name: "expires", Usage: "how long it is valid, for the boxes of a group up to the next full hour; 0 is for ever", Value: 72 * time.Hour},
					&cli.StringFlag{Name: "note", Usage: "what it is for"},
					outputFlag(allFormats),
				),
				Action: func(c *cli.Context) error {
					labels, err := pairs(c.StringSlice("label"))
					if err != nil {
						return err
					}
					if g := c.String("group"); g != "" {
						labels["group"] = g
					}
					wish := hubapi.NewToken{Site: c.String("site"), Labels: labels, Uses: c.Int("uses"), Note: c.String("note")}
					if d := c.Duration("expires"); d > 0 {
						wish.Expires = time.Now().Add(d).UTC()
					}
					var made addedSite
					if made.SiteToken, err = forBoxes(&wish, c.Int("servers")); err != nil {
						return err
					}
					h, err := connectHub(c)
					if err != nil {
						return err
					}
					if err := h.do(c.Context, http.MethodPost, "/v1/enrol-tokens", wish, &made.MadeToken); err != nil {
						return err
					}
					return printAs(s, c.String("output"), made, func(w io.Writer) error { return printToken(w, s.Err, made) })
				},
			},
			{
				Name:        "list",
				Usage:       "list tokens; their secrets are not kept",
				Description: "Example:\n\n   atoll fleet token list",
				Flags:       hubFlags(outputFlag(allFormats)),
				Action: func(c *cli.Context) error {
					h, err := connectHub(c)
					if err != nil {
						return err
					}
					var list struct{ Items []enrol.Token }
					if err := h.do(c.Context, http.MethodGet, "/v1/enrol-tokens", nil, &list); err != nil {
						return err
					}
					return printAs(s, c.String("output"), list.Items, func(w io.Writer) error {
						tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
						fmt.Fprintln(tw, "ID\tSITE\tLABELS\tUSED\tEXPIRES\tBY\tNOTE")
						for _, t := range list.Items {
							fmt.Fprintf(tw, "%s\t%s\t%s\t%d/%d\t%s\t%s\t%s\n", t.ID, t.Site, joinPairs(t.Labels), len(t.Uses), t.MaxUses, endOf(t), t.By, t.Note)
						}
						return tw.Flush()
					})
				},
			},
			deleteThing(s, "token", "make a token worthless; sites that came with it stay", "/v1/enrol-tokens/"),
		},
	}
}

func endOf(t enrol.Token) string {
	if !t.Ended.IsZero() {
		return "ended " + t.Ended.Format(time.RFC3339)
	}
	return orNever(t.Expires)
}

func orNever(t time.Time) string {
	if t.IsZero() {
		return "never"
	}
	return t.UTC().Format(time.RFC3339)
}

func deleteThing(s Streams, what, usage, path string) *cli.Command {
	return &cli.Command{
		Name:        "delete",
		Usage:       usage,
		ArgsUsage:   "ID",
		Description: "Example:\n\n   atoll fleet " + what + " delete abcdefgh",
		Flags:       hubFlags(),
		Action: func(c *cli.Context) error {
			id, err := oneArgument(c, "id")
			if err != nil {
				return err
			}
			h, err := connectHub(c)
			if err != nil {
				return err
			}
			if err := h.do(c.Context, http.MethodDelete, path+url.PathEscape(id), nil, nil); err != nil {
				return err
			}
			fmt.Fprintln(s.Err, "deleted")
			return nil
		},
	}
}

func fleetUser(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "user",
		Usage: "manage the tokens of people and programs",
		Subcommands: []*cli.Command{
			{
				Name:      "create",
				Usage:     "make a token for a user; a role, or RBAC, says what the user may do",
				ArgsUsage: "NAME",
				Description: "The token works for atoll fleet login, for kubectl, and as the password of git.\n\n" +
					"Examples:\n\n   atoll fleet user create alice --role operator --sites region=south\n   atoll fleet user create --expires 720h --note CI ci-pusher\n   kubectl create clusterrolebinding alice --clusterrole atoll-fleet-editor --user alice",
				Flags: hubFlags(grantFlags(
					&cli.StringSliceFlag{Name: "group", Usage: "group of the user, for role bindings and grants"},
					&cli.DurationFlag{Name: "expires", Usage: "how long it is valid; 0 is for ever"},
					&cli.StringFlag{Name: "note", Usage: "what it is for"},
					outputFlag(allFormats),
				)...),
				Action: func(c *cli.Context) error {
					name, err := oneArgument(c, "user")
					if err != nil {
						return err
					}
					grant, err := grantOf(c, "User", name)
					if err != nil {
						return err
					}
					h, err := connectHub(c)
					if err != nil {
						return err
					}
					if grant != nil { // first: nobody is to be there without the bounds
						if err := makeGrant(c.Context, h, grant); err != nil {
							return err
						}
					}
					var made hubapi.MadeUserToken
					wish := hubapi.NewUserToken{User: name, Groups: c.StringSlice("group"), Note: c.String("note"), For: c.Duration("expires")}
					if err := h.do(c.Context, http.MethodPost, "/v1/user-tokens", wish, &made); err != nil {
						return err
					}
					return printAs(s, c.String("output"), made, func(w io.Writer) error {
						fmt.Fprintf(s.Err, "The token of %s is shown only now.\n", made.User)
						_, err := fmt.Fprintln(w, made.Token)
						return err
					})
				},
			},
			{
				Name:        "list",
				Usage:       "list the tokens of users",
				Description: "Example:\n\n   atoll fleet user list",
				Flags:       hubFlags(outputFlag(allFormats)),
				Action: func(c *cli.Context) error {
					h, err := connectHub(c)
					if err != nil {
						return err
					}
					var list struct{ Items []sites.UserToken }
					if err := h.do(c.Context, http.MethodGet, "/v1/user-tokens", nil, &list); err != nil {
						return err
					}
					return printAs(s, c.String("output"), list.Items, func(w io.Writer) error {
						tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
						fmt.Fprintln(tw, "ID\tUSER\tGROUPS\tEXPIRES\tNOTE")
						for _, t := range list.Items {
							fmt.Fprintf(tw, "%s\t%s\t%v\t%s\t%s\n", t.ID, t.User, t.Groups, orNever(t.Expires), t.Note)
						}
						return tw.Flush()
					})
				},
			},
			userGrant(s),
			deleteThing(s, "user", "make a token worthless within ten seconds", "/v1/user-tokens/"),
		},
	}
}
