package cli

import (
	"fmt"
	"io"
	"time"

	"github.com/atollhq/atoll/fleet/api"
)

// printHubFindings prints the problems that a site cannot report itself.
func printHubFindings(w io.Writer, site *api.Site) {
	if r := site.Status.Refused(time.Now()); r != nil {
		fmt.Fprintf(w, "Refused: %s (%s)\nTry:     %s\n", r.Text, ago(r.LastSeen.Time), r.Remedy)
	}
	if site.Status.Ahead() {
		fmt.Fprintf(w, "Warning: %s\n", api.AheadText)
	}
	if site.Status.Outdated() {
		fmt.Fprintf(w, "Warning: %s\n", api.OutdatedText)
	}
	if text := site.PlainData(); text != "" {
		fmt.Fprintf(w, "Warning: %s\n", text)
	}
}
