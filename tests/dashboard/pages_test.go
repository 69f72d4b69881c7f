package dashboard_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/atollhq/atoll/fleet/hub/dashboard"
	"github.com/atollhq/atoll/fleet/hub/dashboard/dashboardtest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// Every page, every button, by mouse and by keyboard, in light, in dark and on a phone.
func TestPages(t *testing.T) {
	tier.CI(t, 30*time.Second, tier.Browser)
	hub, base := preview(t, 10_000)
	hub.Hostile()
	p := open(t, base, 1440, 900)
	p.Expect("401")
	p.must(p.SignIn(base+"/ui/", "atollu_wrong"))
	p.await(`document.querySelector("[role=alert]")`)
	p.shot("signin")
	p.signIn(dashboardtest.Admin)

	t.Run("overview", func(t *testing.T) {
		p.t = t
		p.await(`document.querySelector(".lanes") && document.querySelectorAll(".cause").length >= 3`)
		if s, n := p.text(".sentence"), p.text(".news"); !strings.Contains(s, " of 10,000 sites are failing, ") || !strings.Contains(n, "r-000042") {
			t.Error(s, n)
		}
		// A number of the sentence is the number beside its word in the legend.
		var differ string
		p.must(p.Eval(`[...document.querySelectorAll(".legend li")].map((e) => e.textContent.trim()).filter((e) => /failing|offline|at risk/.test(e) && !document.querySelector(".sentence").textContent.replace(" of 10,000 sites are", "").includes(e)).join()`, &differ))
		if differ != "" {
			t.Errorf("the legend says %s, the sentence %s", differ, p.text(".sentence"))
		}
		p.must(p.Eval(`document.querySelector(".grid").focus()`, nil))
		p.must(p.Run(chromedp.KeyEvent(kb.Home)))
		p.await(`document.querySelector("#grid-said").textContent.includes("failing")`) // the worst comes first
		p.shot("overview-light")
		p.click(`[data-colour="release"]`)
		p.await(`document.querySelector(".legend-box").textContent.includes("r-000041")`)
		p.click(`[data-colour="seen"]`)
		p.await(`document.querySelector(".legend-box").textContent.includes("less than an hour ago")`)
		p.click(`[data-colour="health"]`)
		p.click(`.legend-box button[data-term*="failing"]`)
		p.await(`location.search.includes("failing") && document.querySelector("#shown").textContent.includes("of 10,000 sites")`)
		p.click(`.facet .chip`)
		p.await(`document.querySelectorAll(".chip[aria-pressed=true]").length === 1`)
		p.click(`[data-view="table"]`)
		p.await(`document.querySelectorAll("tbody tr").length > 5`)
		p.click(`[data-view="grid"]`)
		p.must(p.Eval(`(() => { const f = document.querySelector("#filter"); f.value = "no-such-site"; f.dispatchEvent(new Event("input")); })()`, nil))
		p.await(`document.querySelector(".empty")?.textContent.includes("No site matches")`)
		p.shot("overview-empty")
		p.click(`[data-act="clear"]`)
		p.await(`document.querySelector("#shown").textContent === "10,000 sites"`)
		p.click(`[data-view="table"]`)
		p.await(`document.querySelectorAll("tbody tr").length === 200`)
		p.click(`[data-act="more"]`)
		p.await(`document.querySelectorAll("tbody tr").length === 400`)
		p.click(`[aria-label="Keys"]`)
		p.await(`document.querySelector("dialog[open] .keys")`)
		p.click(`dialog button`)
		p.await(`!document.querySelector("dialog")`)
		p.click(`button.cause`)
		p.await(`document.querySelector("#filter").value.startsWith("cause=")`)
	})
	t.Run("by keyboard", func(t *testing.T) {
		p.t = t
		p.visit("/ui/?group=region", drawn)
		p.must(p.Run(chromedp.KeyEvent("/")))
		p.await(`document.activeElement.id === "filter"`)
		// The driver sends the character by itself, also after a page that has taken the key.
		p.must(p.Eval(`document.querySelector("#filter").value = ""`, nil))
		p.must(p.Run(chromedp.KeyEvent("region=south store-004")))
		p.await(`/^[0-9]+ of 10,000 sites$/.test(document.querySelector("#shown").textContent)`)
		p.must(p.Run(chromedp.KeyEvent(kb.Enter)))
		p.await(`document.activeElement.classList.contains("grid")`)
		p.must(p.Run(chromedp.KeyEvent(kb.ArrowRight)))
		p.await(`document.querySelector("#grid-said").textContent.startsWith("store-004")`)
		p.await(`!document.querySelector(".note").hidden`)
		var outline string
		p.must(p.Eval(`getComputedStyle(document.activeElement).outlineStyle`, &outline))
		if outline != "solid" {
			t.Errorf("the focus is not to be seen: %q", outline)
		}
		p.must(p.Run(chromedp.KeyEvent(kb.Enter)))
		p.await(`location.pathname.startsWith("/ui/sites/store-004") && document.querySelector(".answer")`)
		p.must(p.Run(chromedp.KeyEvent(kb.Escape)))
		p.await(`location.pathname === "/ui/"`)
		for keys, path := range map[string]string{"gr": "/ui/rollouts", "ga": "/ui/apps", "gf": "/ui/"} {
			p.must(p.Run(chromedp.KeyEvent(keys)))
			p.await(`location.pathname === "` + path + `"`)
		}
		p.must(p.Run(chromedp.KeyEvent("?")))
		p.await(`document.querySelector("dialog[open] .keys")`)
		p.must(p.Run(chromedp.KeyEvent(kb.Escape)))
		p.await(`!document.querySelector("dialog")`)
	})
	t.Run("rollout", func(t *testing.T) {
		p.t = t
		p.visit("/ui/rollouts", `document.querySelectorAll("tbody tr").length === 2`)
		p.shot("rollouts")
		p.click(`tbody a`)
		p.await(`document.querySelectorAll(".wave").length === 4 && document.querySelectorAll(".diff").length === 2`)
		p.await(`document.querySelectorAll(".wave.passed svg").length === 1 && /passed 1 h [0-9]+ min ago/.test(document.querySelector(".wave.passed").textContent)`)
		p.await(says(haltPanel, "5 more failures would halt it") + ` && document.querySelectorAll(".halt > :not(.on)").length === 5`)
		p.await(says(".diff", dashboardtest.Markup))
		p.shot("rollout-light")
		p.click(`[data-step="undo"]`)
		p.must(p.Run(chromedp.SendKeys(chromedp.CSS("#reason"), "or rather not")))
		p.click(`dialog button[type=button]`) // Cancel: below, the hub was not asked for it
		p.await(`!document.querySelector("dialog")`)
		for _, step := range []struct{ name, state string }{
			{dashboard.StepHold, "on hold"}, {dashboard.StepResume, "baking"}, {dashboard.StepPromote, "under way"}, {dashboard.StepUndo, "undone"},
			{dashboard.StepResume, "baking"},
		} {
			p.click(`[data-step="` + step.name + `"]`)
			p.await(`document.querySelector("dialog[open]")`)
			p.click(`dialog button[type=submit]`)
			p.await(`document.querySelector("dialog [role=alert]")`) // not without a reason
			p.must(p.Run(chromedp.SendKeys(chromedp.CSS("#reason"), "because of <b>"+step.name+"</b>")))
			if step.name == dashboard.StepUndo {
				p.shot("rollout-undo")
			}
			p.click(`dialog button[type=submit]`)
			p.await(`!document.querySelector("dialog") && document.querySelector(".head-line .status").textContent === "` + step.state + `"`)
		}
		p.await(`document.querySelector("main").textContent.includes("because of <b>resume</b>")`)
		if asked := hub.Steered(); len(asked) != 5 || asked[2].Wave != 1 || asked[3].To != "r-000041" {
			t.Errorf("what the hub was asked: %+v", asked)
		}
	})
	t.Run("site", func(t *testing.T) {
		p.t = t
		p.visit("/ui/sites/"+well(), `document.querySelectorAll(".boxes li").length === 3 && document.querySelector(".answer").textContent === "Yes"`)
		p.await(`[...document.querySelectorAll("[aria-label=Pods] tbody tr")].length === 5 && document.querySelector("[aria-label=Pods]").textContent.includes("printer-check` + dashboardtest.Markup + `")`)
		p.await(`document.querySelector("[aria-label=Events]").textContent.includes("` + dashboardtest.Markup + `")`)
		p.shot("site-light")
		p.visit("/ui/sites/"+some(dashboard.Failing), `document.querySelector(".answer")?.textContent === "Partly" && document.querySelector("[aria-label=Apps] .why")`)
		p.shot("site-failing")
		p.visit("/ui/sites/"+well(), `document.querySelector("[data-pod]")`)
		p.click(`[data-pod="ledger-0"]`)
		p.await(`document.querySelector(".log").textContent.split("\n").length > 12 && document.querySelector(".log").textContent.includes("` + dashboardtest.Markup + `")`)
		p.shot("site-log")
		p.must(p.Run(chromedp.SendKeys(chromedp.CSS(".logs input"), "Receipt 40003")))
		p.await(says(".log", "receipt 40003") + ` && !document.querySelector(".log").textContent.includes("\n")`)
		p.click(`[data-act="close-log"]`)
		p.await(`!document.querySelector(".log")`)
		// Another page of a browser that is signed in cannot open what a site answers, which a hostile site would make a page of this origin.
		var status int
		p.must(p.Eval(`(async () => { for (;;) try { return (await fetch("/sites/x/k8s/api/v1/pods")).status; } catch { /* the lab has changed this machine's networks */ } })()`, &status))
		if status != 401 {
			t.Errorf("a site's API without the session's word: %d", status)
		}
		p.Expect("404")
		p.visit("/ui/sites/nowhere", `document.querySelector(".empty")?.textContent.includes("No such site")`)
	})
	t.Run("app", func(t *testing.T) {
		p.t = t
		p.visit("/ui/apps", `document.querySelectorAll("tbody tr").length === 3`)
		p.shot("apps")
		p.visit("/ui/apps/pos", `document.querySelectorAll(".version").length === 2`)
		p.shot("app-light")
		p.click(`[data-version="1"]`)
		p.await(`document.querySelector(".version[aria-pressed=true]") && document.querySelectorAll("tbody tr").length === 200`)
		p.click(`[data-act="more"]`)
		p.await(`document.querySelectorAll("tbody tr").length === 400`)
		p.click(`[data-version="1"]`)
		p.must(p.Run(chromedp.SendKeys(chromedp.CSS("#filter"), "Store-0042")))
		p.await(`document.querySelectorAll("tbody tr").length === 10 && ` + says("tbody", "store-00429"))
		p.must(p.Run(chromedp.KeyEvent("x")))
		p.await(says("main", "No site matches"))
	})
	t.Run("dark, and on a phone", func(t *testing.T) {
		p.t = t
		p.must(p.Dark(true))
		for _, page := range []struct{ name, path, wait string }{
			{"overview", "/ui/?group=region", drawn + ` && document.querySelector(".lanes")`},
			{"rollout", "/ui/rollouts/r-000042", `document.querySelector(".diff")`},
			{"site", "/ui/sites/" + well(), `document.querySelector(".answer")`},
			{"app", "/ui/apps/pos", `document.querySelector(".version")`},
		} {
			p.visit(page.path, page.wait)
			p.shot(page.name + "-dark")
			p.must(p.Size(390, 844))
			p.visit(page.path, page.wait)
			p.await(`document.documentElement.scrollWidth <= innerWidth`) // nothing sticks out
			p.shot(page.name + "-phone")
			p.must(p.Size(1440, 900))
		}
		// A finger is wider than a cell: it chooses all sites that look like the one below it, the first of which are failing.
		p.must(p.Size(390, 844))
		p.visit("/ui/", drawn)
		p.must(p.Eval(`(() => { const g = document.querySelector(".grid"), r = g.getBoundingClientRect(); g.dispatchEvent(new PointerEvent("click", {pointerType: "touch", clientX: r.x + 4, clientY: r.y + 4, bubbles: true})); })()`, nil))
		p.await(`document.querySelector("#filter").value === "is:failing" && document.querySelectorAll("tbody tr").length > 5`)
		p.must(p.Size(1440, 900))
		// The switch wins over what the machine prefers, and is remembered.
		p.click(`[aria-label="Light or dark"]`)
		p.await(`document.documentElement.dataset.theme === "light"`)
		p.visit("/ui/", drawn+` && document.documentElement.dataset.theme === "light"`)
	})
	t.Run("on a wall", func(t *testing.T) {
		p.t = t
		p.must(p.Size(1920, 1080))
		p.visit("/ui/", drawn)
		p.must(p.Run(chromedp.KeyEvent("w")))
		p.await(`location.search === "?wall=" && !document.querySelector("#filter").checkVisibility() && document.documentElement.scrollHeight <= innerHeight`)
		p.shot("wall")
		p.must(p.Run(chromedp.KeyEvent(kb.Escape)))
		p.await(`location.search === "" && document.querySelector("#filter").checkVisibility()`)
		p.click(`[aria-label="For the wall"]`)
		p.await(`location.search === "?wall=" && !document.querySelector("#filter").checkVisibility()`)
		p.must(p.Run(chromedp.KeyEvent("w")))
		p.await(`location.search === ""`)
		p.must(p.Size(1440, 900))
	})
	t.Run("sign out", func(t *testing.T) {
		p.t = t
		p.click(`[data-act="sign-out"]`)
		p.await(`document.querySelector("#token")`)
		p.visit("/ui/rollouts", `document.querySelector("#token")`)
	})
}

