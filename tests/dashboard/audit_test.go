package dashboard_test

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/atollhq/atoll/fleet/hub/dashboard/dashboardtest"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const fitsWithoutMarkup = `document.documentElement.scrollWidth <= innerWidth && !document.querySelector("main img")`

func TestAuditAndEnrolment(t *testing.T) {
	tier.CI(t, 10*time.Second, tier.Browser)
	hub, base := preview(t, 500)
	hub.Hostile()
	p := open(t, base, 390, 844)
	p.signIn(dashboardtest.Admin)
	p.click(`.pages a[data-page="audit"]`)
	p.await(says(".events", "signed in") + " && " + says(".events", dashboardtest.Markup) + " && " + fitsWithoutMarkup)
	p.await(`document.querySelectorAll(".events tbody tr").length === 100`)
	p.click("#older")
	p.await(`document.querySelectorAll(".events tbody tr").length === 167 && !document.querySelector("#older")`)
	p.must(p.Run(chromedp.SendKeys(chromedp.CSS("#audit-search"), "R-000041\r")))
	p.await(`document.querySelectorAll(".events tbody tr").length === 3 && location.search === "?q=R-000041"`)
	p.visit("/ui/audit?site=store-00000", says("[aria-label=Origins]", dashboardtest.Markup)+" && "+fitsWithoutMarkup)
	p.shot("audit-phone")
	p.click(`.pages a[data-page="enrolment"]`)
	p.await(says(`[aria-label="Waiting room"]`, dashboardtest.Markup) + " && " + says("[aria-label=Tokens]", "37 of 200") + " && " + fitsWithoutMarkup)
	p.shot("enrolment-phone")
	p.must(p.Size(720, 800))
	p.await(fitsWithoutMarkup)
	p.shot("enrolment-tablet")
}

// checkAudit runs on TestHub's hub, after ann has pushed and promoted r-000002.
func (p *page) checkAudit(h *realHub) {
	p.t.Helper()
	var site string
	h.eventually(30*time.Second, "a site in the north runs r-000002", func() error {
		names := strings.Fields(h.atoll("kubectl", "get", "sites", "-l", "region=north", "-o", `jsonpath={.items[?(@.status.current=="r-000002")].metadata.name}`))
		if len(names) == 0 {
			return os.ErrNotExist
		}
		site = names[0]
		return nil
	})
	h.atoll("kubectl", "label", "site", site, "lanes=4")
	south := h.atoll("fleet", "user", "create", "sue", "--role", "viewer", "--sites", "region=south")
	p.visit("/ui/sites/"+site, `document.querySelector('a[href^="/ui/audit?"]')`)
	p.click(`a[href^="/ui/audit?"]`)
	p.await(says("[aria-label=Origins]", "r-000002 shop: second") + " && " + says(`[data-label="Pushed by"]`, "ann"))
	p.await(says(`[data-label="Approved by"]`, "ann, wave 1 of r-000002") + " && " + says(`[data-label="Approved by"]`, "the canaries look well"))
	p.await(says(".events", `"lanes":"4"`))
	p.shot("hub-audit-site")
	p.visit("/ui/audit", says(".events", "grants/user-sue-viewer"))
	p.shot("hub-audit")

	var seen string
	sue := open(p.t, h.url, 1440, 900)
	sue.Expect("404")
	sue.must(sue.SignIn(h.url+"/ui/audit", south))
	sue.await(says(".events", "approved wave 1 of r-000002") + ` && !document.querySelector('[data-page="enrolment"]')`)
	sue.must(sue.Eval(`fetch("/ui/api/audit").then((r) => r.text())`, &seen))
	if !strings.Contains(seen, "south-000") || strings.Contains(seen, "north-") || strings.Contains(seen, "token") {
		p.t.Errorf("a viewer of the south gets %s", seen)
	}
	sue.visit("/ui/audit?site="+site, says(".empty", "No such site"))
}

// checkEnrolment runs on TestHub's hub, where ann has an admin grant and no ClusterRole.
func (p *page) checkEnrolment(h *realHub) {
	p.t.Helper()
	roots, err := os.ReadFile(h.root)
	p.must(err)
	identity, err := enrol.NewIdentity(h.url)
	p.must(err)
	node, request := enrol.Client{URL: h.url, Roots: roots}, enrol.Request{Site: "kiosk", Node: "till-1"}
	waiting, err := node.Enrol(p.t.Context(), identity, request)
	p.must(err)

	p.Expect("403")
	p.Expect("400")
	p.visit("/ui/enrolment", says(".error .try", "atoll-fleet-editor"))
	h.atoll("kubectl", "create", "clusterrolebinding", "ann", "--clusterrole", "atoll-fleet-editor", "--user", "ann")
	p.visit("/ui/enrolment", says(`[aria-label="Waiting room"]`, waiting.Code))
	p.click(`[data-act="approve"]`)
	p.click(`dialog button[type=submit]`)
	p.await(says("dialog .error", "is not the name of a site"))
	p.must(p.Run(chromedp.SendKeys(chromedp.CSS("#site-name"), "store-0421"), chromedp.SendKeys(chromedp.CSS("#site-labels"), "region=east, format=kiosk")))
	p.shot("hub-enrolment")
	p.click(`dialog button[type=submit]`)
	p.await(says(`[aria-label="Waiting room"]`, "approved as store-0421 by ann"))
	if enrolled, err := node.Enrol(p.t.Context(), identity, request); err != nil || enrolled.Site != "store-0421" {
		p.t.Fatalf("the approved site: %+v, %v", enrolled, err)
	}
	if got := h.atoll("kubectl", "get", "sites", "-l", "region=east,format=kiosk", "-o", "name"); !strings.HasSuffix(got, "/store-0421") {
		p.t.Errorf("the sites with the approved labels: %q", got)
	}
	var tokens int
	p.must(p.Eval(`document.querySelectorAll('[data-act="delete"]').length`, &tokens))
	p.click(`[data-act="delete"]`)
	p.click(`dialog button[type=submit]`)
	p.await(fmt.Sprintf(`document.querySelectorAll('[data-act="delete"]').length === %d`, tokens-1))
	p.visit("/ui/audit?site=store-0421", says(".events", "approved the enrolment of store-0421"))
}
