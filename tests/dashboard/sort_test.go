package dashboard_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/atollhq/atoll/fleet/hub/dashboard"
	"github.com/atollhq/atoll/fleet/hub/dashboard/dashboardtest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// sortCells builds a table of one column as a page would, presses its heading, and returns the cells.
const sortCells = `(async (cells) => {
	const {h} = await import("/ui/assets/dom.js");
	const table = h("table", {class: "rows"}, h("thead", null, h("tr", null, h("th", null, cells.join()))),
		h("tbody", null, cells.map((text) => h("tr", null, h("td", null, text)))));
	document.body.append(table);
	table.querySelector("button").click();
	table.remove();
	return [...table.querySelectorAll("td")].map((td) => td.textContent);
})(%s)`

func TestSorting(t *testing.T) {
	tier.Full(t, 15*time.Second, tier.Browser)
	hub, base := preview(t, 1000)
	p := open(t, base, 1440, 900)
	p.signIn(dashboardtest.Admin)

	for _, want := range [][]string{
		{"-3", "0.25", "0.5", "9", "1,200", "–"},
		{"9 of 1,000", "80 of 90", "1,000 of 1,000"},
		{"9.5%", "99.25%", "99.9%", "100%", "unknown"},
		{"45 s", "2 min", "1 h", "1 h 5 min", "11 h", "3 d"},
		{"900ms", "45s", "2m30s", "1h0m0s"},
		{"3 d ago", "1 h 5 min ago", "59 min ago", "just now", "never"},
		{"31 Dec 2025, 23:59", "2 Feb 2026, 09:00", "1 Sept 2026, 08:00", "1 Sept 2026, 10:00"},
		{"512 B", "900 MiB of 2 GiB", "1.5 GiB", "10Gi"},
		{"10.0.0.9", "10.0.0.10", "10.2.0.1"},
		{"store-9", "Store-10", "store-11", ""},
	} {
		reversed := slices.Clone(want)
		slices.Reverse(reversed)
		cells, err := json.Marshal(reversed)
		p.must(err)
		var got []string
		p.must(p.Eval(fmt.Sprintf(sortCells, cells), &got))
		if !slices.Equal(got, want) {
			t.Errorf("sorted as %q, want %q", got, want)
		}
	}

	const names = `[...document.querySelectorAll("main tbody tr")].map((r) => r.cells[0].textContent).join()`
	sortedBy := func(column, direction string) string {
		return says("th[aria-sort="+direction+"]", column) + ` && document.querySelectorAll("[aria-sort]").length === 1`
	}

	// The Fleet page shows 200 rows, and sorts all 1,000.
	p.visit("/ui/?view=table", drawn)
	p.must(p.Run(chromedp.Click(chromedp.CSS("th .sort"))))
	p.await(sortedBy("Site", "ascending") + " && " + names + `.startsWith("store-00000,store-00001,")`)
	p.must(p.Run(chromedp.KeyEvent(kb.Enter)))
	p.await(sortedBy("Site", "descending") + " && " + names + `.startsWith("store-00999,store-00998,")`)
	hub.Fleet.Put(dashboard.Site{Name: "zoo", Phase: "Connected"})
	p.await(sortedBy("Site", "descending") + " && " + names + `.startsWith("zoo,store-00999,") && document.activeElement.matches(".sort")`)
	p.shot("sorted-sites")

	// The Apps page knows nothing of sorting.
	setApps := func(a, b, c int) {
		hub.Fleet.SetBoard(nil, nil, []dashboard.App{{Name: "a", Total: 2000, Failed: a}, {Name: "b", Total: 2000, Failed: b}, {Name: "c", Total: 2000, Failed: c}})
	}
	setApps(1100, 9, 80)
	p.visit("/ui/apps", names+` === "a,c,b"`)
	p.must(p.Eval(`[...document.querySelectorAll(".sort")].find((b) => b.textContent === "Failing").focus()`, nil))
	p.must(p.Run(chromedp.KeyEvent(kb.Enter)))
	p.await(sortedBy("Failing", "ascending") + " && " + names + ` === "b,c,a"`)
	setApps(100, 1200, 80)
	p.await(sortedBy("Failing", "ascending") + " && " + names + ` === "c,a,b"`)
	p.must(p.Run(chromedp.KeyEvent(kb.Enter + kb.Enter)))
	p.await(`!document.querySelector("[aria-sort]") && ` + names + ` === "b,a,c"`)
}
