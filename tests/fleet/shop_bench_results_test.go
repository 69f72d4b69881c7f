package fleet_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"time"
)

// shopBench has the results of one run of the benchmark.
type shopBench struct {
	columns []string // the first is compared with the second
	file    string   // always has the tables so far
	results []shopResult
}

// shopResult is one figure of one round. It is negative if the event did not occur.
type shopResult struct {
	table, row, column string
	value              float64
}

// record prints the figures of a round.
func (b *shopBench) record(table, column string, figures []milestone) {
	load, _ := os.ReadFile("/proc/loadavg") // only printed
	text := fmt.Sprintf("%s %s: %s; load %.4s\n", time.Now().UTC().Format(time.TimeOnly), column, table, load)
	for _, f := range figures {
		b.results = append(b.results, shopResult{table, f.name, column, f.seconds})
		value := fmt.Sprintf("%.1f", f.seconds)
		if f.seconds < 0 {
			value = "never"
		}
		text += fmt.Sprintf("%8s  %s\n", value, f.name)
	}
	fmt.Print(text)
	if err := os.WriteFile(b.file, []byte(b.tables()), 0o644); err != nil {
		fmt.Println(err)
	}
}

// tables returns the results in Markdown. The caller holds mu, or is alone.
func (b *shopBench) tables() string {
	var text strings.Builder
	for _, table := range distinct(b.results, func(r shopResult) string { return r.table }) {
		results := slices.DeleteFunc(slices.Clone(b.results), func(r shopResult) bool { return r.table != table })
		columns := distinct(results, func(r shopResult) string { return r.column })
		slices.SortFunc(columns, func(x, y string) int { return slices.Index(b.columns, x) - slices.Index(b.columns, y) })
		fmt.Fprintf(&text, "| %s | %s | Ratio |\n|---|%s---|\n", table, strings.Join(columns, " | "), strings.Repeat("---|", len(columns)))
		for _, row := range distinct(results, func(r shopResult) string { return r.row }) {
			fmt.Fprintf(&text, "| %s | %s |\n", row, strings.Join(resultCells(results, row, columns), " | "))
		}
		text.WriteString("\n")
	}
	return text.String() + "Each cell: median (min to max), rounds.\n"
}

// resultCells returns a cell for each column, and the ratio of the first two medians.
func resultCells(results []shopResult, row string, columns []string) (cells []string) {
	var medians []float64
	for _, column := range columns {
		var values []float64
		missing := 0
		for _, r := range results {
			switch {
			case r.row != row || r.column != column:
			case r.value < 0:
				missing++
			default:
				values = append(values, r.value)
			}
		}
		cell := medianCell(values)
		if missing > 0 {
			cell += fmt.Sprintf("; missing in %d", missing)
		} else if len(values) > 0 {
			medians = append(medians, median(values))
		}
		cells = append(cells, cell)
	}
	if len(medians) == 2 && medians[1] > 0 {
		return append(cells, fmt.Sprintf("%.2f", medians[0]/medians[1]))
	}
	return append(cells, "")
}

func distinct(results []shopResult, key func(shopResult) string) (keys []string) {
	for _, r := range results {
		if !slices.Contains(keys, key(r)) {
			keys = append(keys, key(r))
		}
	}
	return keys
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

func medianCell(values []float64) string {
	if len(values) == 0 {
		return "did not occur"
	}
	return fmt.Sprintf("%.1f (%.1f to %.1f), %d", median(values), slices.Min(values), slices.Max(values), len(values))
}
