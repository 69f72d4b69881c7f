package cli

import (
	"fmt"
	"io"
	"time"

	"github.com/atollhq/atoll/fleet/api"
)

// printLink prints which link a site with spec.uplink uses.
func printLink(w io.Writer, st *api.SiteStatus) {
	link := st.Link
	if link == nil {
		return
	}
	text := fmt.Sprintf("the main link, through interface %s; the hub sees %s", link.Interface, link.Address)
	if link.Metered {
		text = st.BackupLink()
	}
	if link.Metered && link.Since != nil {
		text = "since " + link.Since.UTC().Format(time.RFC3339) + ", " + text
	}
	if st.Phase != api.PhaseConnected {
		text += " (as last reported)"
	}
	_, _ = io.WriteString(w, "Uplink:  "+text+"\n") // as for the lines around it
}
