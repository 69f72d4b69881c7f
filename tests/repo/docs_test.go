package repo_test

import (
	"fmt"
	"maps"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode"
)

const (
	manualIndex  = "docs/README.md"
	maxPageWords = 2500
)

var (
	markdownHeading = regexp.MustCompile(`^#{1,6} +(.*?)[ #]*$`)
	markdownLink    = regexp.MustCompile(`\[([^\[\]]*)\]\(<?([^()\s<>]+)>?(?: +"[^"]*")?\)`)
	markdownLinkDef = regexp.MustCompile(`^ {0,3}\[[^\]]+\]: +<?([^\s<>]+)`)
	markdownCode    = regexp.MustCompile("``.*?``|`[^`]*`")
	markdownFence   = regexp.MustCompile("^\\s*(`{3,}|~{3,})")
)

// markdownPage is what the documentation rules need to know about one Markdown file.
type markdownPage struct {
	links   []pageLink
	anchors map[string]bool
	words   int
}

type pageLink struct {
	line   int
	target string
}

// parseMarkdown counts words in code blocks too, but takes links and headings only from prose.
func parseMarkdown(text string) markdownPage {
	page := markdownPage{anchors: map[string]bool{}}
	repeats := map[string]int{}
	fence := ""
	for i, line := range strings.Split(text, "\n") {
		for _, field := range strings.Fields(line) {
			if strings.ContainsFunc(field, isAlphanumeric) { // a table's bars are not words
				page.words++
			}
		}
		if mark := markdownFence.FindStringSubmatch(line); mark != nil {
			if fence == "" {
				fence = mark[1]
			} else if strings.HasPrefix(mark[1], fence) {
				fence = ""
			}
			continue
		}
		if fence != "" {
			continue
		}
		if heading := markdownHeading.FindStringSubmatch(line); heading != nil {
			anchor := anchorOf(heading[1])
			page.anchors[anchor] = true
			if n := repeats[anchor]; n > 0 {
				page.anchors[fmt.Sprintf("%s-%d", anchor, n)] = true
			}
			repeats[anchor]++
		}
		prose := markdownCode.ReplaceAllString(line, "code")
		for _, link := range markdownLink.FindAllStringSubmatch(prose, -1) {
			page.links = append(page.links, pageLink{i + 1, link[2]})
		}
		if link := markdownLinkDef.FindStringSubmatch(prose); link != nil {
			page.links = append(page.links, pageLink{i + 1, link[1]})
		}
	}
	return page
}

func isAlphanumeric(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }

// anchorOf returns the fragment that GitHub gives a heading.
func anchorOf(heading string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == ' ':
			return '-'
		case r == '-', r == '_', isAlphanumeric(r):
			return unicode.ToLower(r)
		}
		return -1
	}, markdownLink.ReplaceAllString(heading, "$1"))
}

// docsProblems checks the Markdown files among names. It does not follow links to other hosts, so it needs no network.
func docsProblems(names []string, read func(string) string) []string {
	exists := map[string]bool{".": true}
	pages := map[string]markdownPage{}
	for _, name := range names {
		for p := name; p != "."; p = path.Dir(p) {
			exists[p] = true
		}
		if path.Ext(name) == ".md" {
			pages[name] = parseMarkdown(read(name))
		}
	}
	var problems []string
	indexed := map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(pages)) {
		for _, link := range pages[name].links {
			to, err := url.Parse(link.target)
			if err != nil {
				problems = append(problems, fmt.Sprintf("%s:%d: %v", name, link.line, err))
				continue
			}
			if to.Scheme != "" || to.Host != "" {
				continue
			}
			file := name
			if to.Path != "" {
				file = path.Join(path.Dir(name), to.Path)
			}
			indexed[file] = indexed[file] || name == manualIndex
			if target, isPage := pages[file]; !exists[file] {
				problems = append(problems, fmt.Sprintf("%s:%d: %s does not exist", name, link.line, file))
			} else if isPage && to.Fragment != "" && !target.anchors[to.Fragment] {
				problems = append(problems, fmt.Sprintf("%s:%d: %s has no heading #%s", name, link.line, file, to.Fragment))
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(pages)) {
		inManual := within(name, "docs")
		limited := (inManual && !within(name, "docs/reference")) || path.Dir(name) == "."
		if words := pages[name].words; limited && words >= maxPageWords {
			problems = append(problems, fmt.Sprintf("%s has %d words: split it into pages below %d", name, words, maxPageWords))
		}
		// Upper-case names are the index itself, and the pages that only forward links from released binaries.
		if inManual && !indexed[name] && !unicode.IsUpper(rune(path.Base(name)[0])) {
			problems = append(problems, fmt.Sprintf("%s is not listed in %s", name, manualIndex))
		}
	}
	return problems
}

// TestDocs checks links and anchors in every Markdown file, and that manual pages are short and listed in the index.
func TestDocs(t *testing.T) {
	tr := listTree(t)
	if !slices.Contains(tr.names, manualIndex) {
		t.Fatalf("%s is missing", manualIndex)
	}
	for _, problem := range docsProblems(tr.names, tr.read) {
		t.Error(problem)
	}
}

func TestDocsProblems(t *testing.T) {
	long := strings.Repeat("word ", maxPageWords)
	for _, row := range []struct{ name, file, text, want string }{
		{"links that resolve", "docs/a.md", "[x](../pkg) [y](README.md#the---vip-flag) [z](README.md#steps-1) [w](https://example.com/x)", ""},
		{"missing file", "docs/a.md", "\n![x](b.png)", "docs/a.md:2: docs/b.png does not exist"},
		{"missing file behind code", "docs/a.md", "[`x`](b.md)", "docs/a.md:1: docs/b.md does not exist"},
		{"missing file in a definition", "docs/a.md", "[x]: b.md", "docs/a.md:1: docs/b.md does not exist"},
		{"missing anchor", "docs/a.md", "[x](README.md#steps-2)", "docs/a.md:1: docs/README.md has no heading #steps-2"},
		{"a comment is no heading", "docs/a.md", "```sh\n# top\n```\n[x](#top)", "docs/a.md:4: docs/a.md has no heading #top"},
		{"code has no links", "docs/a.md", "`[x](b.md)`\n   ```\n[x](b.md)\n   ```", ""},
		{"long page", "docs/a.md", long, "docs/a.md has 2500 words: split it into pages below 2500"},
		{"long reference page", "docs/reference/r.md", long, ""},
		{"page outside the index", "docs/c.md", "", "docs/c.md is not listed in docs/README.md"},
	} {
		t.Run(row.name, func(t *testing.T) {
			files := map[string]string{
				manualIndex: "# The `--vip` flag\n## Steps\n## Steps\n[a](a.md) [r](reference/r.md)",
				"docs/a.md": "", "docs/reference/r.md": "", "pkg/x.go": "",
			}
			files[row.file] = row.text
			got := docsProblems(slices.Collect(maps.Keys(files)), func(name string) string { return files[name] })
			if strings.Join(got, "\n") != row.want {
				t.Errorf("got %q, want %q", got, row.want)
			}
		})
	}
}
