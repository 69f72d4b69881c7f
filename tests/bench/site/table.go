package main

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/tests/bench/gauge"
	"github.com/atollhq/atoll/tests/checkout"
)

// The table stands between these lines of the page.
const (
	tableBegins = "<!-- scripts/bench-site writes from here -->"
	tableEnds   = "<!-- bench-site: to here -->"
)

// rows of times, in the order of the table.
var rows = []struct{ key, name, mark string }{
	{"forming", "three blank nodes to three Ready, s", "25"},
	{"leader, first server", "the leader loses power, to the first write that the API acknowledges, s", ""},
	{"leader, all servers", "the same, to writes at all API servers that are left, s", "2"},
	{"vip", "the leader loses power, to the virtual IP answering again, s", "5"},
	{"node", "a node loses power, to its pods Ready elsewhere, s", "30"},
	{"power, three Ready", "all three lose power, to three Ready, s", ""},
	{"power, pods Running", "the same, to their pods Running, s", "30"},
	{"replacement", "a blank node replaces a dead one, to voter, s", "60"},
}

// rowsOf are the rows that a step fills.
var rowsOf = map[string][]string{
	"leader": {"leader, first server", "leader, all servers", "vip"}, "node": {"node"}, "power": {"power, three Ready", "power, pods Running"}, "replacement": {"replacement"},
}

// results are all figures, by row and subject.
type results struct {
	Date  time.Time
	Times map[string]map[string]Series
	Idle  map[string]Idle
}

// load reads earlier figures, if there are any: a run may measure a part.
func load(file string) (*results, error) {
	r := &results{}
	err := gauge.Load(file, r)
	if r.Times == nil {
		r.Times = map[string]map[string]Series{}
	}
	for _, row := range rows {
		if r.Times[row.key] == nil {
			r.Times[row.key] = map[string]Series{}
		}
	}
	if r.Idle == nil {
		r.Idle = map[string]Idle{}
	}
	r.Date = time.Now().UTC()
	return r, err
}

// table is what goes into the page.
func (r *results) table() string {
	var b strings.Builder
	fmt.Fprintf(&b, "Measured on %s: %s, %s. Median (min to max). Load is the machine's, at the last run.\n\n",
		checkout.Name(r.commits()...), r.Date.Format(time.DateOnly), gauge.Machine())
	b.WriteString("| | target | atoll | runs | load | separate processes on etcd | runs | load |\n")
	b.WriteString("|---|---|---|---|---|---|---|---|\n")
	for _, row := range rows {
		fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", row.name, row.mark, cell(r.Times[row.key]["atoll"]), cell(r.Times[row.key]["peer"]))
	}
	for _, row := range []struct {
		name, mark, format string
		get                func(Idle) float64
	}{
		{"memory of a server at idle, Pss without pods, MiB", "350", "%.0f", func(i Idle) float64 { return i.PSS }},
		{"CPU of a server at idle, % of one core", "4", "%.1f", func(i Idle) float64 { return i.CPU }},
		{"written by a server at idle, MiB a minute", "", "%.2f", func(i Idle) float64 { return i.Written }},
		{"flushes of a server's disk at idle, a second", "", "%.2f", func(i Idle) float64 { return i.Flushes }},
	} {
		figure := func(subject string) string {
			one, measured := r.Idle[subject]
			if !measured {
				return notMeasured
			}
			return fmt.Sprintf(row.format+" | 1 | %s", row.get(one), one.Conditions)
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", row.name, row.mark, figure("atoll"), figure("peer"))
	}
	return b.String()
}

// commits are those of atoll's figures, which may come from several runs.
func (r *results) commits() (all []string) {
	for _, row := range r.Times {
		if s := row["atoll"]; len(s.Times) > 0 {
			all = append(all, s.Commit)
		}
	}
	if one, measured := r.Idle["atoll"]; measured {
		all = append(all, one.Commit)
	}
	return all
}

// notMeasured fills a subject's three columns.
const notMeasured = "not measured | |"

func cell(s Series) string {
	if len(s.Times) == 0 {
		return notMeasured
	}
	times := slices.Clone(s.Times)
	slices.Sort(times)
	return fmt.Sprintf("%.1f (%.1f to %.1f) | %d | %s", times[len(times)/2].Seconds(), times[0].Seconds(), times[len(times)-1].Seconds(), len(times), s.Conditions)
}

// isPause tells whether a process is the sandbox of a pod.
func isPause(pid int) bool {
	name, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
	return err == nil && strings.TrimSpace(string(name)) == "pause"
}
