package lockfile

import (
	"cmp"
	"slices"
)

// Entry is a pin of any kind, as it is shown to people.
type Entry struct {
	Reference string `json:"reference"`
	Resolved  string `json:"resolved,omitempty"` // a chart's version or a commit
	Digest    string `json:"digest"`
}

// Entries lists all pins.
func (l Lock) Entries() []Entry {
	var all []Entry
	for _, c := range l.Charts {
		all = append(all, Entry{c.ChartRef.String(), c.Resolved, c.Digest})
	}
	for _, g := range l.Git {
		all = append(all, Entry{g.GitRef.String(), g.Commit, g.Digest})
	}
	for _, f := range l.Files {
		all = append(all, Entry{Reference: "file " + f.URL, Digest: f.Digest})
	}
	return all
}

// Change says what happened to one pin.
type Change struct {
	Action string `json:"action"` // added, updated, kept or removed
	Entry
}

// Changes compares two locks. The result has every pin of either, sorted by reference.
func Changes(before, after Lock) []Change {
	old := map[string]Entry{}
	for _, e := range before.Entries() {
		old[e.Reference] = e
	}
	changes := []Change{}
	for _, e := range after.Entries() {
		action := "added"
		if was, ok := old[e.Reference]; ok && was == e {
			action = "kept"
		} else if ok {
			action = "updated"
		}
		delete(old, e.Reference)
		changes = append(changes, Change{action, e})
	}
	for _, e := range old {
		changes = append(changes, Change{"removed", e})
	}
	slices.SortFunc(changes, func(a, b Change) int { return cmp.Compare(a.Reference, b.Reference) })
	return changes
}