// well is a site that is healthy.
func well() string { return some(dashboard.Healthy) }

// some is the first site that does so.
func some(health dashboard.Health) string {
	for i := 0; ; i++ {
		if s := dashboardtest.Site(i, time.Now()); s.Health(time.Now()) == health {
			return s.Name
		}
	}
}

// What changes comes by itself; a token that is revoked ends the session that is open.
func TestLive(t *testing.T) {
	tier.CI(t, 10*time.Second, tier.Browser)
	hub, base := preview(t, 300)
	p := open(t, base, 1200, 800)
	p.signIn(dashboardtest.Operator)
	p.must(p.Eval(`window.untouched = true`, nil))
	hub.Fleet.Put(dashboard.Site{Name: "aaa-new", Phase: "Connected", Labels: map[string]string{"region": "south", "color": "<img src=x onerror=alert(1)>"}, Apps: 1, AppsFailed: 1, Message: "pos: <script>alert(2)</script> is full"})
	p.await(`document.querySelector("#shown").textContent === "301 sites"`)
	p.await(`[...document.querySelectorAll(".cause-text")].some((e) => e.textContent === "pos: <script>alert(2)</script> is full")`)
	p.await(`[...document.querySelectorAll(".chip")].some((e) => e.textContent.startsWith("<img src=x"))`)
	hub.Fleet.Remove("aaa-new")
	p.await(`document.querySelector("#shown").textContent === "300 sites"`)
	// A box dies while the page of its site is open.
	p.must(p.Run(chromedp.SendKeys(chromedp.CSS("#filter"), well()+kb.Enter)))
	p.await(says("[aria-label=Nodes]", "3 of 3 up"))
	p.await(says("[aria-label=Volumes]", "box-c current") + " && " + says("[aria-label=Volumes]", "12 min ago"))
	hub.KillBox(well())
	p.live(says("[aria-label=Nodes]", "2 of 3 up") + " && " + says(".head-line", "at risk"))
	p.await(says("[aria-label=Volumes] tbody", "degraded") + " && " + says("[aria-label=Volumes] tbody", "box-c unreachable"))
	p.shot("site-short")
	p.click(`.crumbs a`)
	p.await(says(".sentence", "at risk") + " && " + says(".causes", "a node is down"))
	p.shot("overview-short")
	p.Expect("401")
	hub.Revoke(dashboardtest.Operator)
	p.await(`document.querySelector("#token") && document.body.textContent.includes("Your session has ended")`)
	p.await(`window.untouched`) // the page was not loaded again
}

