package render

import (
	"fmt"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/prose"
)

// A plan quotes an untrusted branch in a comment that a trusted account posts. Escapes differ between Git hosts and do
// not stop mentions or autolinks, so all such text goes into code blocks. Only figures and valid names are outside.

// MaxMarkdownBytes bounds the Markdown of a plan. A comment on GitHub may have 65,536 characters.
const MaxMarkdownBytes = 60_000

// Each section has a budget of its own, so that a flood of warnings cannot push out the deletions.
const (
	maxTableRows  = 80
	largeSection  = 15_000 // bytes
	smallSection  = 4_000
	findingsBytes = 50_000
)

// Markdown is the plan as a comment for a pull request. rollout is the hub's text about windows and waves, and note
// says what the plan has not checked. Both may be empty.
func (p Plan) Markdown(rollout, note string) string {
	var b strings.Builder
	verdict := "no problems"
	if len(p.Refusing) > 0 {
		verdict = "refused by " + prose.Count(len(p.Refusing), "region")
	}
	fmt.Fprintf(&b, "### atoll plan: %s, %s\n\n%s.\n", verdict, prose.Count(len(p.Warnings), "warning"), p.headline())
	writeAppTable(&b, p.Apps)
	var removals, hooks, images, warnings strings.Builder
	for _, a := range p.Apps {
		a.writeRemovals(&removals)
	}
	for _, text := range p.Warnings {
		fmt.Fprintln(&warnings, text)
	}
	writeLifecycle(&hooks, p.Apps)
	writeImages(&images, p.Images)
	writeSection(&b, "Deletions", removals.String(), largeSection)
	writeSection(&b, "Warnings", warnings.String(), largeSection)
	writeSection(&b, "Rollout", rollout, smallSection)
	writeSection(&b, "Charts", hooks.String(), smallSection)
	writeSection(&b, "Images", images.String(), smallSection)
	writeSection(&b, "Not checked", note, smallSection)
	return b.String()
}

// WithDiff appends a unified diff to a plan's Markdown, in the room that the plan has left.
func WithDiff(markdown, diff string) string {
	const frameBytes = 200 // the heading, and the note about omitted lines
	var b strings.Builder
	b.WriteString(markdown)
	more := writeBlock(&b, "Rendered diff", "diff", diff, MaxMarkdownBytes-len(markdown)-frameBytes)
	if more > 0 {
		fmt.Fprintf(&b, "\nNot shown: %s. `atoll fleet diff` prints everything.\n", prose.Count(more, "more line"))
	}
	return b.String()
}

// RefusalMarkdown is the comment for a repository with findings. subject is a constant, such as "the commit".
func RefusalMarkdown(subject string, findings repo.Findings) string {
	var b, list strings.Builder
	findings = findings.Sorted()
	fmt.Fprintf(&b, "### atoll plan: %s is refused\n", subject)
	for _, f := range findings {
		fmt.Fprintln(&list, f)
	}
	writeSection(&b, prose.Count(len(findings), "problem"), list.String(), findingsBytes)
	return b.String()
}

func writeAppTable(b *strings.Builder, apps []AppPlan) {
	changed := slices.DeleteFunc(slices.Clone(apps), func(a AppPlan) bool { return a.Change == "same" })
	if len(changed) > 0 {
		b.WriteString("\n| App | Change | Sites | Variants | Bytes | Objects |\n|---|---|--:|--:|--:|---|\n")
	}
	for _, a := range changed[:min(len(changed), maxTableRows)] {
		if !wire.ValidName(a.Name) { // package repo refuses it, but a Plan may come from elsewhere
			a.Name = "?"
		}
		sites, bytes, objects := a.cells()
		fmt.Fprintf(b, "| `%s` | %s | %s | %d | %s | %s |\n", a.Name, a.Change, sites, len(a.Variants), bytes, objects)
	}
	if more := len(changed) - maxTableRows; more > 0 {
		fmt.Fprintf(b, "\nNot shown: %s.\n", prose.Count(more, "more changed app"))
	}
	if same := len(apps) - len(changed); same > 0 {
		fmt.Fprintf(b, "\nUnchanged: %s.\n", prose.Count(same, "app"))
	}
}

func writeSection(b *strings.Builder, title, text string, budget int) {
	more := writeBlock(b, title, "text", text, budget)
	if more > 0 {
		fmt.Fprintf(b, "\nNot shown: %s. `-o json` prints everything.\n", prose.Count(more, "more line"))
	}
}

// writeBlock writes text as a code block of at most budget bytes, in whole lines. Without text it writes nothing.
func writeBlock(b *strings.Builder, title, language, text string, budget int) (omittedLines int) {
	text = strings.Trim(text, "\n")
	if text == "" {
		return 0
	}
	var block strings.Builder
	lines, fence, shown := strings.Split(text, "\n"), "```", 0
	for _, line := range lines {
		line = repo.Printable(line)
		// Bots and quick actions read commands such as /merge from the raw text, and not all of them parse long fences.
		if start := strings.TrimSpace(line); strings.HasPrefix(start, "/") || strings.HasPrefix(start, "```") {
			line = `\` + start
		}
		longer := fence
		for strings.Contains(line, longer) {
			longer += "`"
		}
		if block.Len()+len(line)+1+2*len(longer) > budget {
			break
		}
		fence, shown = longer, shown+1
		block.WriteString(line + "\n")
	}
	fmt.Fprintf(b, "\n#### %s\n\n%s%s\n%s%[2]s\n", title, fence, language, block.String())
	return len(lines) - shown
}
