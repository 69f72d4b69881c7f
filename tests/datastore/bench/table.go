package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/tests/checkout"
	"github.com/atollhq/atoll/tests/datastore/cluster"
)

// better says which way a figure should go.
type better bool

const (
	higher better = true
	lower  better = false
)

// figure is one line of the table.
type figure struct {
	row, unit string
	better    better
	values    map[cluster.Kind][]float64
}

type results struct {
	subjects []cluster.Subject
	starting sync.Mutex // one cluster starts at a time, so that none takes a port that another one has looked up

	mu      sync.Mutex // guards what is below
	figures []*figure
	failed  error
	gaps    []string // what it was that failed
}

func newResults(subjects []cluster.Subject) *results { return &results{subjects: subjects} }

func (r *results) start(ctx context.Context, opts cluster.Options) (*cluster.Cluster, error) {
	r.starting.Lock()
	defer r.starting.Unlock()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return cluster.Start(ctx, opts)
}

func (r *results) fail(what string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failed = errors.Join(r.failed, err)
	r.gaps = append(r.gaps, what)
}

func (b *bench) record(row, unit string, good better, v float64) {
	fmt.Fprintf(os.Stderr, "%-6s %-55s %12.2f %s\n", b.subject.Kind, row, v, unit)
	r := b.results
	r.mu.Lock()
	defer r.mu.Unlock()
	i := slices.IndexFunc(r.figures, func(f *figure) bool { return f.row == row && f.unit == unit })
	if i < 0 {
		i = len(r.figures)
		r.figures = append(r.figures, &figure{row: row, unit: unit, better: good, values: map[cluster.Kind][]float64{}})
	}
	r.figures[i].values[b.subject.Kind] = append(r.figures[i].values[b.subject.Kind], v)
}

func median(values []float64) float64 {
	s := slices.Sorted(slices.Values(values))
	if len(s)%2 == 1 {
		return s[len(s)/2]
	}
	return (s[len(s)/2-1] + s[len(s)/2]) / 2
}

// table writes medians, and what of atoll's is how many times better (or worse, below 1) than the others'.
func (r *results) table(s settings, took time.Duration) string {
	var t strings.Builder
	version := "Linux"
	if out, err := exec.Command("uname", "-r").Output(); err == nil {
		version += " " + strings.TrimSpace(string(out))
	}
	fmt.Fprintf(&t, "Measured on %s: ", checkout.Name(checkout.Commit()))
	fmt.Fprintf(&t, "%s, %d cores, %s; all of it took %s. Rounds that alternate between the subjects: %d, each row for %s, with %d keys in lists. Medians; in brackets lowest and\n"+
		"highest. The last two groups are %d stretches one after the other with all subjects side by side, those at rest %s long with a compaction in each.\n",
		time.Now().UTC().Format(time.DateOnly), runtime.NumCPU(), version, took.Round(time.Second), s.rounds, s.row, s.keys, wearParts, s.rest/wearParts)
	t.WriteString("The last columns say how many times better atoll is than the other: above 1 is better, whatever the unit.\n\n| row | unit |")
	under := "|---|---|"
	for _, subject := range r.subjects {
		fmt.Fprintf(&t, " %s |", title(subject))
		under += "--:|"
	}
	for _, subject := range r.subjects {
		if subject.Kind != cluster.Atoll {
			fmt.Fprintf(&t, " against %s |", subject.Kind)
			under += "--:|"
		}
	}
	t.WriteString("\n" + under + "\n")
	last := ""
	for _, f := range r.figures {
		name := f.row
		if name == last {
			name = ""
		}
		last = f.row
		fmt.Fprintf(&t, "| %s | %s |", name, f.unit)
		for _, subject := range r.subjects {
			t.WriteString(f.cell(subject.Kind))
		}
		for _, subject := range r.subjects {
			if subject.Kind != cluster.Atoll {
				t.WriteString(f.ratio(subject.Kind))
			}
		}
		t.WriteString("\n")
	}
	t.WriteString(r.verdict())
	return t.String()
}

func title(s cluster.Subject) string {
	if s.Grouped() {
		return string(s.Kind) + " ×3"
	}
	return string(s.Kind) + " ×1"
}

func (f *figure) cell(kind cluster.Kind) string {
	v := f.values[kind]
	if len(v) == 0 {
		return " – |"
	}
	if len(v) == 1 {
		return " " + number(v[0]) + " |"
	}
	return fmt.Sprintf(" %s (%s–%s) |", number(median(v)), number(slices.Min(v)), number(slices.Max(v)))
}

func (f *figure) ratio(other cluster.Kind) string {
	if times, known := f.times(other); known {
		return fmt.Sprintf(" %.2f |", times)
	}
	return " – |"
}

// times is how many times better atoll is than the other, below 1 if it is worse.
func (f *figure) times(other cluster.Kind) (times float64, known bool) {
	ours, theirs := f.values[cluster.Atoll], f.values[other]
	if len(ours) == 0 || len(theirs) == 0 || median(ours) == 0 || median(theirs) == 0 {
		return 0, false
	}
	if f.better == lower {
		return median(theirs) / median(ours), true
	}
	return median(ours) / median(theirs), true
}

// number writes three digits that count.
func number(v float64) string {
	switch {
	case v >= 100:
		return fmt.Sprintf("%.0f", v)
	case v >= 10:
		return fmt.Sprintf("%.1f", v)
	default:
		return fmt.Sprintf("%.2f", v)
	}
}

// The section of the page that is ours.
const (
	sectionBegin = "<!-- bench-datastore: begin -->\n"
	sectionEnd   = "<!-- bench-datastore: end -->\n"
)

// writeSection replaces what is between the markers.
func writeSection(page, table string) error {
	data, err := os.ReadFile(page)
	if err != nil {
		return err
	}
	before, rest, found := strings.Cut(string(data), sectionBegin)
	_, after, closed := strings.Cut(rest, sectionEnd)
	if !found || !closed {
		return fmt.Errorf("%s has no lines %q and %q to write between", page, sectionBegin, sectionEnd)
	}
	return atomicfile.Write(page, []byte(before+sectionBegin+table+sectionEnd+after), 0o644)
}
