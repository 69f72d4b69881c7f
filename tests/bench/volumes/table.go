package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/atollhq/atoll/tests/bench/gauge"
	"github.com/atollhq/atoll/tests/checkout"
)

const (
	tablesBegin = "<!-- tables: scripts/bench-volumes -->"
	tablesEnd   = "<!-- end of tables -->"

	failoverMarkSeconds        = 40
	nodeMarkMiB, volumeMarkMiB = 30, 5
)

func (r results) tables(o options) string {
	now := gauge.Now()
	var lines []string
	row := func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) }
	row("Measured on %s: %s. Medians of %d runs, with the range in brackets.",
		checkout.Name(now.Commit), gauge.Machine(), o.rounds)
	row("\n%s", r.host.table("All nodes on the host's one disk"))
	if len(r.failovers) > 0 {
		seconds := slices.Sorted(slices.Values(r.failovers))
		row("| Node dead to the next commit, s (%d cuts) | Not before the node returns | %s | | %d s: %s |",
			len(seconds), spread(seconds), failoverMarkSeconds, verdict(slices.Max(seconds) <= failoverMarkSeconds))
	}
	row("\n%s", r.host.ceiling())
	if o.flush > 0 {
		row("\n%s", r.simulated.table(fmt.Sprintf("A simulated disk for each node, %v a flush", o.flush)))
		row("\n%s", r.simulated.ceiling())
	}

	row("\n| Written to a node's disk | `local-path` | `replicated`, the pod's node | `replicated`, another node |\n|---|---|---|---|")
	for _, s := range r.host.workloads {
		unit, scale := "KiB per commit", float64(1<<10)
		if s.unit == "MiB" {
			unit, scale = "bytes per byte", 1<<20
		}
		written := func(samples []sample, node int) float64 {
			return median(sorted(samples, func(one sample) float64 { return one.bytesPerUnit[node] / scale }))
		}
		if !s.reads {
			row("| %s, %s | %.2f | %.2f | %.2f |", s.name, unit, written(s.local, 0), written(s.replicated, 0), written(s.replicated, 1))
		}
	}

	row("\n| Memory, MiB | Replicator on the pods' node | Peak | On another node | Peak | Mark | atoll, anonymous |")
	row("|---|---|---|---|---|---|---|")
	for _, m := range r.memory {
		mark := 0
		if m.volumes > 0 {
			mark = nodeMarkMiB + m.volumes*volumeMarkMiB
		}
		row("| %s | %.1f | %.1f | %.1f | %.1f | %d: %s | %.0f |", m.when, m.now[0], m.peak[0], m.now[1], m.peak[1],
			mark, verdict(max(m.peak[0], m.peak[1]) <= float64(mark)), m.atoll)
	}
	return strings.Join(lines, "\n")
}

func (all speeds) table(title string) string {
	text := "| " + title + " | `local-path` | `replicated` | Share | Mark |\n|---|---|---|---|---|"
	for _, s := range all.workloads {
		rate := func(one sample) float64 { return one.perSecond }
		local, replicated := sorted(s.local, rate), sorted(s.replicated, rate)
		share, mark := median(replicated)/median(local), ""
		if s.mark > 0 {
			mark = fmt.Sprintf("%.0f %%: %s", 100*s.mark, verdict(share >= s.mark))
		}
		text += fmt.Sprintf("\n| %s, %s/s | %s | %s | %.0f %% | %s |",
			s.name, s.unit, spread(local), spread(replicated), 100*share, mark)
	}
	return text
}

func (all speeds) ceiling() string {
	alone, together := slices.Sorted(slices.Values(all.alone)), slices.Sorted(slices.Values(all.together))
	return fmt.Sprintf("Without atoll's volumes, a plain file takes %s syncs/s on one node, and %s in step on all three: %.0f %%.",
		spread(alone), spread(together), 100*median(together)/median(alone))
}

func verdict(met bool) string {
	if met {
		return "met"
	}
	return "**missed**"
}

func sorted(samples []sample, value func(sample) float64) (values []float64) {
	for _, one := range samples {
		values = append(values, value(one))
	}
	slices.Sort(values)
	return values
}

func median(sorted []float64) float64 {
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

func spread(sorted []float64) string {
	return fmt.Sprintf("%.0f (%.0f to %.0f)", median(sorted), sorted[0], sorted[len(sorted)-1])
}
