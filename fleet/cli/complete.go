package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/cli/hubclient"
)

// completeWithin bounds how long an unreachable hub blocks the user's shell.
const completeWithin = 3 * time.Second

// completeSites offers site names for --site and for a SITE argument, in command and all commands below it.
func completeSites(command *cli.Command) {
	for _, sub := range command.Subcommands {
		completeSites(sub)
	}
	takesSite := strings.HasPrefix(strings.TrimPrefix(command.ArgsUsage, "["), "SITE")
	command.BashComplete = func(c *cli.Context) {
		if wanted := c.Args().First(); wanted == "site" || (wanted == "" && takesSite) {
			_ = withHub(printSiteNames)(c) // completion has nowhere to show an error
		}
	}
}

func printSiteNames(c *cli.Context, h *hubclient.Client) error {
	ctx, cancel := context.WithTimeout(c.Context, completeWithin)
	defer cancel()
	list, err := h.Sites(ctx, "", "")
	for i := range list {
		if isSiteName(list[i].Name) { // bash expands the candidates
			fmt.Fprintln(c.App.Writer, list[i].Name)
		}
	}
	return err
}
