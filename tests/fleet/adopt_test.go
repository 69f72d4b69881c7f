package fleet_test

import (
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const (
	adoptedTillPort    = 30102
	adoptedJournalPort = 30101
	agentPods          = "--selector=app.kubernetes.io/name=atoll-fleet-agent"
)

func adoptedTill(env string) string {
	till := servedApp{name: "till", kind: "Deployment", service: "till", port: 80, nodePort: adoptedTillPort, env: env, settings: `VAT: "19"`}
	text := strings.NewReplacer("type: LoadBalancer", "type: NodePort", "envFrom: [", "envFrom: [{secretRef: {name: till}}, ").Replace(till.manifests())
	for i := range 43 { // with the others, 50 objects
		text += fmt.Sprintf("---\n{apiVersion: v1, kind: ConfigMap, metadata: {name: price-%d}, data: {cents: \"%d\"}}\n", i, 100+i)
	}
	return text
}

func ledgerClaim(size string) string {
	return "{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: ledger}, " +
		"spec: {storageClassName: replicated, accessModes: [ReadWriteOnce], resources: {requests: {storage: " + size + "}}}}\n"
}

// journalSecret takes the password.
const journalSecret = "apiVersion: v1\nkind: Secret\nmetadata: {name: journal}\ntype: Opaque\ndata:\n  password: %s\n"

func tillSecret(pin string) string {
	return fmt.Sprintf("apiVersion: v1\nkind: Secret\nmetadata: {name: till, namespace: default}\nstringData: {PIN: %q}\n", pin)
}

// pushSecret commits the till's Secret, encrypted.
func (c *foreignCluster) pushSecret(pin string, files map[string]string) {
	c.t.Helper()
	path := write(c.t, tillSecret(pin))
	c.hub.atoll("fleet", "secret", "encrypt", path)
	text, err := os.ReadFile(path)
	noError(c.t, err)
	files["apps/till/secret.yaml"] = string(text)
	c.push("a release", files)
}

// A cluster of upstream's components, with apps that kubectl and Helm's field manager have applied, is adopted, takes
// releases, and leaves again.
func TestAdopt(t *testing.T) {
	tier.Soak(t, 12*time.Minute, tier.Kubernetes)
	c := newForeignCluster(t)
	h, receiver := c.hub, webhookBesideHub(t, c.lab, c.hub)
	version := func(v string) string { return fmt.Sprintf("{name: VERSION, value: %q}", v) }
	hook := func(action string) string {
		return fmt.Sprintf("---\n{apiVersion: v1, kind: ConfigMap, metadata: {name: %[1]s-hook, annotations: {helm.sh/hook: pre-%[1]s}}}\n", action)
	}

	// The hub will pin the journal's image, which the cluster runs by its tag.
	hello, err := os.ReadFile("../../out/images/programs/hello")
	noError(t, err)
	c.repo.pushImage("journal:1", "hello", hello)
	c.ctr("images", "tag", "registry.atoll.test/hello:1", h.address+"/journal:1")
	journal := strings.NewReplacer("type: LoadBalancer", "type: NodePort", "registry.atoll.test/hello:1", h.address+"/journal:1").Replace(
		servedApp{name: "journal", kind: "StatefulSet", service: "journal", port: 80, nodePort: adoptedJournalPort, env: version("1")}.manifests())
	c.kubectl("apply", "-f", write(t, tillSecret("first-pin")), "-f", write(t, adoptedTill(version("1"))))
	c.kubectl("apply", "--server-side", "--field-manager=helm", "-f", write(t, journal))
	c.kubectl("apply", "--server-side", "--field-manager=helm", "-f", write(t, fmt.Sprintf(journalSecret, base64.StdEncoding.EncodeToString([]byte("made-by-helm")))))
	c.kubectl("set", "env", "deployment/till", "DEBUG=1")
	c.pushSecret("first-pin", map[string]string{
		"fleet.yaml":         "fleet: 1\nstrategy: {progressDeadline: 40s, waves: [{name: canary, count: 1}]}\n",
		"apps/till/app.yaml": "", "apps/till/objects.yaml": adoptedTill(version("1")),
		"apps/journal/app.yaml": "namespace: default\npath: chart\n", "apps/journal/chart/templates/all.yaml": journal + hook("install") + hook("upgrade"),
		"apps/journal/chart/templates/secret.yaml": fmt.Sprintf(journalSecret, "{{ randAlphaNum 16 | b64enc }}"),
		"apps/journal/chart/Chart.yaml":            "{apiVersion: v2, name: journal, version: 1.0.0}\n",
		"apps/settings/app.yaml":                   "", "apps/settings/site.yaml": "{apiVersion: atoll.dev/v1, kind: SiteSettings, metadata: {name: atoll}, spec: {}}\n",
		"apps/ledger/app.yaml": "", "apps/ledger/claim.yaml": ledgerClaim("1Gi"),
	})

	// The variable that was added by hand would go, and the till would restart.
	c.expect(c.fleet(1, "adopt", reconciledName), "Deployment/default/till restart differs in spec.template.spec.containers[0].env",
		"StatefulSet/default/journal take over installed by Helm", "upgrade hooks run",
		"ledger - skip the site is an adopted cluster", "nothing was changed")
	if sites := h.atoll("fleet", "site", "list"); strings.Contains(sites, reconciledName) {
		t.Fatalf("a refused adoption has created the site:\n%s", sites)
	}
	c.kubectl("set", "env", "deployment/till", "DEBUG-")
	c.awaitWorkloads()
	c.expect(c.fleet(0, "adopt", "--plan", "--repository", c.repo.dir, reconciledName), "50 taken over unchanged, 1 changed, 0 with pod restarts")

	c.answers(adoptedTillPort, "/env?name=VERSION", "1")
	c.answers(adoptedJournalPort, "/env?name=VERSION", "1")
	before, stop := c.containers(), watchFromLAN(c.t, c.node, "the adoption", adoptedTillPort, adoptedJournalPort)
	c.expect(c.fleet(1, "adopt", "--label", "region=south", reconciledName), "cannot pull the agent's image", "trust the hub's CA")
	ca, err := os.ReadFile(h.caFile())
	noError(t, err)
	for _, host := range []string{h.address, strings.Replace(h.address, ":443", "_443_", 1)} {
		noError(t, c.node.WriteFile("/var/lib/atoll/agent/etc/containerd/certs.d/"+host+"/ca.crt", ca, 0o644))
	}
	c.expect(c.fleet(0, "adopt", "--label", "region=south", reconciledName), "store-1 is connected")
	c.explains("till", "it runs")
	c.explains("journal", "it runs")
	c.explains("ledger", "the site is an adopted cluster", "needs the StorageClass replicated")
	stop()
	if after := c.containers(); after != before {
		t.Errorf("the adoption has restarted containers: %s, before: %s", after, before)
	}
	shown := h.atoll("fleet", "site", "show", reconciledName)
	if t.Log(shown); strings.Contains(shown, "settings") || c.kubectl("get", "pvc", "-o", "name") != "" {
		t.Error("the site got an app that it cannot run")
	}
	c.expect(c.kubectl("get", "statefulset", "journal", "-o", "jsonpath={.metadata}"), `"fleet.atoll.dev/app":"journal"`, "/journal:1@sha256:")
	c.expect(c.kubectl("get", "configmaps", "--ignore-not-found", "-o", "jsonpath=[{.items[*].metadata.name}]", "install-hook", "upgrade-hook"), "[upgrade-hook]")
	c.expect(c.kubectl("get", "secret", "journal", "-o", `go-template={{.data.password | base64decode}} {{index .metadata.labels "fleet.atoll.dev/app"}}`), "made-by-helm journal")
	c.expect(c.fleet(1, "adopt", "store-2"), "this cluster is already site store-1")

	c.checkAccess()

	// A release with a new secret waits for the site's window, and its rollout does not wait for the ledger.
	opens := time.Now().UTC().Add(3 * time.Hour)
	h.kubectl("apply", "-f", write(t, fmt.Sprintf("{apiVersion: %s, kind: Window, metadata: {name: night}, spec: {from: %q, to: %q}}",
		api.GroupVersion, opens.Format("15:04"), opens.Add(time.Hour).Format("15:04"))))
	c.pushSecret("second-pin", map[string]string{"apps/till/objects.yaml": adoptedTill(version("2")), "apps/ledger/claim.yaml": ledgerClaim("2Gi")})
	c.explains("till", opens.Format("15:04"))
	c.answers(adoptedTillPort, "/env?name=VERSION", "1")
	h.kubectl("delete", "window", "night")
	c.answers(adoptedTillPort, "/env?name=VERSION", "2")
	c.answers(adoptedTillPort, "/env?name=PIN", "second-pin")
	c.explains("till", "it runs r-000002")
	if r := h.awaitRollout("r-000002", api.RolloutDone); r.Status.Totals.Healthy != 1 {
		t.Errorf("the rollout has ended without the site: %s", r.Status.Message)
	}
	c.awaitWorkloads()
	c.checkMemory()

	// A bad release is rolled back with the uplink cut, by a new pod that has only the state in Secrets.
	stop = watchFromLAN(c.t, c.node, "a failed release", adoptedTillPort, adoptedJournalPort)
	c.push("bad", map[string]string{"apps/till/objects.yaml": adoptedTill(version("3") + `, {name: UNHEALTHY, value: "1"}`)})
	deployed := func(v string) {
		c.kubectl("wait", "--timeout=3m", "--for=jsonpath={.spec.template.spec.containers[0].env[0].value}="+v, "deployment/till")
	}
	deployed("3")
	noError(t, c.lab.Site(1).CutWAN())
	c.kubectl("-n", "kube-system", "delete", "pods", agentPods)
	deployed("2")
	noError(t, c.lab.Site(1).HealWAN())
	c.explains("till", "rolled back: Deployment/default/till")
	h.awaitRollout("r-000003", api.RolloutHalted)
	receiver.await("firing", "AppFailing", "till")
	stop()
	c.answers(adoptedTillPort, "/env?name=VERSION", "2")

	c.awaitWorkloads()
	before, stop = c.containers(), watchFromLAN(c.t, c.node, "new settings and leaving", adoptedTillPort, adoptedJournalPort)
	c.changeSettings()
	c.expect(c.fleet(2, "leave", reconciledName), "add --yes")
	c.expect(c.fleet(1, "leave", "--yes", "store-2"), "this cluster is site store-1")
	c.expect(c.fleet(0, "leave", "--yes", reconciledName), "without the fleet's label: 52")
	c.fleet(0, "leave", "--yes", reconciledName)
	stop()
	c.checkLeft(before, write(t, adoptedTill(version("2"))), write(t, journal))

	// The printed manifests adopt it again. The node no longer trusts the hub's CA, and has the image from the archive.
	_, err = onNode(t, c.node, "sh", "-c", "rm -r /var/lib/atoll/agent/etc/containerd/certs.d/* && "+
		"atoll ctr -n k8s.io images rm --sync $(atoll ctr -n k8s.io images ls -q | grep fleet-agent)")
	noError(t, err)
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: pool(t, h.caFile())}}}
	response, err := client.Get(c.hubURL + "/bin/atoll-agent.tar")
	noError(t, err)
	archive, err := io.ReadAll(response.Body)
	noError(t, errors.Join(err, response.Body.Close(), c.node.WriteFile("/var/lib/agent.tar", archive, 0o644)))
	t.Logf("the agent's image has %.1f MiB", float64(len(archive))/(1<<20))
	c.ctr("images", "import", "/var/lib/agent.tar")
	c.push("good again", map[string]string{"apps/till/objects.yaml": adoptedTill(version("2"))})
	c.kubectl("apply", "--server-side", "-f", write(t, c.admin.atoll("fleet", "adopt", "--print", reconciledName)))
	c.explains("till", "it runs")
	c.kubectl("wait", "--timeout=2m", "--for=jsonpath={.metadata.labels.fleet\\.atoll\\.dev/app}=till", "deployment/till")
	if after := c.containers(); after != before {
		t.Fatalf("the second adoption has restarted containers: %s, before: %s", after, before)
	}
}

