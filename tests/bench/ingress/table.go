package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/tests/bench/gauge"
	"github.com/atollhq/atoll/tests/checkout"
)

const (
	tableBegins = "<!-- scripts/bench-ingress writes from here -->"
	tableEnds   = "<!-- to here -->"
)

// table needs atoll as the first subject and Traefik as the second.
func table(subjects []*subject, o options) string {
	var b strings.Builder
	now := gauge.Now()
	fmt.Fprintf(&b, "Measured on %s: %s, %s, load %s. %d connections; median of %d runs of %v and of %d routes (min to max).\n\n",
		checkout.Name(now.Commit),
		time.Now().Format(time.DateOnly), gauge.Machine(), now, o.connections, o.rounds, o.duration, o.routes)
	b.WriteString("| |")
	for _, s := range subjects {
		fmt.Fprintf(&b, " %s |", s.name)
	}
	b.WriteString(" atoll / Traefik | target |\n|" + strings.Repeat("---|", len(subjects)+3))
	row := func(name, format, target string, values func(*subject) []float64) {
		fmt.Fprintf(&b, "\n| %s |", name)
		for _, s := range subjects {
			v := values(s)
			fmt.Fprintf(&b, " "+format, median(v))
			if len(v) > 1 {
				fmt.Fprintf(&b, " ("+format+" to "+format+")", slices.Min(v), slices.Max(v))
			}
			b.WriteString(" |")
		}
		fmt.Fprintf(&b, " %.2f | %s |", median(values(subjects[0]))/median(values(subjects[1])), target)
	}
	for _, protocol := range []string{"HTTP", "HTTPS"} {
		figure := func(of func(load) float64) func(*subject) []float64 {
			return func(s *subject) (values []float64) {
				runs := s.http
				if protocol == "HTTPS" {
					runs = s.https
				}
				for _, l := range runs {
					values = append(values, of(l))
				}
				return values
			}
		}
		row(protocol+": requests a second", "%.0f", "ratio at least 1.2", figure(func(l load) float64 { return l.perSecond }))
		row(protocol+": p99 latency, ms", "%.1f", "ratio at most 1", figure(func(l load) float64 { return l.p99Millis }))
		row(protocol+": CPU per request, µs", "%.0f", "", figure(func(l load) float64 { return l.cpuMicros }))
	}
	row("resident memory under load, MiB", "%.1f", "ratio at most 0.25", func(s *subject) []float64 { return []float64{s.residentMiB} })
	row("new route until it answers, ms", "%.0f", "at most 200 ms", func(s *subject) []float64 { return s.routeMillis })
	return b.String()
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}
