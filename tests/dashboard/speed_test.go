package dashboard_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/hub/dashboard/dashboardtest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// figures of one look at the overview, in milliseconds.
type figures struct {
	Paint float64 `json:"paint"` // first
	Grid  float64 `json:"grid"`  // all sites are on the screen
	Bytes float64 `json:"bytes"` // over the wire, all files and data
}

// tries is how often each filter is measured. Other work on the machine interrupts some of them; what a filter costs is the quickest.
const tries = 5

// measure loads the overview anew, types filters and chooses groups. filter is what each costs, in milliseconds.
func measure(t *testing.T, p *page) (load []figures, filter []float64) {
	t.Helper()
	for range 5 {
		p.visit("/ui/", drawn)
		var f figures
		p.must(p.Eval(`({paint: performance.getEntriesByName("first-contentful-paint")[0]?.startTime ?? 0, grid: performance.getEntriesByName("atoll:grid")[0].startTime,
			bytes: performance.getEntriesByType("resource").reduce((n, r) => n + r.transferSize, 0)})`, &f))
		load = append(load, f)
	}
	for range tries {
		var costs []float64
		p.must(p.Eval(filters, &costs))
		for i, ms := range costs {
			if i == len(filter) {
				filter = append(filter, ms)
			}
			filter[i] = min(filter[i], ms)
		}
	}
	return load, filter
}

// filters types filters and chooses groups, and returns what each has cost.
const filters = `(async () => {
	const frame = () => new Promise((r) => requestAnimationFrame(() => setTimeout(r)));
	const costs = [];
	window.untilFrame ??= [];
	const input = document.querySelector("#filter"), by = document.querySelector("[data-by]");
	const timed = async (change) => {
		const began = performance.now();
		change();
		costs.push(performance.getEntriesByName("atoll:filter").at(-1).duration);
		await frame();
		window.untilFrame.push(performance.now() - began);
	};
	for (const group of ["", "region", "format", "health"]) {
		const key = [...by.options].find((o) => o.value === group);
		if (!key) continue;
		await timed(() => { by.value = group; by.dispatchEvent(new Event("change", {bubbles: true})); });
		for (const q of ["s", "st", "region=south", "region!=south is:failing", "is:failing", "store-001", "cause=x", ""]) await timed(() => { input.value = q; input.dispatchEvent(new Event("input")); });
	}
	return costs;
})()`

// report only logs, because the figures depend on the machine. The targets at 10,000 sites are 1 s for the first paint
// and 100 ms for a filter.
func report(t *testing.T, p *page, load []figures, filter []float64) {
	t.Helper()
	slices.Sort(filter)
	slices.SortFunc(load, func(a, b figures) int { return int(a.Grid - b.Grid) })
	mid := load[len(load)/2]
	var frames []float64
	p.must(p.Eval(`window.untilFrame`, &frames))
	slices.Sort(frames)
	t.Logf("first paint %.0f ms, all sites drawn after %.0f ms (median of %d), %.0f KiB; filter, group and draw: median %.1f ms, slowest %.1f ms of %d; until the frame after: median %.0f ms, slowest %.0f ms",
		mid.Paint, mid.Grid, len(load), mid.Bytes/1024, filter[len(filter)/2], filter[len(filter)-1], len(filter), frames[len(frames)/2], frames[len(frames)-1])
}

// onePage logs how long a page of a large fleet takes to draw. wait is true when all of a page is there.
func onePage(t *testing.T, p *page, path, wait string) {
	t.Helper()
	var took []float64
	for range 5 {
		p.visit(path, `performance.getEntriesByName("atoll:drawn").length && `+wait)
		var ms float64
		p.must(p.Eval(`performance.getEntriesByName("atoll:drawn")[0].startTime`, &ms))
		took = append(took, ms)
	}
	slices.Sort(took)
	t.Logf("%s is drawn after %.0f ms (median of %d, quickest %.0f, slowest %.0f)", path, took[len(took)/2], len(took), took[0], took[len(took)-1])
}

// The pages of a large fleet are complete. Their times depend on the machine's load, so only the soak checks those.
func TestLargeFleet(t *testing.T) {
	tier.Full(t, 20*time.Second, tier.Browser)
	const app, appDrawn = "/ui/apps/pos", `document.querySelectorAll("tbody tr").length === 200`
	const rollout, rolloutDrawn = "/ui/rollouts/r-000042", `document.querySelectorAll(".wave").length === 4`
	_, base := preview(t, 10_000)
	p := open(t, base, 1440, 900)
	p.signIn(dashboardtest.Admin)
	p.visit("/ui/", drawn)
	var costs []float64
	p.must(p.Eval(filters, &costs))
	var count int
	p.must(p.Eval(`+document.querySelector("#shown").textContent.replace(/\D/g, "")`, &count))
	if count != 10_000 {
		t.Error(fmt.Sprint("sites at the end: ", count))
	}
	p.visit(app, appDrawn)
	p.visit(rollout, rolloutDrawn)
	if !tier.Long() {
		return
	}
	load, filter := measure(t, p)
	report(t, p, load, filter)
	onePage(t, p, app, appDrawn)
	onePage(t, p, rollout, rolloutDrawn)
}