// changeSettings replaces the agent's pod through the hub. The site keeps its key, and of two pods one works.
func (c *foreignCluster) changeSettings() {
	t := c.t
	t.Helper()
	world, err := c.lab.World()
	noError(t, err)
	proxy := world.String() + ":3128"
	tunnels := proxyIn(t, strings.TrimPrefix(c.hub.in[1], "--net="), proxy, "shop", "secret")
	t.Setenv("ATOLL_HUB_PROXY", "http://shop:secret@"+proxy)
	c.ctr("images", "tag", c.kubectl("-n", "kube-system", "get", "pods", agentPods, "-o", "jsonpath={.items[0].spec.containers[0].image}"), "registry.atoll.test/agent:1")
	through := write(t, c.admin.atoll("fleet", "kubeconfig", "--site", reconciledName))
	c.expect(c.fleet(1, "leave", "--cluster-kubeconfig", through, "--yes", reconciledName), "goes through the hub")
	c.fleet(0, "adopt", "--cluster-kubeconfig", through, "--hub-reach", "viewer", "--replicas", "2", "--image", "registry.atoll.test/agent:1", reconciledName)
	c.kubectl("wait", "--timeout=1m", "--for=delete", "clusterrolebinding/atoll:reach:admin")
	leader := c.kubectl("-n", "kube-system", "get", "lease", "atoll-fleet-agent", "-o", "jsonpath={.spec.holderIdentity}")
	if logs := c.kubectl("-n", "kube-system", "logs", "--tail=-1", agentPods); strings.Count(logs, "works for the hub") != 1 || tunnels.Load() == 0 ||
		strings.Contains(logs, "atollhub1") || strings.Contains(logs, "shop:secret") {
		t.Errorf("want one pod at work, through the proxy (%d connections), and no credentials in the logs:\n%s", tunnels.Load(), logs)
	}
	c.kubectl("-n", "kube-system", "delete", "pod", leader)
	c.kubectl("delete", "configmap", "price-0")
	c.kubectl("wait", "--timeout=1m", "--for=create", "configmap/price-0")
}

