package dashboard

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"

	"github.com/atollhq/atoll/internal/plaintext"
)

// Changes is what a release changes in the repository.
type Changes struct {
	Release Release  `json:"release"`
	Before  string   `json:"before,omitempty"` // the release before it
	Files   []Change `json:"files"`
	// More is how many files changed besides those.
	More int `json:"more,omitempty"`
}

// Change is one file.
type Change struct {
	Path string `json:"path"`
	What string `json:"what"` // added, removed, changed
	// Lines are those of a unified diff, each with its sign in front; @ begins a new place.
	Lines   []string `json:"lines,omitempty"`
	Added   int      `json:"added"`
	Removed int      `json:"removed"`
	Note    string   `json:"note,omitempty"` // why there are no lines
}

const (
	mostFiles = 100
	mostText  = 256 << 10 // bytes of a file that is shown
	mostLines = 400       // of a diff of one file
	context3  = 3         // lines around a change
)

// Compare returns what differs between two trees of files. before may be nil.
func Compare(before, after fs.FS) (changes []Change, more int, err error) {
	old, err := listFiles(before)
	if err != nil {
		return nil, 0, err
	}
	now, err := listFiles(after)
	if err != nil {
		return nil, 0, err
	}
	paths := map[string]bool{}
	for p := range old {
		paths[p] = true
	}
	for p := range now {
		paths[p] = true
	}
	sorted := make([]string, 0, len(paths))
	for p := range paths {
		if old[p] == nil || now[p] == nil || !same(old[p], now[p]) {
			sorted = append(sorted, p)
		}
	}
	slices.Sort(sorted)
	for _, p := range sorted {
		c := Change{Path: p, What: "changed"}
		switch {
		case old[p] == nil:
			c.What = "added"
		case now[p] == nil:
			c.What = "removed"
		}
		a, err := readText(before, p, old[p] != nil)
		if err != nil {
			return nil, 0, err
		}
		b, err := readText(after, p, now[p] != nil)
		if err != nil {
			return nil, 0, err
		}
		if c.What == "changed" && bytes.Equal(a, b) {
			continue
		}
		if len(changes) == mostFiles {
			more++
			continue
		}
		c.compare(a, b)
		changes = append(changes, c)
	}
	return changes, more, nil
}

// same tells whether two files are known to be the same without reading them: trees of Git know a hash of each.
func same(a, b fs.FileInfo) bool {
	x, ok := a.Sys().(fmt.Stringer)
	y, both := b.Sys().(fmt.Stringer)
	return ok && both && x.String() == y.String()
}

func listFiles(tree fs.FS) (map[string]fs.FileInfo, error) {
	all := map[string]fs.FileInfo{}
	if tree == nil {
		return all, nil
	}
	err := fs.WalkDir(tree, ".", func(p string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		info, err := d.Info()
		all[p] = info
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("list the files: %w", err)
	}
	return all, nil
}

// readText reads a file; one that is too long is cut one byte after what is shown.
func readText(tree fs.FS, path string, there bool) ([]byte, error) {
	if !there {
		return nil, nil
	}
	f, err := tree.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, mostText+1))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return data, nil
}

func (c *Change) compare(a, b []byte) {
	if len(a) > mostText || len(b) > mostText {
		c.Note = "too long to be shown"
		return
	}
	if !plaintext.Valid(a) || !plaintext.Valid(b) {
		c.Note = "not text"
		return
	}
	edits := diff(splitLines(a), splitLines(b))
	for _, e := range edits {
		switch e.sign {
		case '+':
			c.Added++
		case '-':
			c.Removed++
		}
	}
	c.Lines = unified(edits)
	if len(c.Lines) > mostLines {
		c.Lines, c.Note = c.Lines[:mostLines], "cut"
	}
}

func splitLines(data []byte) []string {
	if len(data) == 0 {
		return nil
	}
	return strings.Split(strings.TrimSuffix(string(data), "\n"), "\n")
}

// edit is a line with what happens to it: ' ', '+' or '-'.
type edit struct {
	sign byte
	text string
}

// most is how many differing lines are told apart; beyond it all old lines go and all new ones come.
const most = 1500

// diff returns a shortest list of edits from a to b, after Myers' O(ND) algorithm.
func diff(a, b []string) []edit {
	start := 0
	for start < len(a) && start < len(b) && a[start] == b[start] {
		start++
	}
	end := 0
	for end < len(a)-start && end < len(b)-start && a[len(a)-1-end] == b[len(b)-1-end] {
		end++
	}
	var edits []edit
	for _, line := range a[:start] {
		edits = append(edits, edit{' ', line})
	}
	edits = append(edits, middle(a[start:len(a)-end], b[start:len(b)-end])...)
	for _, line := range a[len(a)-end:] {
		edits = append(edits, edit{' ', line})
	}
	return edits
}

func middle(a, b []string) []edit {
	limit := min(len(a)+len(b), most)
	// furthest[k+limit] is how far in a the best path on diagonal k has come; trace keeps it for each number of edits.
	furthest := make([]int, 2*limit+2)
	var trace [][]int
	for d := 0; d <= limit; d++ {
		trace = append(trace, slices.Clone(furthest))
		for k := -d; k <= d; k += 2 {
			x := 0
			if at := k + limit; k == -d || k != d && furthest[at-1] < furthest[at+1] {
				x = furthest[at+1]
			} else {
				x = furthest[at-1] + 1
			}
			y := x - k
			for x < len(a) && y < len(b) && a[x] == b[y] {
				x, y = x+1, y+1
			}
			furthest[k+limit] = x
			if x >= len(a) && y >= len(b) {
				return walkBack(a, b, trace, d, limit)
			}
		}
	}
	var edits []edit
	for _, line := range a {
		edits = append(edits, edit{'-', line})
	}
	for _, line := range b {
		edits = append(edits, edit{'+', line})
	}
	return edits
}

func walkBack(a, b []string, trace [][]int, d, limit int) []edit {
	var edits []edit
	x, y := len(a), len(b)
	for ; d >= 0; d-- {
		furthest, k := trace[d], x-y
		before := k - 1
		if k == -d || k != d && furthest[k-1+limit] < furthest[k+1+limit] {
			before = k + 1
		}
		fromX := furthest[before+limit]
		fromY := fromX - before
		for x > fromX && y > fromY && x > 0 && y > 0 {
			x, y = x-1, y-1
			edits = append(edits, edit{' ', a[x]})
		}
		if d == 0 {
			break
		}
		if x == fromX {
			y--
			edits = append(edits, edit{'+', b[y]})
		} else {
			x--
			edits = append(edits, edit{'-', a[x]})
		}
	}
	slices.Reverse(edits)
	return edits
}

// unified keeps changes and a few lines around them.
func unified(edits []edit) []string {
	near := make([]bool, len(edits))
	for i, e := range edits {
		if e.sign != ' ' {
			for j := max(0, i-context3); j <= min(len(edits)-1, i+context3); j++ {
				near[j] = true
			}
		}
	}
	var lines []string
	newLine, shown := 1, false
	for i, e := range edits {
		if near[i] {
			if !shown {
				lines = append(lines, fmt.Sprintf("@ line %d", max(1, newLine)))
			}
			lines = append(lines, string(e.sign)+e.text)
		}
		shown = near[i]
		if e.sign != '-' {
			newLine++
		}
	}
	return lines
}
