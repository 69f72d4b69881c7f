package cli

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/internal/prose"
)

func printDevices(w io.Writer, st *api.SiteStatus) error {
	d := st.Devices
	if d == nil {
		return nil
	}
	text, was := "\nDevices, with the readings from "+ago(backupTime(d.ReportedAt))+":\n", ""
	if st.Phase != api.PhaseConnected {
		text, was = "\nDevices as last reported, "+ago(backupTime(d.ReportedAt))+":\n", "was "
	}
	text += "DEVICE\tMODEL\tSTATE\tREADINGS\tWHY\n"
	for _, item := range d.Items {
		text += fmt.Sprintf("%s\t%s\t%s\t%s\t%s\n", item.Name, item.Model, was+item.State, item.Readings, strings.Trim(item.Alarm+"; "+item.Problem, "; "))
	}
	if more := d.Total - len(d.Items); more > 0 {
		text += "and " + prose.Count(more, "more device") + ", none worse than these\n"
	}
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	if _, err := io.WriteString(tw, text); err != nil {
		return err
	}
	return tw.Flush()
}