// checkAccess uses the cluster through the hub.
func (c *foreignCluster) checkAccess() {
	t := c.t
	t.Helper()
	operator := newPerson(c.hub, c.hubURL, "olga", "operator", "region=south")
	through := filepath.Join(t.TempDir(), "site.yaml")
	noError(t, os.WriteFile(through, []byte(operator.atoll("fleet", "kubeconfig", "--site", reconciledName)), 0o600))
	for want, args := range map[string]string{
		"journal-0 1/1 Running": "get pods", "hello from journal-0": "exec journal-0 -- /bin/hello once", "Forbidden": "-n kube-system get secrets",
	} {
		out, errs, _ := operator.try("", append([]string{"kubectl", "--kubeconfig", through}, strings.Fields(args)...)...)
		c.expect(out+errs, want)
	}
	_, errs, _ := operator.try("", "fleet", "site", "diagnose", reconciledName)
	c.expect(errs, "the site is an adopted cluster")
	c.expect(dashboardGet(operator, c.hubURL, "/ui/api/sites/"+reconciledName), `"adopted":true`, `"kubernetes":"v1.`, `"till"`)
}

// checkMemory waits for the agent to give back what its start has used.
func (c *foreignCluster) checkMemory() {
	c.t.Helper()
	started, err := time.Parse(time.RFC3339, c.kubectl("-n", "kube-system", "get", "pods", agentPods, "-o", "jsonpath={.items[0].status.containerStatuses[0].state.running.startedAt}"))
	noError(c.t, err)
	time.Sleep(time.Until(started.Add(90 * time.Second)))
	m := c.agentMemory()
	c.t.Logf("the agent after %s: %.1f MiB resident, %.1f of it anonymous; peak %.1f", time.Since(started).Round(time.Second), m["VmRSS"], m["RssAnon"], m["VmHWM"])
	if m["VmRSS"] == 0 {
		c.t.Error("the agent's memory was not measured")
	}
}

func (c *foreignCluster) checkLeft(containers string, manifests ...string) {
	t := c.t
	t.Helper()
	if after := c.containers(); after != containers {
		t.Errorf("leaving has restarted containers: %s, before: %s", after, containers)
	}
	for _, file := range manifests {
		c.kubectl("diff", "-f", file)
	}
	left := c.kubectl("get", "-A", "-o", "name", "secrets,leases,deployments,pods,serviceaccounts,rolebindings,clusterrolebindings,clusterroles") +
		c.kubectl("get", "-A", "-o", "name", "-l", "fleet.atoll.dev/app", "configmaps,secrets,services,deployments,statefulsets")
	for line := range strings.Lines(left) {
		if strings.Contains(line, "atoll-fleet") || strings.Contains(line, "atoll:reach") || strings.Contains(line, "configmap/") {
			t.Errorf("left behind: %s", line)
		}
	}
	if st, err := c.hub.site(reconciledName); err != nil || st.Phase != api.PhaseRevoked {
		t.Errorf("the site is %s: %v", st.Phase, err)
	}
}
