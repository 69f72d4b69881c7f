package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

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
func printUnencrypted(s Streams, output string, list []api.Site) error {
	list = slices.DeleteFunc(list, func(site api.Site) bool { return len(unencryptedNodes(&site)) == 0 })
	return printAs(s, output, list, func(w io.Writer) error {
		table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
		fmt.Fprintln(table, "SITE\tPHASE\tNODES\tUNENCRYPTED")
		for _, site := range list {
			fmt.Fprintf(table, "%s\t%s\t%d\t%s\n", site.Name, site.Status.Phase, len(site.Status.Nodes), strings.Join(unencryptedNodes(&site), ","))
		}
		return table.Flush()
	})
}
