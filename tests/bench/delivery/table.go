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
	tableBegins = "<!-- scripts/bench-delivery writes from here -->"
	tableEnds   = "<!-- bench-delivery: to here -->"
	podsBegins  = "<!-- scripts/bench-delivery -only pods writes from here -->"
	podsEnds    = "<!-- bench-delivery -only pods: to here -->"
)

func (b *bench) table() string {
	var t strings.Builder
	fmt.Fprintf(&t, "Measured on %s: %s, %s. Machine load: %s. One image: median of %d (min to max); the rest once.\n\n",
		checkout.Name(b.conditions.Commit),
		time.Now().UTC().Format(time.DateOnly), gauge.Machine(), b.conditions, b.options.bumps)
	t.WriteString("| | atoll | Flux, notified of each push at once |\n|---|---|---|\n")
	row := func(name, format string, atoll, flux any) {
		fmt.Fprintf(&t, "| %s | "+format+" | "+format+" |\n", name, atoll, flux)
	}
	a, f := b.atoll, b.flux
	row(fmt.Sprintf("%d new apps: push to all applied, s", apps), "%.2f", a.seconds[0], f.seconds[0])
	row("the same, bytes on the uplink", "%.0f", a.bytes[0], f.bytes[0])
	row("one image: push to applied, s", "%s", spread(a.seconds[1:], 2), spread(f.seconds[1:], 2))
	row("the same, bytes on the uplink", "%s", spread(a.bytes[1:], 0), spread(f.bytes[1:], 0))
	row(fmt.Sprintf("idle for %.0f s, bytes on the uplink", b.idleTime().Seconds()), "%.0f", a.idleBytes, f.idleBytes)
	toMBPerDay := 24 / b.idleTime().Hours() / 1e6
	row("the same, extrapolated, MB a day", "%.1f", a.idleBytes*toMBPerDay, f.idleBytes*toMBPerDay)
	plain := b.plainMemory.anonymous
	row(fmt.Sprintf("anonymous memory, beyond the %.0f of a node without delivery, MiB", plain), "%.0f", a.memory.anonymous-plain, f.memory.anonymous-plain)
	row("processes of its own: Pss, MiB", "%s", "none", fmt.Sprintf("%.0f", f.memory.fluxPSS))
	row("of that anonymous, MiB", "%s", "none", fmt.Sprintf("%.0f", f.memory.fluxAnonymous))
	return t.String()
}

func podsTable(subjects []*podsSubject, c gauge.Conditions) string {
	var t strings.Builder
	fmt.Fprintf(&t, "Measured on %s: %s, %s. Machine load: %s. Median of %d (min to max).\n\n",
		checkout.Name(c.Commit), time.Now().UTC().Format(time.DateOnly), gauge.Machine(), c, len(subjects[0].seconds))
	fmt.Fprintf(&t, "| | %d new apps: push to all pods ready, s | One changed image: push to its pod ready, s |\n|---|---|---|\n", apps)
	for _, s := range subjects {
		fmt.Fprintf(&t, "| %s | %s | %s |\n", s.name, spread(s.seconds, 1), spread(s.bumps, 2))
	}
	return t.String()
}

// spread is "median (min to max)".
func spread(values []float64, decimals int) string {
	v, n := slices.Sorted(slices.Values(values)), len(values)
	return fmt.Sprintf("%.*f (%.*f to %.*f)", decimals, (v[(n-1)/2]+v[n/2])/2, decimals, v[0], decimals, v[n-1])
}
