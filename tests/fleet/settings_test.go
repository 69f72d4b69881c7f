package fleet_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// Settings come by git push, and no push cuts the site off from its hub.
func TestSettingsFromGit(t *testing.T) {
	tier.Soak(t, 3*time.Minute)
	l := lab.New(t, lab.Options{Binary: binary(t), Images: []string{}})
	h := hubInLab(t, l)
	h.start()
	n := l.Site(1).Node(1)
	host, _, _ := net.SplitHostPort(h.address)
	const password = "proxy-pass-4711"
	tunnels := proxyIn(t, strings.TrimPrefix(h.in[1], "--net="), host+":3128", "shop", password)
	token := h.atoll("fleet", "token", "create", "--site", reconciledName, "--servers", "0")
	noError(t, n.Configure(func(c *lab.Config) { c.Args = []string{"--hub", h.url(), "--hub-token", token} }))
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	powerOn(ctx, t, n)

	w, site := newWorktree(h, "ann"), reconciledSite{t: t, hub: h}
	commit := func(spec string) {
		w.commit("settings", map[string]string{
			"fleet.yaml": "fleet: 1\n", "settings/app.yaml": "",
			"settings/settings.yaml": "apiVersion: atoll.dev/v1\nkind: SiteSettings\nmetadata: {name: atoll}\nspec:\n  " + spec + "\n",
		})
	}
	proxy := func(port int) string {
		return fmt.Sprintf("proxy: {url: 'http://%s:%d', secretRef: {name: proxy}}", host, port)
	}
	status := func(text string, present bool) {
		t.Helper()
		eventually(t, 3*time.Minute, fmt.Sprintf("%q in the status: %v", text, present), func() error {
			out, _ := onNode(t, n, "atoll", "status", "-o", "json") // which ends with 3 when it knows of a problem
			if out == "" || strings.Contains(out, text) != present || strings.Contains(out, password) {
				return errors.New(out)
			}
			return nil
		})
	}

	t.Log("the hub refuses what the schema or the site's validator would")
	for spec, want := range map[string]string{
		"proxy: {url: 'socks5://proxy'}": "must be like http://", "ntp: {servers: [10.0.0]}": "is not a host",
	} {
		commit(spec)
		if out, err := w.try("push", "hub", "main"); err == nil || !strings.Contains(out, want) || !strings.Contains(out, "settings.yaml:5") {
			t.Fatalf("%s: %v\n%s", spec, err, out)
		}
	}

	t.Log("the site moves to a proxy whose password comes encrypted")
	secret := filepath.Join(w.dir, "settings", "proxy.yaml")
	manifest := "apiVersion: v1\nkind: Secret\nmetadata: {name: proxy, namespace: kube-system}\nstringData: {username: shop, password: " + password + "}\n"
	noError(t, os.WriteFile(secret, []byte(manifest), 0o600))
	h.atoll("fleet", "secret", "encrypt", secret)
	commit(proxy(3128))
	awaitActive(h, w.push(), 1)
	eventually(t, time.Minute, "the proxy being recorded as the working route", func() error {
		_, err := onNode(t, n, "atoll", "kubectl", "-n", "kube-system", "get", "secret", "atoll-hub-route")
		return err
	})
	if tunnels.Load() == 0 {
		t.Fatal("nothing went through the proxy")
	}
	router, err := l.Site(1).RouterPID()
	noError(t, err)
	fromOutside{t, router}.nft("-f", write(t, "table ip firewall { chain out { type filter hook forward priority 0; tcp dport 443 drop; }; }\n"))

	t.Log("a wrong proxy does not block its own correction, not even after a reboot")
	commit(proxy(3129))
	w.push()
	const fallback = "connected with earlier ones"
	status(fallback, true)
	site.explains("settings", fallback)
	noError(t, n.Kill(ctx))
	powerOn(ctx, t, n)
	status(fallback, true)
	commit(proxy(3128))
	awaitActive(h, w.push(), 1)
	status(fallback, false)

	t.Log("without an NTP server, the node compares its clock with the hub's")
	status(`"the hub"`, true)

	t.Log("settings that the site refuses fail the app, which is rolled back")
	commit("dns: {forwarders: [{zone: ., servers: [10.43.0.10]}]}")
	w.push()
	status("rolled back: SiteSettings/atoll: refused", true)
	site.explains("settings", "queries would loop")
}
