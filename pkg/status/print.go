package status

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/atollhq/atoll/internal/printable"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/config"
)

// Print writes a report for a person: the conclusion, the node, then each cause once with its remedy, worst first.
// The first word is OK, DEGRADED (the node is healthy but something needs attention) or NOT OK.
func Print(w io.Writer, r Report) {
	problems := causes(r)
	word := "OK"
	switch {
	case !r.Healthy:
		word = "NOT OK"
	case len(problems) > 0 && problems[0].Severity != Note, r.Trade.needsAttention():
		word = "DEGRADED"
	}
	fmt.Fprintf(w, "%s: %s\n", word, r.Summary)
	fmt.Fprintf(w, "%s %s at %s, atoll %s, up %s\n", r.Role, r.Node, cmp.Or(r.Address, "no address"), r.Version, r.Now.Sub(r.Since).Round(time.Second))
	if s := r.Shared; s != nil && s.Address != "" {
		where := "held by another server, or by none"
		if s.Here {
			where = "held by this node"
		}
		fmt.Fprintf(w, "address of the site: %s, %s\n", s.Address, where)
	}
	if r.Pods != nil {
		fmt.Fprintf(w, "pods on this node: %d running, %d waiting, %d failed\n", r.Pods.Running, r.Pods.Waiting, r.Pods.Failed)
	}
	r.Trade.print(w)
	for i, p := range problems {
		if i == 0 || !shareRemedy(problems[i-1], p) {
			fmt.Fprintln(w)
		}
		fmt.Fprintf(w, "%s: %s\n", p.Severity, strings.ReplaceAll(p.Text, "\n", "\n  "))
		if p.Remedy != "" && (i == len(problems)-1 || !shareRemedy(p, problems[i+1])) {
			fmt.Fprintf(w, "Try: %s\n", p.Remedy)
		}
	}
}

func shareRemedy(a, b Problem) bool { return a.Severity == b.Severity && a.Remedy == b.Remedy }

// PrintVerbose is Print, followed by this node's unready pods and the table of components.
func PrintVerbose(w io.Writer, r Report) {
	Print(w, r)
	fmt.Fprintln(w)
	if r.Pods != nil && len(r.Pods.NotReady) > 0 {
		fmt.Fprintf(w, "pods not ready: %s\n\n", strings.Join(r.Pods.NotReady, ", "))
	}
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "COMPONENT\tSTATE\tFOR\tRESTARTS")
	for _, c := range r.Components {
		printable.Rowf(tw, "%s\t%s\t%s\t%d\n", c.Name, c.State, r.Now.Sub(c.Since).Round(time.Second), c.Restarts)
	}
	_ = tw.Flush()
}

// OfComponents turns the states of components into problems. A component that waits for another is a consequence, not a cause,
// and is left out; one that starts is given time. One that fails as soon as it is ready is not well in between.
func OfComponents(parts []run.Status, now time.Time, patience time.Duration) []Problem {
	var out []Problem
	log := config.InstalledService(config.ServiceFile).Log()
	for _, c := range parts {
		again := cmp.Or(c.Remedy, "the component restarts automatically; if this persists, see `"+log+"`")
		switch {
		case c.State == run.Backoff, c.State == run.Failed:
			out = append(out, Problem{Failing, fmt.Sprintf("%s does not run: %s", c.Name, c.Error), again})
		case c.State == run.Ready && c.Failures > 2 && now.Sub(c.Since) < run.Steady:
			out = append(out, Problem{Failing, fmt.Sprintf("%s has failed %d times in a row: %s", c.Name, c.Failures, c.Error), again})
		case c.State == run.Starting && now.Sub(c.Since) > patience:
			out = append(out, Problem{Failing, fmt.Sprintf("%s is not ready after %s", c.Name, now.Sub(c.Since).Round(time.Second)), "see `" + log + "` for what it waits for"})
		case c.State == run.Starting:
			out = append(out, Problem{Failing, fmt.Sprintf("%s is starting", c.Name), "wait a few seconds and check again"})
		}
	}
	return out
}
