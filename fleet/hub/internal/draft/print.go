package draft

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/atollhq/atoll/internal/prose"
)

// maxNamedApps is how many of a rollout's apps the plan lists by name.
const maxNamedApps = 4

// Print writes the plan as `git push` shows it: warnings, inherited rollouts, then the waves of the others.
func (p *Plan) Print(out io.Writer) {
	if p.Ahead > 0 {
		fmt.Fprintf(out, "\nwarning: %s %s what was released after the backup that this hub was restored from. This release takes its place: push that again first, if it was good\n",
			prose.Count(p.Ahead, "site"), prose.Pick(p.Ahead, "has", "have"))
	}
	if p.MaybeAhead > 0 {
		fmt.Fprintf(out, "\nwarning: %s cannot be reached, and may have what was released after the backup that this hub was restored from. They get this release in its waves; to see first what they have, wait until they are back\n",
			prose.Count(p.MaybeAhead, "site"))
	}
	for _, d := range p.Drafts {
		if d.Inherits != Stopped {
			continue
		}
		for _, app := range d.Apps {
			fmt.Fprintf(out, "\n%s stays at %s: %s\n", app, cmp.Or(d.From.Spec.Undo, d.From.Previous, "what sites have"), whyStopped(d.From))
		}
		if len(d.Apps) > 0 {
			fmt.Fprintf(out, "to roll out %s unchanged, run `atoll fleet rollout resume RELEASE-%s`, where RELEASE is this release\n",
				prose.List(d.Apps), d.Apps[0])
		}
	}
	var starting []*Draft
	for _, d := range p.Drafts {
		switch {
		case d.Inherits == Continued:
			fmt.Fprintf(out, "\n%s goes on as in %s: %s\n", d.changedApps(), d.From.Name, cmp.Or(d.From.Status.Message, "it has just begun"))
			if more := len(d.members) - len(d.From.Members); more > 0 {
				fmt.Fprintf(out, "it is now for %s, which %s it in the last wave\n", prose.Count(more, "more site"), prose.Pick(more, "gets", "get"))
			}
		case d.Inherits != Stopped && len(d.members) > 0:
			starting = append(starting, d)
		}
	}
	if len(starting) > 0 {
		printWaves(out, starting)
		p.timing.print(out)
	}
}

func (d *Draft) changedApps() string { return strings.Join(slices.Sorted(maps.Keys(d.changed)), ", ") }

func printWaves(out io.Writer, drafts []*Draft) {
	fmt.Fprintln(out)
	tw := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "WAVE\tSITES\tAT ONCE\tTHEN\tAPPS")
	var warnings []string
	for _, d := range drafts {
		apps := d.changedApps()
		if len(d.changed) > maxNamedApps {
			apps = fmt.Sprintf("%d apps", len(d.changed))
		}
		sizes := map[int]int{}
		for _, wave := range d.wave {
			sizes[wave]++
		}
		for i, w := range d.Strategy.AllWaves() {
			atOnce := "all"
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
		if percent := d.Strategy.Halt.FailedPercent; percent > 0 {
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
