package main

import (
	"fmt"
	"slices"
	"strings"
)

// table has a column for each build. Figures go into the last one.
type table struct {
	columns []string
	rows    []row
}

type row struct {
	what, target string
	figures      []string // by column
}

// add puts a figure into the next row of that name, or a new one. Names repeat, and all builds add rows in one order.
func (t *table) add(what, target, figure string) {
	column := len(t.columns) - 1
	last := -1 // the row that this build has filled last
	for i, r := range t.rows {
		if len(r.figures) > column {
			last = i
		}
	}
	i := last + 1 + slices.IndexFunc(t.rows[last+1:], func(r row) bool { return r.what == what })
	if i == last {
		i, t.rows = len(t.rows), append(t.rows, row{what: what, target: target})
	}
	r := &t.rows[i]
	r.figures = append(append(r.figures, make([]string, column-len(r.figures))...), figure)
}

func (t *table) String() string {
	var text strings.Builder
	fmt.Fprintf(&text, "| | target | %s |\n|---|---|%s\n", strings.Join(t.columns, " | "), strings.Repeat("---|", len(t.columns)))
	for _, r := range t.rows {
		figures := append(r.figures, make([]string, len(t.columns)-len(r.figures))...)
		fmt.Fprintf(&text, "| %s | %s | %s |\n", r.what, r.target, strings.Join(figures, " | "))
	}
	return text.String()
}