// A file that does not come at first does not leave the page empty.
func TestBrokenLoad(t *testing.T) {
	tier.CI(t, 5*time.Second, tier.Browser)
	_, base := previewWith(t, 100, failFirst("/ui/assets/overview.js"))
	p := open(t, base, 1200, 800)
	p.Expect("503")
	p.must(p.SignIn(base+"/ui/", dashboardtest.Admin))
	p.await(drawn)
}

// When the fleet does not come at first the page says so, and takes that back.
func TestBrokenFleet(t *testing.T) {
	tier.CI(t, 5*time.Second, tier.Browser)
	_, base := previewWith(t, 50, failFirst("/ui/api/sites"))
	p := open(t, base, 1200, 800)
	p.Expect("503")
	p.must(p.SignIn(base+"/ui/", dashboardtest.Admin))
	p.await(`document.querySelector("main > .error")`)
	p.await(drawn)
	p.await(`!document.querySelector("main > .error")`)
}

// failFirst refuses the first request of a path.
func failFirst(path string) func(http.Handler) http.Handler {
	var failed atomic.Bool
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == path && !failed.Swap(true) {
				http.Error(w, "not now", http.StatusServiceUnavailable)
				return
			}
			next.ServeHTTP(w, r)
		})
	}
}

// An undo leads to what was approved before, however long ago that was, and not to whatever is the newest of the list.
func TestUndoTarget(t *testing.T) {
	tier.CI(t, 5*time.Second, tier.Browser)
	hub, base := preview(t, 50)
	p := open(t, base, 1200, 800)
	p.Expect("404") // the made-up hub knows no changes of these releases
	p.signIn(dashboardtest.Admin)
	var releases []dashboard.Release
	for n := range 50 {
		releases = append(releases, dashboard.Release{Name: fmt.Sprintf("r-%06d", n+1), Number: int64(n + 1), Title: "menu"})
	}
	for _, previous := range []string{"r-000003", ""} {
		hub.Fleet.SetBoard([]dashboard.Rollout{{
			Name: "r-000050", Release: "r-000050", Previous: previous, State: dashboard.StateRunning, Waves: []dashboard.Wave{{}}, Real: true,
		}}, releases, nil)
		p.visit("/ui/rollouts/r-000050", `document.querySelector("[data-step=undo]")`)
		p.click(`[data-step="undo"]`)
		p.await(`document.querySelector("dialog[open] #to")`)
		var chosen string
		p.must(p.Eval(`document.querySelector("#to").value`, &chosen))
		if chosen != previous {
			t.Errorf("with %q approved before, %q is chosen", previous, chosen)
		}
		if previous == "" { // nothing is undone until a person has chosen
			p.must(p.Run(chromedp.SendKeys(chromedp.CSS("#reason"), "prices")))
			p.click(`dialog button[type=submit]`)
			p.await(`document.querySelector("dialog [role=alert]").textContent.includes("Choose the release")`)
		}
	}
}

// Who is bound to some sites sees those alone, and no buttons that work.
func TestBound(t *testing.T) {
	tier.CI(t, 5*time.Second, tier.Browser)
	_, base := preview(t, 500)
	p := open(t, base, 1200, 800)
	p.signIn(dashboardtest.South)
	p.await(`document.querySelector(".hero").textContent.includes("have access to")`)
	p.await(`[...document.querySelectorAll(".facet")].find((e) => e.textContent.startsWith("region")).querySelectorAll(".chip").length === 1`)
	p.visit("/ui/rollouts/r-000042", `document.querySelector("[data-step]")?.disabled`)
	var name string
	p.must(p.Eval(`fetch("/ui/api/sites").then((r) => r.json()).then((c) => [...new Set(c.labels.region.values)].join())`, &name))
	if name != "south" {
		t.Errorf("regions that are sent: %s", name)
	}
}
