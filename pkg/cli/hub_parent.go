package cli

import (
	"fmt"
	"os"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/hub"
)

func hubParentFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "parent", Usage: "URL of the hub of which this one is a region; releases then come from there", EnvVars: []string{"ATOLL_HUB_PARENT"}},
		&cli.StringFlag{Name: "parent-token-file", Usage: "file with the region's token, from atoll fleet hub add at --parent", EnvVars: []string{"ATOLL_HUB_PARENT_TOKEN_FILE"}},
		&cli.StringFlag{Name: "parent-role", Usage: "highest role that the users of --parent get here: admin (the default), operator, viewer or none", EnvVars: []string{"ATOLL_HUB_PARENT_ROLE"}},
	}
}

func hubParent(c *cli.Context) (hub.Parent, error) {
	parent := hub.Parent{URL: c.String("parent"), Role: c.String("parent-role")}
	if path := c.String("parent-token-file"); path != "" {
		token, err := os.ReadFile(path)
		if err != nil {
			return parent, fmt.Errorf("read --parent-token-file: %w", err)
		}
		parent.Token = string(token)
	}
	return parent, nil
}
