package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/internal/remedy"
)

func fleetWhoami(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "whoami",
		Usage:       "show your user, groups, roles and teams",
		Description: "Example:\n\n   atoll fleet whoami",
		Flags:       hubFlags(outputFlag(allFormats)),
		Action: withHub(func(c *cli.Context, h *hubclient.Client) error {
			who, err := identify(c.Context, h)
			if err != nil {
				return err
			}
			return printAs(s, c.String("output"), who, func(w io.Writer) error {
				fmt.Fprintf(w, "%s, in the groups %s\n", who.User, strings.Join(who.Groups, ", "))
				for _, role := range who.HubRoles {
					fmt.Fprintln(w, role, "at the hub")
				}
				for _, role := range who.Roles {
					fmt.Fprintln(w, role)
				}
				printTeams(c.Context, w, h, who.Teams)
				return nil
			})
		}),
	}
}

const askForToken = "ask an administrator for a new token, or sign in again with `atoll fleet login URL`"

// identify asks the hub for the user, and explains a refused token.
func identify(ctx context.Context, h *hubclient.Client) (hubapi.Identity, error) {
	who, err := h.WhoAmI(ctx)
	if errors.As(err, &hubclient.UnauthorizedError{}) {
		err = remedy.Instead(fmt.Errorf("%s refuses the token, which is mistyped, expired or deleted: %w", h.URL(), err), askForToken)
	}
	return who, err
}

// printTeams tells a team's user where the team's apps are, because the fleet's own repository is closed to that user.
func printTeams(ctx context.Context, w io.Writer, h *hubclient.Client, teams []hubapi.TeamRole) {
	for _, t := range teams {
		url, hosted := h.TeamRepository(ctx, t.Team)
		command := "git clone " + url
		if hosted {
			command = "atoll fleet clone --team " + t.Team
		}
		fmt.Fprintf(w, "%s of team %s: %s\n", t.Role, t.Team, command)
	}
}
