package dashboard_test

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/hub/dashboard/dashboardtest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// axeSource is the pinned axe-core. The script returns at once when that version is installed.
var axeSource = sync.OnceValues(func() (string, error) {
	if out, err := exec.Command("../../scripts/deps", "axe").CombinedOutput(); err != nil {
		return "", fmt.Errorf("scripts/deps axe: %w: %s", err, out)
	}
	source, err := os.ReadFile("../../out/axe/node_modules/axe-core/axe.min.js")
	return string(source), err
})

func (p *page) violations() []string {
	p.t.Helper()
	source, err := axeSource()
	p.must(err)
	found, err := p.Violations(source)
	p.must(err)
	return found
}

// checkAccessibility checks the page as it is. The other theme and width cost four times as much, so only a soak adds
// them to every screenshot.
func (p *page) checkAccessibility(name string) {
	p.t.Helper()
	if tier.Long() {
		p.checkEveryLayout(name)
		return
	}
	for _, v := range p.violations() {
		p.t.Errorf("%s: %s", name, v)
	}
}

// checkEveryLayout checks the page in both themes on a desktop and a phone, and restores the theme and the size.
func (p *page) checkEveryLayout(name string) {
	p.t.Helper()
	var before struct {
		Width, Height int
		Theme         string
	}
	p.must(p.Eval(`({Width: innerWidth, Height: innerHeight, Theme: document.documentElement.dataset.theme})`, &before))
	for _, width := range []int{1440, 390} {
		p.must(p.Size(width, 844))
		for _, theme := range []string{"light", "dark"} {
			p.must(p.Eval(fmt.Sprintf(`document.documentElement.dataset.theme = %q`, theme), nil))
			for _, v := range p.violations() {
				p.t.Errorf("%s, %s, %d px: %s", name, theme, width, v)
			}
		}
	}
	p.must(p.Size(before.Width, before.Height))
	p.must(p.Eval(fmt.Sprintf(`((data, theme) => { if (theme) data.theme = theme; else delete data.theme; })(document.documentElement.dataset, %q)`, before.Theme), nil))
}

// Every page of the navigation, and one page of each kind below them, passes axe-core and fits a phone.
func TestAccessibility(t *testing.T) {
	tier.Full(t, 90*time.Second, tier.Browser)
	_, base := preview(t, 40)
	p := open(t, base, 390, 844)
	p.Expect("404") // pages for which the made-up hub has no data
	p.signIn(dashboardtest.Admin)
	p.await(`[...document.querySelectorAll(".pages > *")].every((a) => a.getBoundingClientRect().right <= innerWidth + 1)`)
	var paths []string
	p.must(p.Eval(`[...document.querySelectorAll(".pages a")].map((a) => a.pathname)`, &paths))
	paths = append(paths, "/ui/?view=table", "/ui/rollouts/r-000042", "/ui/apps/pos", "/ui/sites/"+well(), "/ui/audit?site="+well())
	for _, path := range paths {
		p.visit(path, `document.querySelector("main h1, main .empty, main .error") && !document.querySelector(".loading")`)
		p.await(`document.documentElement.scrollWidth <= 390`)
		p.must(os.MkdirAll(shots, 0o755))
		p.must(p.Shot(shots + "/phone" + strings.NewReplacer("/ui/", "-", "/", "-", "?", "-", "=", "-").Replace(path) + ".png"))
		p.checkEveryLayout(path)
	}
	p.visit("/ui/apps", `document.querySelector("tbody tr") && [...document.querySelectorAll("td")].every((td) => td.getBoundingClientRect().right <= 390)`)

	p.must(p.Eval(`void document.body.prepend(document.createElement("button"))`, nil))
	if found := p.violations(); len(found) != 1 || !strings.HasPrefix(found[0], "button-name") {
		t.Errorf("findings for a button without a name: %q", found)
	}
}
