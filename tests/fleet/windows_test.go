package fleet_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	firstrelease "github.com/atollhq/atoll/tests/compat/released"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// windowSite is a one-node site in Tokyo, whose till answers with its version.
type windowSite struct{ reconciledSite }

const windowTillPort = 8102

func (s windowSite) pushTill(version string) {
	s.t.Helper()
	till := servedApp{name: "till", kind: "Deployment", service: "till", port: windowTillPort, nodePort: 30102,
		env: fmt.Sprintf("{name: VERSION, value: %q}", version)}
	s.push("till "+version, map[string]string{"fleet.yaml": "fleet: 1\n", "apps/till/app.yaml": ""}, till)
}

func (s windowSite) tillHas(version string) {
	s.t.Helper()
	s.answers(windowTillPort, "/env?name=VERSION", version)
}

// tillKeeps checks the Deployment too, because a till would see an activation only seconds later.
func (s windowSite) tillKeeps(version string) {
	s.t.Helper()
	s.tillHas(version)
	if got := s.on("atoll", "kubectl", "get", "deployment", "till", "-o", "jsonpath={.spec.template.spec.containers[0].env[0].value}"); got != version {
		s.t.Fatalf("the Deployment has version %q, want %q", got, version)
	}
}

func (s windowSite) on(argv ...string) (out string) {
	s.t.Helper()
	eventually(s.t, 2*time.Minute, strings.Join(argv, " "), func() (err error) {
		out, err = onNode(s.t, s.node, argv...)
		return err
	})
	return out
}

func (s windowSite) statusSays(text string) {
	s.t.Helper()
	eventually(s.t, 3*time.Minute, "atoll status says "+text, func() error {
		out, err := onNode(s.t, s.node, "atoll", "status")
		if !strings.Contains(out, text) {
			time.Sleep(time.Second)
			return fmt.Errorf("%s: %w", out, err)
		}
		s.t.Log(out)
		return nil
	})
}

// setWindow gives the site a daily window of two hours, and returns its start in local time.
func (s windowSite) setWindow(opens time.Time) string {
	s.t.Helper()
	local := opens.UTC().Add(9 * time.Hour)
	s.hub.kubectl("apply", "-f", write(s.t, fmt.Sprintf("{apiVersion: %s, kind: Window, metadata: {name: night}, spec: {from: %q, to: %q}}",
		api.GroupVersion, local.Format("15:04"), local.Add(2*time.Hour).Format("15:04"))))
	return local.Format("15:04")
}

func TestWindowsOnARealSite(t *testing.T) {
	tier.Soak(t, 6*time.Minute, tier.FirstRelease)
	l := lab.New(t, lab.Options{Binary: binary(t), Nodes: 1, Servers: 1})
	h := hubInLab(t, l)
	h.start()
	s := windowSite{reconciledSite{t, l.Site(1).Node(1), h, newWorktree(h, "ann")}}
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	defer cancel()
	s.pushTill("1")
	token := h.atoll("fleet", "site", "add", reconciledName, "--servers", "0", "--timezone", "Asia/Tokyo")
	noError(s.t, s.node.Configure(func(c *lab.Config) { c.Args = append(c.Args, "--hub", h.url(), "--hub-token", token) }))
	s.setWindow(time.Now().Add(3 * time.Hour))
	powerOn(ctx, t, s.node)
	s.tillHas("1")
	s.explains("till", "it runs")
	t.Log("a new site has not waited for its window")

	s.on("atoll", "hold", "--reason", "stocktaking", "--for", "2h")
	s.statusSays("changes are on hold until")
	s.setWindow(time.Now().Add(-time.Hour))
	s.pushTill("2")
	s.explains("till", "stocktaking")
	s.statusSays("staged; held at the site: stocktaking")
	s.tillKeeps("1")
	s.on("atoll", "resume")
	s.tillHas("2")
	s.explains("till", "it runs")
	t.Log("hold and resume work")

	opens := time.Now().Add(100 * time.Second).Truncate(time.Minute)
	local := s.setWindow(opens)
	s.pushTill("3")
	s.explains("till", local)
	s.statusSays("waits for " + local + " local")
	noError(s.t, l.Site(1).CutWAN())
	time.Sleep(time.Until(opens) - 8*time.Second)
	s.tillKeeps("2")
	s.tillHas("3")
	t.Logf("with the uplink cut, the till has the new version %s after the window opened", time.Since(opens).Round(time.Second))
	noError(s.t, l.Site(1).HealWAN())
	noError(s.t, s.node.Restart(ctx)) // spares the test the site's pause before it dials again
	s.explains("till", "it runs")

	local = s.setWindow(time.Now().Add(3 * time.Hour))
	s.pushTill("4")
	s.statusSays("waits for " + local + " local")
	noError(s.t, l.Site(1).CutWAN())
	noError(s.t, s.node.Kill(ctx))
	powerOn(ctx, t, s.node)
	noError(s.t, s.node.ShiftClock(ctx, 8*24*time.Hour+4*time.Hour)) // into the window, a day after the approval has run out
	s.statusSays("the approval has expired")
	s.tillKeeps("3")
	t.Log("an expired approval has not activated")

	noError(s.t, l.Site(1).HealWAN())
	noError(s.t, s.node.SetBinary(firstrelease.V01.Binary(t)))
	noError(s.t, s.node.Restart(ctx))
	eventually(t, 3*time.Minute, "the first release connects", func() error {
		if out, err := h.ask("kubectl", "get", "site", reconciledName, "-o", "jsonpath={.status.capability}"); err != nil || (out != "" && out != "0") {
			return fmt.Errorf("capability %q: %w", out, err)
		}
		return nil
	})
	s.on("atoll", "kubectl", "delete", "configmap", "till")
	s.on("atoll", "kubectl", "get", "configmap", "till") // repaired, so the old binary has opened the site's state
	time.Sleep(10 * time.Second)
	s.tillKeeps("3")
	t.Log("after a downgrade the site runs what was activated")
}
