package render_test

import (
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// outsideCode returns the lines outside fenced blocks, and fails if a line inside could end its block or be a command.
func outsideCode(t *testing.T, markdown string) string {
	t.Helper()
	if len(markdown) > render.MaxMarkdownBytes || !utf8.ValidString(markdown) || strings.Contains(markdown, "\r") {
		t.Fatalf("%d bytes, invalid UTF-8 or a carriage return", len(markdown))
	}
	var outside []string
	fence := ""
	for line := range strings.SplitSeq(markdown, "\n") {
		switch start := strings.TrimSpace(line); {
		case fence == "" && strings.HasPrefix(line, "```"):
			fence = strings.TrimSuffix(strings.TrimSuffix(line, "text"), "diff")
		case fence == "":
			outside = append(outside, line)
		case line == fence:
			fence = ""
		case strings.Contains(line, fence) || strings.HasPrefix(start, "/") || strings.HasPrefix(start, "```"):
			t.Fatalf("the line %q is in a block of %s", line, fence)
		}
	}
	if fence != "" {
		t.Fatal("a block is not closed")
	}
	return strings.Join(outside, "\n")
}

func planWith(text string, apps int) render.Plan {
	var p render.Plan
	for i := range apps {
		p.Apps = append(p.Apps, render.AppPlan{
			Name: fmt.Sprintf("%063d", i), Change: "changed", Sites: 200_000, Changed: 100_000, Bytes: 1 << 40,
			Deleted: []render.Removal{{Object: text, Held: text}}, Hooks: []render.HookRun{{Object: text}},
		})
		p.Warnings, p.Images = append(p.Warnings, text), append(p.Images, render.ImagePlan{App: "a", Reference: text, Note: text})
	}
	return p
}

func FuzzMarkdown(f *testing.F) {
	for _, seed := range []string{"a | b", "x\n```\n# title", "x\r````\r@all", "<img src=x>", "\n/merge\n", "\xff\x1b[2J", strings.Repeat("`", 900)} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		text = "MARK" + text + "\nMARK"
		plan := planWith(text, 2)
		plan.Apps[0].Name = text
		refusal := render.RefusalMarkdown("the commit", repo.Findings{{File: text, Key: text, Text: text, Try: text}})
		for _, markdown := range []string{plan.Markdown(text, text), refusal, render.WithDiff("", text)} {
			if outside := outsideCode(t, markdown); strings.Contains(outside, "MARK") || !strings.Contains(markdown, "MARK") {
				t.Errorf("the text is lost, or outside a code block:\n%s", markdown)
			}
		}
	})
}

func TestMarkdownFitsAComment(t *testing.T) {
	for _, text := range []string{"short", strings.Repeat("é", 400), strings.Repeat("`", 499), strings.Repeat("\n", 99) + "a"} {
		long := strings.Repeat(text+"\n", 2000)
		expectText(t, "plan", outsideCode(t, render.WithDiff(planWith(text, repo.MaxApps).Markdown(long, long), long)),
			"#### Rendered diff", "no problems, 500 warnings", "Not shown: 420 more changed apps", "#### Deletions", "#### Warnings", "#### Images", "more lines")
		var findings repo.Findings
		for i := range 9000 {
			findings = append(findings, repo.Finding{File: "a.yaml", Line: i, Text: text})
		}
		expectText(t, "refusal", outsideCode(t, render.RefusalMarkdown("the commit", findings)), "#### 9000 problems", "more lines")
	}
}
