package main

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/tests/bench/gauge"
	"github.com/atollhq/atoll/tests/checkout"
)

// The table stands between these lines of the page.
const (
	tableBegins = "<!-- scripts/bench-node writes from here -->"
	tableEnds   = "<!-- to here -->"
)

// results are all figures, by the subject's name.
type results struct {
	Date   time.Time
	Starts map[string][]start
	Idle   map[string]rest
}

// load reads earlier figures, if there are any: a run may measure a part.
func load(file string) (*results, error) {
	r := &results{}
	err := gauge.Load(file, r)
	if r.Starts == nil {
		r.Starts = map[string][]start{}
	}
	if r.Idle == nil {
		r.Idle = map[string]rest{}
	}
	r.Date = time.Now().UTC()
	return r, err
}

// table is what goes into the page.
func (r *results) table() string {
	var b strings.Builder
	fmt.Fprintf(&b, "Measured on %s: %s, %s. Starts: median of %d (min to max).\n\n",
		checkout.Name(r.commits()...), r.Date.Format(time.DateOnly), gauge.Machine(), len(r.Starts["atoll"]))
	b.WriteString("| | target | atoll | separate processes on etcd |\n|---|---|---|---|\n")
	row := func(name, mark string, cell func(subject string) string) {
		fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", name, mark, cell("atoll"), cell("peer"))
	}
	times := func(get func(start) time.Duration) func(string) string {
		return func(subject string) string { return spread(r.Starts[subject], get) }
	}
	row("machine load during the starts", "", func(subject string) string {
		if all := r.Starts[subject]; len(all) > 0 {
			return all[len(all)-1].Conditions.String()
		}
		return "not measured"
	})
	row("empty disk to node Ready, s", "5", times(func(s start) time.Duration { return s.Ready }))
	row("empty disk to first pod Running, s", "8", times(func(s start) time.Duration { return s.Pod }))
	row("restart to Ready, s", "", times(func(s start) time.Duration { return s.Restart }))
	figure := func(format string, get func(rest) float64) func(string) string {
		return func(subject string) string {
			one, measured := r.Idle[subject]
			if !measured {
				return "not measured"
			}
			return fmt.Sprintf(format, get(one))
		}
	}
	row("machine load at idle", "", func(subject string) string { return r.Idle[subject].Conditions.String() })
	row("memory, Pss of all processes without pods, MiB", "350", figure("%.0f", func(i rest) float64 { return i.PSS }))
	row("of that anonymous, MiB", "", figure("%.0f", func(i rest) float64 { return i.Anon }))
	row("processes", "", figure("%.0f", func(i rest) float64 { return float64(i.Processes) }))
	row("CPU at idle, % of one core", "4", figure("%.1f", func(i rest) float64 { return i.CPU }))
	row("written to the disk at idle, MiB a minute", "", figure("%.2f", func(i rest) float64 { return i.Written }))
	row("flushes of the disk at idle, per second", "", figure("%.2f", func(i rest) float64 { return i.Flushes }))
	row("download, MiB", "60", func(subject string) string {
		info, err := os.Stat("dist/atoll-linux-" + runtime.GOARCH)
		if subject != "atoll" || err != nil {
			return ""
		}
		return fmt.Sprintf("%.1f", float64(info.Size())/(1<<20))
	})
	return b.String()
}

// commits are those of atoll's figures, which may come from several runs.
func (r *results) commits() (all []string) {
	for _, one := range r.Starts["atoll"] {
		all = append(all, one.Commit)
	}
	if one, measured := r.Idle["atoll"]; measured {
		all = append(all, one.Commit)
	}
	return all
}

func spread(all []start, get func(start) time.Duration) string {
	if len(all) == 0 {
		return "not measured"
	}
	var times []time.Duration
	for _, one := range all {
		times = append(times, get(one))
	}
	slices.Sort(times)
	return fmt.Sprintf("%.1f (%.1f to %.1f)", times[len(times)/2].Seconds(), times[0].Seconds(), times[len(times)-1].Seconds())
}
