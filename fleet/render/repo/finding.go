package repo

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Finding is one thing that is wrong with a repository, for the person who wrote it.
type Finding struct {
	File string `json:"file"`           // path in the repository
	Line int    `json:"line,omitempty"` // from 1; 0 when the file as a whole is meant
	Key  string `json:"key,omitempty"`  // as variables.lanes.type
	Text string `json:"text"`           // what is wrong
	Try  string `json:"try,omitempty"`  // what to do, as an imperative sentence
	// Example is the content of a file that Try tells the reader to write.
	Example string `json:"example,omitempty"`
}

const maxExampleBytes = 128 << 10

// maxRemedyBytes leaves room for the line to paste, which comes last in a remedy.
const maxRemedyBytes = 1500

// String is the finding on one line, and its remedy on a second, above any example.
func (f Finding) String() string {
	var b strings.Builder
	b.WriteString(f.File)
	if f.Line > 0 {
		fmt.Fprintf(&b, ":%d", f.Line)
	}
	b.WriteString(": ")
	if f.Key != "" {
		b.WriteString(f.Key + ": ")
	}
	b.WriteString(printable(f.Text))
	if f.Try != "" {
		b.WriteString("\n  try: " + printableUpTo(f.Try, maxRemedyBytes))
	}
	if len(f.Example) > maxExampleBytes { // a part of a file would be pasted as the whole
		return b.String() + "\n    (too long to show: move large values into files)"
	}
	for line := range strings.Lines(f.Example) {
		b.WriteString("\n    " + withoutControls(strings.TrimSuffix(line, "\n")))
	}
	return b.String()
}

// Findings are all that is wrong.
type Findings []Finding

// maxShown keeps a terminal readable; the first findings are mostly the cause of the others.
const maxShown = 100

// Sorted returns them in order of files and lines, each once.
func (fs Findings) Sorted() Findings {
	out := slices.Clone(fs)
	slices.SortStableFunc(out, func(a, b Finding) int {
		return cmp.Or(cmp.Compare(a.File, b.File), cmp.Compare(a.Line, b.Line), cmp.Compare(a.Key, b.Key), cmp.Compare(a.Text, b.Text))
	})
	return slices.Compact(out)
}

// Err returns them as one error, or nil when there are none.
func (fs Findings) Err() error {
	if len(fs) == 0 {
		return nil
	}
	return fs
}

// Error lists them, a remedy below each.
func (fs Findings) Error() string {
	var lines []string
	for i, f := range fs.Sorted() {
		if i == maxShown {
			lines = append(lines, fmt.Sprintf("and %d more", len(fs)-maxShown))
			break
		}
		lines = append(lines, f.String())
	}
	return strings.Join(lines, "\n")
}

// Printable returns text of a repository as findings print it: on one line, shortened, without control characters.
func Printable(s string) string { return printable(s) }

// printable keeps text of a repository from steering the terminal that shows it.
func printable(s string) string { return printableUpTo(s, 500) }

func printableUpTo(s string, longest int) string {
	if len(s) > longest {
		s = s[:longest] + "..."
	}
	return withoutControls(strings.ReplaceAll(strings.ReplaceAll(s, "\n", " "), "\t", " "))
}

func withoutControls(s string) string {
	return strings.Map(func(r rune) rune {
		if r < ' ' && r != '\t' || r >= 0x7f && r < 0xa0 || r >= 0x202a && r <= 0x202e || r >= 0x2066 && r <= 0x2069 {
			return '?'
		}
		return r
	}, strings.ToValidUTF8(s, "?"))
}
