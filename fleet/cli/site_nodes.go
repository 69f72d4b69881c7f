package cli

import (
	"cmp"
	"fmt"
	"io"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// printNodes lists a site's nodes as last reported. Nothing is known to be ready at a site that is not connected.
func printNodes(w io.Writer, status *api.SiteStatus) error {
	if len(status.Nodes) == 0 {
		return nil
	}
	err := printTable(w, "\nNODE\tROLE\tREADY\tSINCE\tATOLL\tENCRYPTION", status.Nodes, func(n api.SiteNode) []any {
		ready, since := "no", "-"
		if status.Phase != api.PhaseConnected {
			ready = "unknown"
		} else if n.Ready {
			ready = "yes"
		} else if n.Locked {
			ready = "locked"
		}
		if n.Since != nil && status.Phase == api.PhaseConnected {
			since = n.Since.UTC().Format(time.RFC3339)
		}
		return []any{wire.OneLine(n.Name), wire.OneLine(n.Role), ready, since, wire.OneLine(n.Atoll),
			cmp.Or(wire.OneLine(n.Encryption), "none")}
	})
	for _, n := range status.Nodes {
		if n.Dropped != "" && err == nil {
			_, err = fmt.Fprintf(w, "\nnote: %s has %s\n", wire.OneLine(n.Name), wire.OneLine(n.Dropped))
		}
	}
	return err
}
