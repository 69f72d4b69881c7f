package fleet_test

import (
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

func expectMatch(t *testing.T, text string, patterns ...string) {
	t.Helper()
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(text) {
			t.Errorf("no %q in\n%s", pattern, text)
		}
	}
}

// A shop burns down, and comes back on three blank nodes.
func TestSiteRestore(t *testing.T) {
	tier.Soak(t, 5*time.Minute)
	l := lab.New(t, lab.Options{Binary: binary(t), Nodes: 3, Servers: 3, RestartAfter: time.Second})
	c, nodes := openChain(t, l), l.Site(1).Nodes()
	c.add("oslo", nodes[0])
	powerOn(t.Context(), t, nodes[0])
	c.awaitTrading("oslo")
	till := counter{t: t, address: nodes[0].Address().String()}
	till.sell("bread", "milk", "cheese")
	c.on(nodes[0], "kubectl", "create", "namespace", "scales")
	c.on(nodes[0], "kubectl", "-n", "scales", "create", "secret", "generic", "calibration", "--from-literal", "tare=12")
	c.on(nodes[0], "kubectl", "-n", "scales", "create", "deployment", "scale", "--image", "registry.atoll.test/hello:1")
	c.backUp("oslo", nodes[0])
	till.sell("too-late")
	c.refuses("oslo is connected", "restore", "oslo", "--key", c.key)

	c.burn(nodes[0])
	otherKey, _ := keyFile(t)
	c.refuses("encrypted for another key", "restore", "oslo", "--key", otherKey)
	// The command is interrupted before the nodes are there. They must wait for it, and not start without their data.
	c.install(c.tokenOf("restore", "oslo"), nodes...)
	powerOn(t.Context(), t, nodes...)
	c.awaitShown("oslo", `base +waiting .* stopped: .*atoll fleet site restore oslo`)
	if out := c.on(nodes[1], "kubectl", "get", "statefulsets,pvc", "-A", "-o", "name"); out != "" {
		t.Fatalf("the blank site has %s", out)
	}

	result := c.recover("restore", "oslo")
	expectMatch(t, result, `volume shop/data-ledger-0 +20\S+Z +\S+ ago`, `objects from outside Git`)
	till.address = nodes[2].Address().String()
	till.expect("oslo bread, oslo milk, oslo cheese")
	till.sell("eggs")
	if tare := c.on(nodes[1], "kubectl", "-n", "scales", "get", "secret", "calibration", "-o", "jsonpath={.data.tare}"); tare != "MTI=" {
		t.Errorf("the Secret that was made with kubectl holds %q", tare)
	}
	available(t, nodes[1], "scales", "scale")
	t.Log(c.awaitShown("oslo", `shop/data-ledger-0 +healthy .*(n\d current.*){3} ago`))

	expectMatch(t, c.recover("restore", "oslo"), "oslo runs its apps again")
	till.expect("oslo bread, oslo milk, oslo cheese, oslo eggs")

	noError(t, nodes[1].Kill(t.Context()))
	t.Log(c.awaitShown("oslo", `shop/data-ledger-0 +degraded .*n2 (unreachable|stale)(.|\n)*Problem: volume shop/data-ledger-0`))
}

