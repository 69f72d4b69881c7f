package cli

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/internal/hubapi"
	"github.com/atollhq/atoll/fleet/internal/hubclient"
)

func fleetWhoami(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "whoami",
		Usage:       "show your user, groups, roles and teams",
		Description: "Example:\n\n   atoll fleet whoami",
		Flags:       hubFlags(outputFlag(allFormats)),
		Action: withHub(func(c *cli.Context, h *hubclient.Client) error {
			who, err := h.WhoAmI(c.Context)
			if err != nil {
				return err
			}
			return printAs(s, c.String("output"), who, func(w io.Writer) error {
				fmt.Fprintf(w, "%s, in the groups %s\n", who.User, strings.Join(who.Groups, ", "))
				for _, role := range who.Roles {
					fmt.Fprintln(w, role)
				}
				printTeams(c.Context, w, h, who.Teams)
				return nil
			})
		}),
	}
}

// printTeams tells a team's user where the team's apps are, because the fleet's own repository is closed to that user.
func printTeams(ctx context.Context, w io.Writer, h *hubclient.Client, teams []hubapi.TeamRole) {
	for _, t := range teams {
		url, hosted := h.TeamRepository(ctx, t.Team)
		if hosted {
			url = "-c credential.helper='!atoll fleet git-credential' " + url
		}
		fmt.Fprintf(w, "%s of team %s: git clone %s\n", t.Role, t.Team, url)
	}
}
