package draft

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/internal/prose"
)

// maxNamedApps is how many of a rollout's apps the plan lists by name.
const maxNamedApps = 4

// Print writes the plan as `git push` shows it: warnings, earlier rollouts, then the waves of the new ones.
func (p *Plan) Print(out io.Writer) {
	if p.Ahead > 0 {
		fmt.Fprintf(out, "\nwarning: %s %s what was released after the backup that this hub was restored from. "+
			"This release replaces that in its waves, so those sites lose every change since the backup that this push lacks. "+
			"To keep those changes, push the commits that were made after the backup, from a clone that has them\n",
			prose.Count(p.Ahead, "site"), prose.Pick(p.Ahead, "has", "have"))
	}
	if p.MaybeAhead > 0 {
		fmt.Fprintf(out, "\nwarning: %s cannot be reached, and may have what was released after the backup that this hub was restored from. They get this release in its waves; to see first what they have, wait until they are back\n",
			prose.Count(p.MaybeAhead, "site"))
	}
	if len(p.outdated) > 0 {
		fmt.Fprintf(out, "\nwarning: at %s (%s), %s\n", prose.Count(len(p.outdated), "site"), prose.Some(p.outdated, 3), api.OutdatedText)
	}
	p.printNotes(out)
	if p.Site != "" {
		fmt.Fprintf(out, "\nonly site %s changes, so the edit applies at once, without waves\n", p.Site)
	} else if p.editedSites > 1 {
		fmt.Fprintf(out, "\nthe site files change what %s run; that goes in the waves of the apps concerned\n", prose.Count(p.editedSites, "site"))
	}
	var starting []*Draft
	for _, d := range p.Drafts {
		if d.Repeats != nil {
			for _, app := range d.Apps {
				fmt.Fprintf(out, "\n%s stays at %s: %s\n", app, cmp.Or(d.change.Apps[app].Approved, "what sites have"), whyStopped(d.Repeats, d.stop))
			}
		} else if len(d.Apps) > 0 && len(d.members) > 0 {
			starting = append(starting, d)
		}
	}
	if len(starting) > 0 {
		printWaves(out, starting)
	} else if p.defaults != "" {
		fmt.Fprintf(out, "\n%s\n", p.defaults)
	}
	// A rollout without waves waits for windows too.
	if slices.ContainsFunc(p.Drafts, func(d *Draft) bool { return d.Repeats == nil && len(d.candidates) > 0 }) {
		for _, t := range p.timings {
			t.print(out, len(p.timings) > 1)
		}
	}
}

// PrintNames lists the rollouts of the release by the names under which they are steered.
func (p *Plan) PrintNames(out io.Writer, release string) {
	for _, d := range p.Drafts {
		state := ""
		switch {
		case len(d.Apps) == 0:
			continue
		case d.Repeats != nil:
			state = "; stopped until `atoll fleet rollout resume " + d.name(release) + "`"
		case d.Behind != nil:
			state = "; queued behind " + d.Behind.Name
		}
		fmt.Fprintf(out, "Rollout %s: %s%s\n", d.name(release), prose.Some(d.Apps, maxNamedApps), state)
	}
}

func printWaves(out io.Writer, drafts []*Draft) {
	fmt.Fprintln(out)
	tw := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "WAVE\tSITES\tAT ONCE\tTHEN\tAPPS")
	var warnings []string
	for _, d := range drafts {
		apps := strings.Join(d.Apps, ", ")
		if len(d.Apps) > maxNamedApps {
			apps = fmt.Sprintf("%d apps", len(d.Apps))
		}
		sizes := map[int]int{}
		for _, wave := range d.wave {
			sizes[wave]++
		}
		for i, w := range d.Strategy.AllWaves() {
			atOnce := "all"
			if n := d.spec.Canaries; n > 0 {
				atOnce = fmt.Sprintf("%d canaries, then all", n)
			}
			if n := cmp.Or(w.AtOnce, d.Strategy.AtOnce); n > 0 {
				atOnce = fmt.Sprint(n)
			}
			var then []string
			if w.Bake > 0 {
				then = append(then, "bake "+w.Bake.String())
			}
			if w.Approval {
				then = append(then, "approval")
			}
			fmt.Fprintf(tw, "%s\t%d\t%s\t%s\t%s\n", cmp.Or(w.Name, fmt.Sprint(i+1)), sizes[i], atOnce, cmp.Or(strings.Join(then, ", "), "-"), apps)
		}
		if percent := d.spec.Halt.FailedPercent; percent > 0 {
			fmt.Fprintf(tw, "\t\t\t\thalts at %d %% failed\n", percent)
		}
		if d.Strategy.IgnoreVerdict {
			warnings = append(warnings, "verdict: ignore applies to "+apps+": a site that stops trading neither rolls back nor halts the rollout")
		}
		warnings = append(warnings, d.emptyWaves(apps)...)
	}
	_ = tw.Flush() // the client has hung up
	for _, text := range warnings {
		fmt.Fprintf(out, "warning: %s\n", text)
	}
}

// emptyWaves warns of waves whose cohort or selector matches no site. A typo there would leave the release untried.
func (d *Draft) emptyWaves(apps string) (warnings []string) {
	taken := slices.Collect(maps.Values(d.wave))
	for i, w := range d.Strategy.AllWaves() {
		if w.Cohort+w.Sites != "" && !slices.Contains(taken, i) {
			waits := ""
			if w.Approval && slices.ContainsFunc(taken, func(wave int) bool { return wave > i }) {
				waits = ", and waits for your approval"
			}
			warnings = append(warnings, fmt.Sprintf("wave %s takes no site%s: none of %s gets anything new of %s", cmp.Or(w.Name, fmt.Sprint(i+1)), waits, cmp.Or(w.Cohort, w.Sites), apps))
		}
	}
	return warnings
}