// A shop burns down twice. Its apps come back from another shop, and then from a backup of its first nodes.
func TestSiteRestoreFromEarlierBackups(t *testing.T) {
	tier.Soak(t, 6*time.Minute)
	l := lab.New(t, lab.Options{Binary: binary(t), Sites: 2, RestartAfter: time.Second})
	c, a, b := openChain(t, l), l.Site(1).Node(1), l.Site(2).Node(1)
	c.add("oslo", a)
	c.add("bergen", b)
	powerOn(t.Context(), t, a, b)
	c.awaitTrading("oslo")
	c.awaitTrading("bergen")
	oslo, osloAtBergen := counter{t: t, address: a.Address().String()}, counter{t, b.Address().String(), "oslo.internal"}
	// sellAndBackUp returns a time after the new backup and before the next one.
	sellAndBackUp := func(item string) string {
		oslo.sell(item)
		c.backUp("oslo", a)
		mark := time.Now().UTC().Format(time.RFC3339)
		time.Sleep(time.Second) // --before counts whole seconds
		return mark
	}
	afterBread, afterMilk := sellAndBackUp("bread"), sellAndBackUp("milk")
	sellAndBackUp("mistake")

	c.burn(a)
	c.recover("failover", "oslo", "--to", "bergen", "--before", afterMilk)
	osloAtBergen.sell("coffee")
	osloAtBergen.expect("oslo bread, oslo milk, oslo coffee")

	c.refuses("failback oslo --new-nodes", "restore", "oslo", "--key", c.key)
	c.install(c.tokenOf("failback", "oslo", "--new-nodes", "--servers", "1"), a)
	osloAtBergen.sell("tea") // the shop trades until its new node is there
	powerOn(t.Context(), t, a)
	expectMatch(t, c.recover("failback", "oslo", "--new-nodes"), "lack nothing")
	oslo.expect("oslo bread, oslo milk, oslo coffee, oslo tea")

	c.burn(a)
	c.install(c.tokenOf("restore", "oslo", "--before", afterBread, "--servers", "1"), a)
	powerOn(t.Context(), t, a)
	c.recover("restore", "oslo") // keeps the time of the first command
	oslo.expect("oslo bread")

	// The shop closes for good.
	list := func() string { return c.hub.atoll("fleet", "site", "backups", "repositories", "oslo") }
	expectMatch(t, list(), `^REPOSITORY.*(\n[0-9a-f]{16} +[1-9].* ago .*){3}$`)
	c.refuses("still a site of the fleet", "backups", "delete", "oslo", "--yes")
	c.burn(a)
	c.hub.atoll("fleet", "site", "delete", "--yes", "oslo")
	c.hub.atoll("fleet", "site", "backups", "delete", "oslo", "--yes")
	if left := list(); left != "" {
		t.Errorf("the hub still has\n%s", left)
	}
}

