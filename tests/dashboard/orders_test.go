package dashboard_test

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// prepare opens the dialog of a step and fills it in.
func (p *page) prepare(step string) {
	p.t.Helper()
	p.click(`[data-step="` + step + `"]`)
	p.must(p.Run(chromedp.SendKeys(chromedp.CSS("#reason"), "from the dashboard")))
}

// refused submits the open dialog, expects the hub's refusal there, and closes it.
func (p *page) refused(status, text string) {
	p.t.Helper()
	p.Expect(status)
	p.click(`dialog button[type=submit]`)
	p.await(says("dialog", text))
	p.click(`dialog button[type=button]`)
	p.await(`!document.querySelector("dialog")`)
}

// A colleague acts while a dialog is open.
func TestOrdersInOpenDialogs(t *testing.T) {
	tier.Full(t, time.Minute, tier.Browser)
	address := porttest.Reserve(t).String()
	h := hubIn(t, filepath.Join(t.TempDir(), "hub"), "https://"+address)
	stop := h.start("--listen", address)
	token, dir := h.atoll("fleet", "user", "create", "ann", "--role", "admin"), t.TempDir()
	h.simulate("shop", 4)
	p := open(t, h.url, 1440, 900)
	p.must(p.SignIn(h.url+"/", token))
	p.await(says(".sentence", "4 of 4 sites"))
	push := func(fleet, version string) {
		h.push(dir, token, "shop: "+version, map[string]string{"fleet.yaml": fleet, "shop/app.yaml": "{}\n", "shop/settings.yaml": fmt.Sprintf(settings, version)})
	}
	wantOrder := func(rollout, want string) {
		t.Helper()
		if got := h.atoll("kubectl", "get", "rollout", rollout, "-o", "jsonpath={.spec.undo}/{.spec.reason}"); got != want {
			t.Errorf("%s has the order %q, want %q", rollout, got, want)
		}
	}
	push("fleet: 1\n", "1")
	h.awaitState("r-000001", api.RolloutDone)
	push("fleet: 1\nstrategy: {waves: [{count: 1, approval: true}]}\n", "2")
	p.visit("/ui/rollouts/r-000002", says(".head-line .status", "waits for approval"))

	p.prepare("promote")
	h.atoll("fleet", "rollout", "hold", "r-000002", "--reason", "receipts look wrong")
	p.state("on hold")
	p.refused("422", "receipts look wrong")
	wantOrder("r-000002", "/receipts look wrong")

	t.Log("A hold takes effect, whatever came between.")
	p.press("resume", "receipts are fine")
	p.prepare("hold")
	h.atoll("fleet", "rollout", "hold", "r-000002", "--reason", "they are not")
	p.click(`dialog button[type=submit]`)
	p.await(`!document.querySelector("dialog") && ` + says("main", "from the dashboard"))

	p.prepare("resume")
	h.atoll("fleet", "rollout", "undo", "r-000002", "--reason", "the till crashes")
	p.state("undone")
	p.refused("422", "the till crashes")
	wantOrder("r-000002", "r-000001/the till crashes")

	t.Log("The undone release is marked, and the hub refuses it.")
	push("fleet: 1\n", "3")
	p.visit("/ui/rollouts/r-000003", says(".head-line .status", "done"))
	p.prepare("undo")
	p.await(`document.querySelector("#to").value === "r-000001" && ` + says(`#to [value="r-000002"]`, "undone"))
	p.must(p.Eval(`document.querySelector("#to").value = "r-000002"`, nil))
	p.refused("403", "shop of r-000002 was undone")
	wantOrder("r-000003", "/")

	t.Log("Signing out needs the hub.")
	p.Expect("net::ERR_")
	p.Expect("503")
	stop()
	p.click(`[data-act="sign-out"]`)
	p.await(says("h1", "You are still signed in") + ` && !document.querySelector("#token")`)
	p.shot("still-signed-in")
	h.start("--listen", address)
	p.click(`[data-act="sign-out"]`)
	p.await(`document.querySelector("#token")`)
	p.visit("/ui/", `document.querySelector("#token")`)
}
