package main

import (
	"fmt"
	"strings"

	"github.com/atollhq/atoll/tests/datastore/cluster"
)

// mark is what atoll is to reach in some rows.
type mark struct {
	row     string // how their names begin
	unit    string // "" is all units
	against cluster.Kind
	value   float64 // to be so many times better than the other, or without another one the highest figure allowed
}

// Beside these, no row may be behind etcd's.
var marks = []mark{
	{atRest, "GB a day", "", 2.5},
	{atRest, "GB a day", cluster.Etcd, 2},
	{atRest, "flushes a second", "", 3},
	{atRest, "flushes a second", cluster.Etcd, 2},
	{"leader killed", "s", "", 2},
	{"memory (Pss) with 100000 keys", "MB, highest member", "", 120},
	{"list of", "", cluster.Kine, 5},
	{"watch", "", cluster.Kine, 5},
}

// verdict lists, below the table, the rows in which atoll is behind etcd, and the marks that are missed or were not measured.
func (r *results) verdict() string {
	var behind, missed, unknown []string
	for _, f := range r.figures {
		if times, known := f.times(cluster.Etcd); known && times < 1 {
			behind = append(behind, fmt.Sprintf("%s, %s (%.2f)", f.row, f.unit, times))
		}
	}
	for _, m := range marks {
		measured := false
		for _, f := range r.figures {
			if !strings.HasPrefix(f.row, m.row) || m.unit != "" && f.unit != m.unit {
				continue
			}
			if got, reached, known := m.judge(f); known {
				measured = true
				if !reached {
					missed = append(missed, fmt.Sprintf("%s, %s: %s instead of %s", f.row, f.unit, got, m))
				}
			}
		}
		if !measured {
			unknown = append(unknown, strings.TrimSuffix(m.row+", "+m.unit, ", ")+": "+m.String())
		}
	}
	text := "\n" + list("Behind etcd", behind) + list("Targets missed", missed) + list("Targets not measured", unknown)
	if len(r.gaps) > 0 {
		text += list("Failed, so that its rows have fewer rounds or none", r.gaps)
	}
	return text
}

func (m mark) judge(f *figure) (got string, reached, known bool) {
	if m.against != "" {
		times, known := f.times(m.against)
		return fmt.Sprintf("%.2f times", times), times >= m.value, known
	}
	ours := f.values[cluster.Atoll]
	if len(ours) == 0 {
		return "", false, false
	}
	return number(median(ours)), median(ours) <= m.value, true
}

func (m mark) String() string {
	if m.against != "" {
		return fmt.Sprintf("%g times better than %s", m.value, m.against)
	}
	return fmt.Sprintf("at most %g", m.value)
}

func list(title string, items []string) string {
	if len(items) == 0 {
		return fmt.Sprintf("- %s: none.\n", title)
	}
	return fmt.Sprintf("- %s: %s.\n", title, strings.Join(items, "; "))
}