// A dead shop's apps run at another shop, and come home.
func TestSiteFailover(t *testing.T) {
	tier.Soak(t, 6*time.Minute)
	l := lab.New(t, lab.Options{Binary: binary(t), Sites: 2, RestartAfter: time.Second})
	c, a, b := openChain(t, l), l.Site(1).Node(1), l.Site(2).Node(1)
	c.add("oslo", a)
	c.add("bergen", b)
	powerOn(t.Context(), t, a, b)
	c.awaitTrading("oslo")
	c.awaitTrading("bergen")
	oslo, bergen := counter{t: t, address: a.Address().String()}, counter{t: t, address: b.Address().String()}
	osloAtBergen := counter{t, bergen.address, "oslo.internal"}
	oslo.sell("bread", "milk")
	bergen.sell("fish")
	c.on(a, "kubectl", "-n", "shop", "create", "configmap", "offers", "--from-literal", "today=bread")
	c.backUp("oslo", a)
	noError(t, a.Kill(t.Context()))
	offer := func(n *lab.Node, namespace string) string {
		return c.on(n, "kubectl", "-n", namespace, "get", "configmap", "offers", "-o", "jsonpath={.data.today}")
	}

	step := func(name string, do func()) {
		t.Helper()
		t.Log("==", name)
		if do(); t.Failed() {
			t.FailNow()
		}
	}
	step("grants must cover both sites", func() {
		token := c.hub.atoll("fleet", "user", "create", "carol", "--role", "admin", "--sites", "town=oslo")
		login := write(t, fmt.Sprintf(`---
{apiVersion: v1, kind: Config, current-context: c, contexts: [{name: c, context: {cluster: c, user: c}}],
  clusters: [{name: c, cluster: {server: %q, certificate-authority: %q}}], users: [{name: c, user: {token: %q}}]}`, c.hub.url(), c.hub.caFile(), token))
		c.refuses("carol has no admin grant for site bergen", "failover", "oslo", "--to", "bergen", "--key", c.key, "--kubeconfig", login)
	})
	step("failover", func() {
		expectMatch(t, c.recover("failover", "oslo", "--to", "bergen"), `volume shop--oslo/data-ledger-0 .* ago`, "SiteSettings")
		osloAtBergen.sell("coffee")
		bergen.sell("shrimps")
		osloAtBergen.expect("oslo bread, oslo milk, oslo coffee")
		bergen.expect("bergen fish, bergen shrimps")
		pin := c.on(b, "kubectl", "-n", "shop--oslo", "get", "secret", "terminal", "-o", "jsonpath={.data.pin}")
		if pin != base64.StdEncoding.EncodeToString([]byte(terminalPIN)) || offer(b, "shop--oslo") != "bread" {
			t.Errorf("the guest's secret is %q, its offer %q", pin, offer(b, "shop--oslo"))
		}
		c.on(b, "kubectl", "-n", "shop--oslo", "patch", "configmap", "offers", "-p", `{"data":{"today":"coffee"}}`)
	})
	step("the guest cannot reach the host's pods", func() {
		hostsTill := c.on(b, "kubectl", "-n", "shop", "get", "pods", "-l", "app=pos", "-o", "jsonpath={.items[0].status.podIP}")
		connect := func(from counter) error { _, err := from.get("/connect?to=" + hostsTill + ":8080"); return err }
		if own, guests := connect(bergen), connect(osloAtBergen); own != nil || guests == nil {
			t.Errorf("from the host's till: %v; from the guest's: %v", own, guests)
		}
	})
	step("the old site trades while it is cut off, and stops when it reaches the hub", func() {
		noError(t, l.Site(1).CutWAN())
		powerOn(t.Context(), t, a)
		oslo.sell("offline")
		noError(t, l.Site(1).HealWAN())
		t.Log(c.awaitShown("oslo", `pos +waiting .* stopped: the apps of oslo run on bergen`))
		eventually(t, 2*time.Minute, "no pods at oslo", func() error {
			time.Sleep(2 * time.Second)
			if pods := c.on(a, "kubectl", "-n", "shop", "get", "pods", "-o", "name"); pods != "" {
				return fmt.Errorf("it has %s", pods)
			}
			return nil
		})
		if list, err := oslo.get("/sales"); err == nil {
			t.Errorf("the stopped site's till lists %q", list)
		}
		osloAtBergen.sell("tea")
	})
	step("failback", func() {
		result := c.recover("failback", "oslo")
		expectMatch(t, result, "lack nothing")
		oslo.expect("oslo bread, oslo milk, oslo coffee, oslo tea")
		bergen.expect("bergen fish, bergen shrimps")
		if got := offer(a, "shop"); got != "coffee" {
			t.Errorf("the offer that was changed at the host is %q", got)
		}
		aside := regexp.MustCompile(`is kept as claim (\S+)`).FindStringSubmatch(result)
		if aside == nil {
			t.Fatal("the old volume is not named")
		}
		if got := readClaim(c, a, aside[1]); got != "oslo bread\noslo milk\noslo offline" {
			t.Errorf("the old volume holds %q", got)
		}
		eventually(t, 3*time.Minute, "the guest is gone", func() error {
			time.Sleep(2 * time.Second)
			if left := c.on(b, "kubectl", "get", "namespaces", "-o", "name"); strings.Contains(left, "--oslo") {
				return errors.New(left)
			}
			return nil
		})
		c.awaitTrading("oslo")
	})
	audit, err := os.ReadFile(filepath.Join(c.hub.dir, "audit-fleet.log"))
	noError(t, err)
	expectMatch(t, string(audit), `"site.recovery.refused","user":"carol"`, `"site.failover".*"to":"bergen"`, `"site.failback".*"from":"bergen"`)
}

// readClaim returns the sales in a claim of the namespace shop.
func readClaim(c *chain, n *lab.Node, claim string) (sales string) {
	c.on(n, "kubectl", "-n", "shop", "run", "reader", "--image", "registry.atoll.test/hello:1", "--override-type", "strategic", "--overrides", `{"spec": {
		"securityContext": {"runAsNonRoot": true, "runAsUser": 10001, "seccompProfile": {"type": "RuntimeDefault"}},
		"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "`+claim+`"}}],
		"containers": [{"name": "reader", "volumeMounts": [{"name": "data", "mountPath": "/data"}],
			"securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}}}]}}`)
	eventually(c.t, 2*time.Minute, "a pod on "+claim, func() (err error) {
		time.Sleep(2 * time.Second)
		sales, err = onNode(c.t, n, "atoll", "kubectl", "get", "--raw", "/api/v1/namespaces/shop/pods/reader:8080/proxy/sales")
		return err
	})
	return strings.TrimSpace(sales)
}
