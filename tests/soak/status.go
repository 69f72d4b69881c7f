package main

import (
	"fmt"
	"text/tabwriter"
	"time"
)

// status lists the stale units in the order in which they would run. Repetitions are only counted, unless they failed.
func (s *soak) status() error {
	rows, err := readTable(s.file())
	if err != nil {
		return err
	}
	type count struct {
		all, stale int
		takes      time.Duration
	}
	var scenarios, repetitions count
	w := tabwriter.NewWriter(s.out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "STALE\tTAKES\tLATEST RESULT")
	for _, u := range rows.order(s.chosen, s.commit, s.fresh) {
		r, c := rows[u.name], &scenarios
		if u.repetition {
			c = &repetitions
		}
		if c.all++; !s.fresh.stale(r) {
			continue
		}
		c.stale++
		c.takes += rows.estimate(u)
		if !u.repetition || r.hasFailed() {
			fmt.Fprintf(w, "%s\t%s\t%s\n", u.name, rows.estimate(u), r)
		}
	}
	total := func(kind string, c count) {
		if c.all > 0 {
			fmt.Fprintf(w, "%d of %d %s have passed since %s; the others take about %.1f hours\n",
				c.all-c.stale, c.all, kind, s.fresh, c.takes.Hours())
		}
	}
	total("scenarios", scenarios)
	total("repetitions", repetitions)
	return w.Flush()
}

func (r row) String() string {
	if r.result == "" {
		return "never run"
	}
	text := fmt.Sprintf("%s on %s at %s", r.result, r.date.Format(time.DateOnly), r.commit)
	if r.shortenedBy != "" {
		text += " with " + r.shortenedBy
	}
	return text
}
