package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/remedy"
)

func fleetToken(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "token",
		Usage: "manage site enrolment tokens",
		Subcommands: []*cli.Command{
			{
				Name:  "create",
				Usage: "create an enrolment token for one site or for a group of sites",
				Description: "Prints the install command for new nodes. A group token uses one command for all its sites:\nthe nodes on each LAN form one site, and the hub names it.\n\n" +
					"Examples:\n\n   atoll fleet token create --site store-0421\n   atoll fleet token create --group south --uses 500 --servers 3 --expires 72h\n" +
					"   atoll fleet token create --site store-0422 --servers 0",
				Flags: hubFlags(installFlags(
					&cli.StringFlag{Name: "site", Usage: "the only site that may use the token"},
					&cli.StringFlag{Name: "group", Usage: "give sites that enroll with the token the label group=VALUE"},
					&cli.StringSliceFlag{Name: "label", Usage: "label, key=value, for sites that enroll with the token; repeatable"},
					&cli.IntFlag{Name: "uses", Usage: "how many sites may use the token", Value: 1},
					&cli.IntFlag{Name: "servers", Usage: "server nodes per site: 1, 3 or 5; 0 creates only a hub token, for nodes that already have a site token", Value: 3},
					&cli.DurationFlag{Name: "expires", Usage: "how long the token is valid; a group's site token is rounded up to a full hour; 0 never expires", Value: 72 * time.Hour},
					&cli.StringFlag{Name: "note", Usage: "free text that describes the token"},
					outputFlag(allFormats),
				)...),
				Action: func(c *cli.Context) error {
					labels, err := pairs(c.StringSlice("label"))
					if err != nil {
						return err
					}
					if g := c.String("group"); g != "" {
						labels["group"] = g
					}
					request := hubapi.NewToken{Site: c.String("site"), Labels: labels, Uses: c.Int("uses"), Note: c.String("note")}
					if d := c.Duration("expires"); d > 0 {
						request.Expires = time.Now().Add(d).UTC()
					}
					var made addedSite
					if made.SiteToken, err = newSiteToken(&request, c.Int("servers")); err != nil {
						return err
					}
					h, err := connectHub(c)
					if err != nil {
						return err
					}
					var old *api.SiteNodeSettings
					if request.Site != "" && made.SiteToken != "" {
						// The site may not exist yet, and whoever makes tokens need not be allowed to read it.
						if site, err := h.Site(c.Context, request.Site); err == nil {
							old = site.BlankNodeSettings()
						}
					}
					if made.Settings, err = givenSettings(c, old); err != nil {
						return err
					}
					if made.MadeToken, err = h.CreateEnrolToken(c.Context, request); err != nil {
						return err
					}
					return printAs(s, c.String("output"), made, func(w io.Writer) error { return printToken(w, s.Err, made) })
				},
			},
			{
				Name:        "list",
				Usage:       "list tokens; the hub does not store their secrets",
				Description: "Example:\n\n   atoll fleet token list",
				Flags:       hubFlags(outputFlag(listFormats)),
				Action: withHub(func(c *cli.Context, h *hubclient.Client) error {
					list, err := h.EnrolTokens(c.Context)
					if err != nil {
						return err
					}
					return printList(c, s, "ID\tSITE\tLABELS\tUSED\tEXPIRES\tBY\tNOTE", list, func(t enrol.Token) []any {
						return []any{t.ID, t.Site, joinPairs(t.Labels), fmt.Sprintf("%d/%d", len(t.Uses), t.MaxUses), endOf(t), t.By, t.Note}
					})
				}),
			},
			deleteThing(s, "token", "delete a token; sites that enrolled with it stay enrolled", (*hubclient.Client).DeleteEnrolToken),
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

func deleteThing(s Streams, what, usage string, remove func(*hubclient.Client, context.Context, string) error) *cli.Command {
	return &cli.Command{
		Name:        "delete",
		Usage:       usage,
		ArgsUsage:   "ID",
		Description: "Example:\n\n   atoll fleet " + what + " delete abcdefgh",
		Flags:       hubFlags(),
		Action: withHubAndName("id", func(c *cli.Context, h *hubclient.Client, id string) error {
			if err := remove(h, c.Context, id); err != nil {
				return err
			}
			fmt.Fprintln(s.Err, "deleted")
			return nil
		}),
	}
}

func fleetUser(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "user",
		Usage: "manage users' tokens and roles",
		Subcommands: []*cli.Command{
			{
				Name:      "create",
				Usage:     "create a user token, and grant the user a role",
				ArgsUsage: "NAME",
				Description: "The token works for atoll fleet login, for kubectl, and as the password of git.\n" +
					"At a terminal, the command also prints the user's login command.\n" +
					"With --role, the name must be new or have only that role. Without it, the token has the roles that the name has.\n\n" + rolesHelp +
					"Examples:\n\n   atoll fleet user create --role atoll-fleet-admin --login-key ann | atoll fleet login\n" +
					"   atoll fleet user create alice --role operator --sites region=south\n   atoll fleet user create --role atoll-fleet-editor --expires 720h --note CI ci-pusher",
				Flags: hubFlags(grantFlags(
					&cli.StringSliceFlag{Name: "group", Usage: "group of the user, for role bindings and grants; repeatable"},
					&cli.DurationFlag{Name: "expires", Usage: "how long the token is valid; 0 never expires"},
					&cli.BoolFlag{Name: "login-key", Usage: "print a login key for atoll fleet login instead of the bare token"},
					&cli.StringFlag{Name: "note", Usage: "free text that describes the token"},
					outputFlag(allFormats),
				)...),
				Action: func(c *cli.Context) error {
					name, err := oneArgument(c, "user")
					if err != nil {
						return err
					}
					if format := c.String("output"); c.Bool("login-key") && (format == "json" || format == "yaml") {
						return argument.Wrong(remedy.Wrap(errors.New("--login-key prints only the key"), "leave out --output"))
					}
					grant, err := granterOf(c, s, api.Subject{Kind: "User", Name: name})
					if err != nil {
						return err
					}
					h, err := connectHub(c)
					if err != nil {
						return err
					}
					if grant != nil { // first: nobody is to be there without the bounds
						if _, err := grant.run(c.Context, h, rights.checkCreate); err != nil {
							return err
						}
					}
					request := hubapi.NewUserToken{User: name, Groups: c.StringSlice("group"), Note: c.String("note"), For: c.Duration("expires")}
					made, err := h.CreateUserToken(c.Context, request)
					if err != nil {
						return err
					}
					return printAs(s, c.String("output"), made, func(io.Writer) error { return printUserToken(s, made, c.Bool("login-key")) })
				},
			},
			{
				Name:        "list",
				Usage:       "list user tokens",
				Description: "Example:\n\n   atoll fleet user list",
				Flags:       hubFlags(outputFlag(listFormats)),
				Action: withHub(func(c *cli.Context, h *hubclient.Client) error {
					list, err := h.UserTokens(c.Context)
					if err != nil {
						return err
					}
					return printList(c, s, "ID\tUSER\tGROUPS\tEXPIRES\tNOTE", list, func(t sites.UserToken) []any {
						return []any{t.ID, t.User, t.Groups, orNever(t.Expires), t.Note}
					})
				}),
			},
			userGrant(s), userRoles(s), userGrants(s), userRevoke(s),
			deleteThing(s, "user", "delete a user token; it stops working within ten seconds", (*hubclient.Client).DeleteUserToken),
		},
	}
}
