package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"github.com/atollhq/atoll/tests/bench/gauge"
	"github.com/atollhq/atoll/tests/checkout"
)

// comparePods measures servers with pods, prints the table and writes it into the page.
func comparePods(ctx context.Context, root, atoll string, o options) error {
	if o.baseline == "" {
		return errors.New("-only pods compares two binaries: name the other one with -baseline")
	}
	out, err := exec.CommandContext(ctx, o.baseline, "--version").Output()
	if err != nil {
		return fmt.Errorf("-baseline must name an atoll binary: %w", err)
	}
	version, _, _ := strings.Cut(string(out), "\n")
	rows, err := measurePods(ctx, root, atoll, o)
	if err != nil {
		return err
	}
	table := fmt.Sprintf("Measured on %s: %s, %s. Baseline: %s. Means over %s, %s after the pods were Ready.\n\n%s",
		checkout.Name(rows[0].Commit), time.Now().UTC().Format(time.DateOnly), gauge.Machine(), version, o.idle, o.settle, podsTable(rows))
	fmt.Print(table)
	if o.doc == "" {
		return nil
	}
	return gauge.ReplaceTable(o.doc, "<!-- scripts/bench-node -only pods writes from here -->", "<!-- pods: to here -->", table)
}

// podsTable expects the row without pods first.
func podsTable(rows []withPods) string {
	var b strings.Builder
	b.WriteString("| pods | | atoll | baseline | ratio |\n|---|---|---|---|---|\n")
	for _, r := range rows {
		line := func(name string, decimals int, atoll, baseline float64) {
			fmt.Fprintf(&b, "| %d | %s | %.*f | %.*f | %.2f |\n", r.Pods, name, decimals, atoll, decimals, baseline, atoll/baseline)
		}
		line("memory, MiB", 0, r.Atoll.PSS, r.Baseline.PSS)
		if pods := float64(r.Pods); pods > 0 {
			line("added by each pod, MiB", 1, (r.Atoll.PSS-rows[0].Atoll.PSS)/pods, (r.Baseline.PSS-rows[0].Baseline.PSS)/pods)
			line("of that in shims, MiB", 1, r.Atoll.Shims/pods, r.Baseline.Shims/pods)
		}
		line("CPU, % of one core, at machine load "+r.String(), 1, r.Atoll.CPU, r.Baseline.CPU)
	}
	return b.String()
}
