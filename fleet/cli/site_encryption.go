package cli

import (
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/api"
)

func unencryptedNodes(site *api.Site) (names []string) {
	for _, n := range site.Status.Nodes {
		if n.Encryption == "" {
			names = append(names, n.Name)
		}
	}
	return names
}

// printUnencrypted lists the sites that have reported a node whose disk atoll does not encrypt.
func printUnencrypted(c *cli.Context, s Streams, list []api.Site) error {
	list = slices.DeleteFunc(list, func(site api.Site) bool { return len(unencryptedNodes(&site)) == 0 })
	return printList(c, s, "SITE\tPHASE\tNODES\tUNENCRYPTED", list, func(site api.Site) []any {
		return []any{site.Name, site.Status.Phase, len(site.Status.Nodes), strings.Join(unencryptedNodes(&site), ",")}
	})
}
