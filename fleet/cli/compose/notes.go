package compose

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/atollhq/atoll/fleet/render/repo"
)

// refuse records that the key at a path cannot be translated. A nil path stands for the whole project.
func (t *translator) refuse(at []string, text, try string) {
	p := t.locate(at)
	t.refusals = append(t.refusals, repo.Finding{File: p.file, Line: p.line, Key: keyName(at), Text: text, Try: try})
}

// noteID groups the subjects that share a line of output.
type noteID struct{ file, text string }

type noteSubjects struct {
	names []string
	lines []int
}

// note records a difference from Docker that the key at a path causes.
func (t *translator) note(at []string, subject, text string) { t.noteAt(t.locate(at), subject, text) }

func (t *translator) noteAt(p place, subject, text string) {
	id := noteID{p.file, text}
	n := t.notes[id]
	if n.names = append(n.names, subject); p.line > 0 {
		n.lines = append(n.lines, p.line)
	}
	t.notes[id] = n
}

// printedNotes returns lines such as "compose.yaml:4,9: api, db: TEXT", in the order of files and lines.
func (t *translator) printedNotes() (all []string) {
	for _, n := range t.notes {
		slices.Sort(n.names)
		slices.Sort(n.lines)
	}
	for _, id := range slices.SortedFunc(maps.Keys(t.notes), func(a, b noteID) int {
		return cmp.Or(cmp.Compare(a.file, b.file), slices.Compare(t.notes[a].lines, t.notes[b].lines), cmp.Compare(a.text, b.text))
	}) {
		at, separator := id.file, ":"
		for _, line := range slices.Compact(t.notes[id].lines) {
			at, separator = at+separator+strconv.Itoa(line), ","
		}
		all = append(all, printable(at+": "+strings.Join(slices.Compact(t.notes[id].names), ", ")+": "+id.text))
	}
	return all
}
