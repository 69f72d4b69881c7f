package fleet_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// talkativeApp prints its environment, in which the neutral names give no hint that the values are secret.
const talkativeApp = `---
apiVersion: apps/v1
kind: Deployment
metadata: {name: %[1]s, labels: {atoll.dev/needed-to-trade: "%[3]s"}}
spec:
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata: {labels: {app: %[1]s}, annotations: {note: planted-annotation}}
    spec:
      nodeSelector: {kubernetes.io/hostname: %[2]s}
      containers:
        - name: app
          image: registry.atoll.test/tool:1
          args: [loop, 2s, env]
          env:
            - {name: COLOUR, valueFrom: {secretKeyRef: {name: till, key: colour}}}
            - {name: DB_PASSWORD, value: planted-literal}
            - {name: DB, value: "postgres://pos:planted-url@db/till"}
            - {name: FROM_SECRET_FILE, value: planted-field}
            - {name: FROM_CONFIG, value: planted-registry}
            - {name: FROM_SERVICE, value: planted-environment}
            - {name: FROM_HUB, value: "%[4]s"}
            - {name: GREETING, value: harmless-text}
`

// Three servers and an agent with a hub. Each fault is real, and is healed before the next.
func TestDiagnose(t *testing.T) {
	tier.Soak(t, 4*time.Minute)
	l := lab.New(t, lab.Options{
		Binary: binary(t), Nodes: 4, Servers: 3, DiskMB: 2000, Env: []string{"SHOP_API_TOKEN=planted-environment"},
		Files: map[string]string{
			"/etc/atoll/registries.yaml": "configs:\n  registry.example:\n    auth:\n      username: shop\n      password: planted-registry\n",
			// As the installer leaves them, for a diagnosis while atoll is stopped.
			"/etc/atoll/install.conf":      "saved_env_file='/etc/atoll/atoll.service.env'\n",
			"/etc/atoll/atoll.service.env": "SHOP_API_TOKEN=\"planted-environment\"\n",
		},
	})
	site, h := l.Site(1), hubInLab(t, l)
	n1, n2, n3, agent := site.Node(1), site.Node(2), site.Node(3), site.Node(4)
	mute := resolverBesideHub(t, l)
	h.start()
	hubToken := h.atoll("fleet", "site", "add", "store-1", "--servers", "0", "--label", "region=south")
	for _, n := range []*lab.Node{n1, n2, n3} {
		noError(t, n.Configure(func(c *lab.Config) { c.Args = append(c.Args, "--hub", h.url(), "--hub-token", hubToken) }))
	}
	noError(t, n2.Configure(func(c *lab.Config) { c.Args = append(c.Args, "--disable", "status-page") }))
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	defer cancel()
	powerOn(ctx, t, site.Nodes()...)
	manifests := "apiVersion: v1\nkind: Secret\nmetadata: {name: till}\nstringData: {colour: planted-secret, app.env: TERMINAL=planted-field}\n" +
		fmt.Sprintf(talkativeApp, "till", "n1", "true", hubToken) + fmt.Sprintf(talkativeApp, "labels", "n3", "", hubToken) +
		fmt.Sprintf(talkativeApp, "signs", "n4", "false", hubToken)
	_, err := n1.ExecInput(ctx, []byte(manifests), "atoll", "kubectl", "apply", "-f", "-")
	noError(t, err)
	for _, app := range []string{"till", "labels", "signs"} {
		available(t, n1, "default", app)
	}
	siteToken, err := n1.ReadFile("/var/lib/atoll/server/site-token")
	noError(t, err)

	// check waits for a summary that matches, and looks for secrets in every archive on the way.
	check := func(t *testing.T, pattern string, fetch func() (archive string, err error)) (files map[string]string) {
		t.Helper()
		eventually(t, 45*time.Second, "a summary with "+pattern, func() error {
			began := time.Now()
			archive, err := fetch()
			if archive == "" {
				return fmt.Errorf("no archive: %w", err)
			}
			files = unpack(t, archive)
			for name, text := range files {
				for _, secret := range []string{"planted-", hubToken, strings.TrimSpace(string(siteToken)), "PRIVATE KEY"} {
					if _, after, found := strings.Cut(text, secret); found {
						t.Errorf("%s has a secret: %s%.20s", name, secret, after)
					}
				}
			}
			summary := files["summary.txt"]
			if broken := strings.HasPrefix(summary, "BROKEN"); broken != (err != nil) {
				t.Errorf("the exit code (%v) contradicts the summary", err)
			}
			if !regexp.MustCompile("(?s)" + pattern).MatchString(summary) {
				return fmt.Errorf("it says:\n%s", summary)
			}
			t.Logf("%d KiB in %s:\n%s", len(archive)>>10, time.Since(began).Round(100*time.Millisecond), summary)
			return nil
		})
		return files
	}
	on := func(n *lab.Node) func() (string, error) {
		return func() (string, error) { return n.Exec(ctx, "atoll", "diagnose", "--to", "-") }
	}
	throughHub := func() (string, error) {
		file := filepath.Join(t.TempDir(), "site.tar.gz")
		_, err := h.ask("fleet", "site", "diagnose", "store-1", "--to", file)
		data, _ := os.ReadFile(file) // check reports err if there is none
		return string(data), err
	}

	t.Run("healthy", func(t *testing.T) {
		files := check(t, `^(OK|NO FAULT).*Node n1, .*Node n2, .*Node n3, .*Node n4, `, throughHub)
		wantIn(t, files, "cluster/events.txt", "Scheduled", "cluster/deployments.txt", "till", "cluster/pods.json", "DB_PASSWORD",
			"nodes/n2/atoll.log", "starting", "nodes/n4/status.json", "kubelet", "nodes/n3/settings.txt", "hub: "+h.url(),
			"pods of n1", "COLOUR=[redacted]", "pods of n4", "COLOUR=[redacted]", "pods of n4", "GREETING=harmless-text")
		awaitAudit(t, h, `"path":"/atoll/v1/diagnosis","status":200`)
		awaitPage(t, site, n1, "Can we trade? Yes", "replacing? No", "n4 Working")
		if html, err := readPage(site, n2); strings.Contains(html, "trade") {
			t.Errorf("the page that is disabled: %v %s", err, html)
		}
	})
	t.Run("grants", func(t *testing.T) {
		url := relay(t, h)
		diagnoseThrough(t, site, newPerson(h, url, "olaf", "operator", "region=south"), newPerson(h, url, "vera", "viewer", "region=south"))
	})
	t.Run("DNS", func(t *testing.T) {
		mute.Store(true)
		defer mute.Store(false)
		check(t, `^BROKEN: DNS\n.*no DNS server works`, on(n1))
	})
	t.Run("pod network", func(t *testing.T) {
		pids, err := n2.Processes()
		noError(t, err)
		firewall := fromOutside{t, pids[0]}
		firewall.nft("-f", write(t, "table ip wall {\n chain guard {\n type filter hook input priority -10; policy accept;\n iifname != \"lo\" ip saddr 10.42.0.0/16 drop\n }\n}\n"))
		defer firewall.nft("delete", "table", "ip", "wall")
		check(t, `^BROKEN: pod network(, DNS)?\n.*n2 \S+ answers on the LAN, but not over the pod network.*Node n2, `, throughHub)
	})
	t.Run("forwarding", func(t *testing.T) {
		pids, err := n3.Processes()
		noError(t, err)
		firewall := fromOutside{t, pids[0]}
		// atoll would admit the pods' traffic before a policy of drop, but it leaves a rule that names them.
		firewall.nft("-f", write(t, "table ip wall {\n chain guard {\n type filter hook forward priority 0;\n ip daddr 10.42.0.0/16 drop\n }\n}\n"))
		defer firewall.nft("delete", "table", "ip", "wall")
		check(t, `^BROKEN: pod network\n.*on n1, n2, n4: n3 \S+ answers over the pod network, but its pods do not`, throughHub)

		// A policy that drops the probe on purpose is no fault.
		policy := "{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: deny}, spec: {podSelector: {}}}"
		_, err = n1.ExecInput(ctx, []byte("---\n"+policy), "atoll", "kubectl", "apply", "-f", "-")
		noError(t, err)
		check(t, `pod network +ok`, on(agent))
		_, err = n1.Exec(ctx, "atoll", "kubectl", "delete", "networkpolicy", "deny")
		noError(t, err)
	})
	t.Run("clock", func(t *testing.T) {
		if runtime.GOARCH != "amd64" {
			t.Skip("clocks jump on amd64 only")
		}
		noError(t, n3.ShiftClock(ctx, 2*time.Minute))
		defer func() { noError(t, n3.ShiftClock(ctx, 0)) }()
		check(t, `^BROKEN: clock.*the clock is [12]m\d+s ahead of the hub`, on(n3))
	})
	t.Run("uplink", func(t *testing.T) {
		noError(t, site.CutWAN()) // for good, so that the page is read without the hub
		check(t, `^BROKEN: uplink.*is not reachable beyond the router`, on(n1))
	})
	t.Run("disk full", func(t *testing.T) {
		noError(t, agent.FillDisk())
		check(t, `^BROKEN: disk.*is full`, on(agent))
		awaitPage(t, site, n1, "n4 Its disk is full")
	})
	t.Run("disk failed", func(t *testing.T) {
		noError(t, agent.EmptyDisk())
		noError(t, agent.FailDisk())
		check(t, `^BROKEN: disk.*refuses writes`, on(agent))
		awaitPage(t, site, n1, "Can we trade? Yes", "replacing? Yes: n4", "n4 Its disk has failed")
		noError(t, agent.Kill(ctx))
	})
	t.Run("atoll stopped", func(t *testing.T) {
		noError(t, n3.Stop(ctx))
		files := check(t, `^BROKEN: .*atoll on n3: atoll is not running`, on(n3))
		wantIn(t, files, "cluster/events.txt", "Scheduled", "nodes/n3/containerd.log", "containerd")
		awaitPage(t, site, n1, "n3 On, but not working")
	})
	t.Run("node dead", func(t *testing.T) {
		noError(t, n3.Kill(ctx))
		awaitPage(t, site, n1, "Can we trade? Yes, but at risk", "Not running: labels", "n3 No answer", "till Running")
	})
	t.Run("no quorum", func(t *testing.T) {
		noError(t, n2.Kill(ctx))
		awaitPage(t, site, n1, "Can we trade? Yes, but at risk", "Too few machines", "n2 No answer", "till Running")
		check(t, `^BROKEN: .*no answer on the LAN from n2 `, on(n1))
	})
	t.Run("no API", func(t *testing.T) {
		noError(t, n1.Stop(ctx))
		files := check(t, `nodes +not checked.*Not in the archive: pod logs`, on(n1))
		if files["pods of n1"] != "" {
			t.Error("the archive has pod logs, although the Secrets are not known")
		}
	})
}
