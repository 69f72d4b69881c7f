package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// results are kept between runs, so that one part can be measured again. Each part saves only its own fields.
type results struct {
	Conditions   map[string]string  `json:",omitzero"` // by part
	Atoll, Plain traffic            `json:",omitzero"`
	Failover     time.Duration      `json:",omitzero"`
	HubIdleMiB   float64            `json:",omitzero"`
	HubMiB       map[string]float64 `json:",omitzero"` // by image: the peak from its push until the site runs it
	Sites        int                `json:",omitzero"`
	ConnectedMiB float64            `json:",omitzero"`
	Speeds       []speed            `json:",omitzero"`
	Data         []dataRun          `json:",omitzero"`
	Rounds       []round            `json:",omitzero"`
}

// traffic is by image.
type traffic map[string]delivery

type delivery struct{ UplinkBytes, LayerBytes float64 }

func (d delivery) copies() float64 { return d.UplinkBytes / d.LayerBytes }

func target(text string, met bool) string {
	if met {
		return text + ": met"
	}
	return text + ": **missed**"
}

// table builds the rows of a Markdown table.
type table struct {
	strings.Builder
	results
}

func (t *table) row(name, atoll, plain, goal string) {
	fmt.Fprintf(t, "| %s | %s | %s | %s |\n", name, atoll, plain, goal)
}

// figure is computed from the uplink bytes of one image.
type figure struct {
	of           func(t traffic, image string) float64
	format, goal string
	most         float64
}

func (t *table) bytesRow(name, image string, f figure) {
	var cells, totals [2]string
	var layerBytes float64
	for n, measured := range []traffic{t.Atoll, t.Plain} {
		if d, ok := measured[image]; ok {
			cells[n], layerBytes = fmt.Sprintf(f.format, f.of(measured, image)), d.LayerBytes
			totals[n] = fmt.Sprintf("%.1f MB", d.UplinkBytes/mb)
		}
	}
	if cells[0] != "" && f.goal != "" {
		f.goal = target(f.goal, f.of(t.Atoll, image) <= f.most)
	}
	if layerBytes > 0 {
		t.row(fmt.Sprintf("%s (%.0f MB)", name, layerBytes/mb), cells[0], cells[1], f.goal)
		t.row("the same, on the uplink in all", totals[0], totals[1], "")
	}
}

func (t *table) trafficRows() {
	copies := func(t traffic, image string) float64 { return t[image].copies() }
	percent := func(t traffic, image string) float64 { return 100 * t[image].copies() }
	again := func(t traffic, image string) float64 {
		return (t[image].UplinkBytes - t["large:1"].copies()*t[image].LayerBytes) / (1 << 20)
	}
	t.bytesRow("new image", "large:1", figure{copies, "%.3f copies", "at most 1.03", 1.03})
	t.bytesRow("its next version, 5 % changed", "large:2", figure{percent, "%.1f %%", "at most 8 %", 8})
	all := traffic{}
	maps.Copy(all, t.Atoll)
	maps.Copy(all, t.Plain)
	for _, image := range slices.Sorted(maps.Keys(all)) {
		if name, next := strings.CutSuffix(image, ":2"); next && name != "large" {
			t.bytesRow(strings.ReplaceAll(name, "-", " "), image, figure{of: percent, format: "%.1f %%"})
		}
	}
	t.bytesRow("sent again after an uplink cut", "uplink-cut:1", figure{again, "%.1f MiB", "at most 4 MiB", 4})
	t.bytesRow("sent again after a power cut of all nodes", "power-cut:1", figure{again, "%.1f MiB", "at most 4 MiB", 4})
}

func (r results) conditions() string {
	var text strings.Builder
	for _, part := range slices.Sorted(maps.Keys(r.Conditions)) {
		fmt.Fprintf(&text, "- Part `%s`. %s\n", part, r.Conditions[part])
	}
	return text.String()
}

func (r results) String() string {
	t := &table{results: r}
	fmt.Fprint(t, r.conditions())
	fmt.Fprint(t, "\n| | atoll | plain containerd | target |\n|---|---|---|---|\n")
	t.trafficRows()
	if r.Failover > 0 {
		t.row("node dead and uplink cut, until the app answers", fmt.Sprintf("%.1f s", r.Failover.Seconds()), "",
			target("at most 30 s", r.Failover <= 30*time.Second))
		t.row("hub memory with one site: idle", fmt.Sprintf("%.0f MiB", r.HubIdleMiB), "", "")
		t.row("hub memory with one site: new image", fmt.Sprintf("%.0f MiB", r.HubMiB["large:1"]), "", "")
		t.row("hub memory with one site: its delta", fmt.Sprintf("%.0f MiB", r.HubMiB["large:2"]), "", "")
	}
	for n, round := range r.Rounds {
		goal := ""
		if n == 0 {
			t.row(fmt.Sprintf("hub memory, %d sites connected", r.Sites), fmt.Sprintf("%.0f MiB", r.ConnectedMiB), "", "")
		} else {
			goal = target("within 10 % of the smaller image's", round.PeakMiB <= 1.1*r.Rounds[0].PeakMiB)
		}
		t.row(fmt.Sprintf("hub memory, all staging an image of %.3g MB", float64(round.ImageBytes)/mb),
			fmt.Sprintf("%.0f MiB", round.PeakMiB), "", goal)
		t.row("the same, until all have it", fmt.Sprintf("%.0f s", round.Took.Seconds()), "", "")
	}
	t.speedRows()
	t.dataRows()
	return t.Builder.String()
}
