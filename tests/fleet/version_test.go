package fleet_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/pkg/upgrade/frame"
	releases "github.com/atollhq/atoll/tests/compat/released"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// built is a program of this repository.
func built(t *testing.T, folder string) []byte {
	t.Helper()
	file := filepath.Join(t.TempDir(), "program")
	build := exec.Command("go", "build", "-trimpath", "-buildvcs=false", "-o", file, folder)
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build %s: %v\n%s", folder, err, out)
	}
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// download is a program as it is published: it unpacks itself.
func download(t *testing.T, program []byte) []byte {
	t.Helper()
	packer, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest))
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	err = frame.Write(&out, bytes.NewReader(built(t, "../../scripts/selfextract")), bytes.NewReader(packer.EncodeAll(program, nil)), int64(len(program)), sha256.Sum256(program))
	if err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// offered is a version of atoll that a ClusterVersion can name.
type offered struct {
	version string
	file    []byte   // as the hub serves it
	runs    [32]byte // the SHA-256 of the binary that a node runs afterwards
}

func offeredBinary(t *testing.T, path string) offered {
	t.Helper()
	file, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	said, err := exec.Command(path, "version").Output()
	if err != nil {
		t.Fatal(err)
	}
	return offered{strings.Fields(string(said))[1], file, sha256.Sum256(file)}
}

// putInto makes the version available to a hub whose --binaries is dir.
func (o offered) putInto(t *testing.T, dir string) {
	t.Helper()
	dir = filepath.Join(dir, fmt.Sprintf("%x", o.runs[:4]))
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "atoll-linux-"+runtime.GOARCH), o.file, 0o755); err != nil {
		t.Fatal(err)
	}
}

func (o offered) app() map[string]string {
	return map[string]string{
		"atoll/app.yaml": "targets: [{sites: ring=shops}]\nstrategy: {halt: {failures: 1}, progressDeadline: 20m}\n",
		"atoll/cluster-version.yaml": fmt.Sprintf(`apiVersion: atoll.dev/v1
kind: ClusterVersion
metadata: {name: atoll}
spec: {version: %s, programs: {%s: {sha256: %x}}}
`, o.version, runtime.GOARCH, sha256.Sum256(o.file)),
	}
}

// annotated is app with the version's Kubernetes, and the time after which a site confirms it.
func (o offered) annotated(kubernetes, confirmAfter string) map[string]string {
	const file = "atoll/cluster-version.yaml"
	app := o.app()
	app[file] = strings.Replace(app[file], "name: atoll",
		fmt.Sprintf("name: atoll, annotations: {atoll.dev/kubernetes: %q, atoll.dev/confirm-after: %s}", kubernetes, confirmAfter), 1)
	return app
}

// awaitEmulation waits until the API server of each node behaves as a minor.
func (s *releasedShop) awaitEmulation(minor string) {
	s.t.Helper()
	for _, n := range s.nodes {
		s.await("Kubernetes 1."+minor+" on "+n.Name(), func() (string, error) {
			time.Sleep(time.Second) // each attempt starts a large binary
			// A server that is starting passes requests on to another, hence the status.
			return onNode(s.t, n, "sh", "-c", "atoll status >/dev/null && atoll kubectl get --raw /version")
		}, func(got string) bool { return strings.Contains(got, `"emulationMinor": "`+minor+`"`) })
	}
}

// awaitVersion waits until the hub explains the site's app atoll with a text, and checks which binary the nodes have.
func (s *releasedShop) awaitVersion(text string, want offered) {
	s.t.Helper()
	s.explains("atoll", text)
	for _, n := range s.nodes {
		if got := s.on(n, "sh", "-c", "sha256sum $(command -v atoll)"); !strings.HasPrefix(got, fmt.Sprintf("%x", want.runs)) {
			s.t.Fatalf("%s has the binary %s, want %x", n.Name(), got, want.runs)
		}
	}
}

// keepSelling asks each node for the stored receipt five times a second, each time on a new connection. Every request
// must be answered; a late answer counts, because TCP repeats a lost packet for a till too.
func (s *releasedShop) keepSelling() (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	client := &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	var wg sync.WaitGroup
	for _, n := range s.nodes {
		url := fmt.Sprintf("http://%s:%d%s", n.Address(), tillPort, readReceipt)
		wg.Go(func() {
			var asked, failed int
			var slowest time.Duration
			for ; ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
				began := time.Now()
				_, got, err := ask(client, http.MethodGet, url, "")
				asked, slowest = asked+1, max(slowest, time.Since(began))
				if err != nil || got != receipt {
					if failed++; failed <= 3 {
						s.t.Errorf("at %s the till got %q from %s: %v", began.Format(time.TimeOnly), got, n.Name(), err)
					}
				}
			}
			s.t.Logf("%s answered %d of %d requests, the slowest in %s", n.Name(), asked-failed, asked, slowest.Round(time.Millisecond))
		})
	}
	return func() { cancel(); wg.Wait() }
}

func tillIngress(path string) string {
	return fmt.Sprintf(`apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: till}
spec:
  ingressClassName: atoll
  rules: [{http: {paths: [{path: %s, pathType: Prefix, backend: {service: {name: till, port: {number: %d}}}}]}}]
`, path, tillPort)
}

func (s *releasedShop) awaitIngress(path, want string) {
	s.t.Helper()
	for _, n := range s.nodes {
		url := fmt.Sprintf("http://%s%s", n.Address(), path)
		s.await(url, func() (string, error) { return fetchFromLAN(s.t.Context(), url) }, equals(want))
	}
}

// holdings describes what no upgrade may change: running containers, objects, and the secrets and identity of the site.
func (s *releasedShop) holdings() string {
	s.t.Helper()
	n := s.nodes[0]
	return strings.Join([]string{
		s.on(n, "atoll", "kubectl", "get", "pods", "-A", "-o", `jsonpath={range .items[*]}{.metadata.name} {.metadata.uid} `+
			`{.status.podIP} {.status.containerStatuses[*].containerID} {.status.containerStatuses[*].state}{"\n"}{end}`),
		s.on(n, "atoll", "kubectl", "get", "deployments,daemonsets,services,configmaps,secrets,pvc,pv,nodes", "-o",
			`jsonpath={range .items[*]}{.kind} {.metadata.name} {.metadata.uid} {.spec.clusterIP}{"\n"}{end}`),
		s.on(n, "atoll", "kubectl", "get", "secrets", "-o", "jsonpath={.items[*].data}"),
		s.on(n, "atoll", "token", "list", "-o", "json"),
		s.on(n, "cat", "/var/lib/atoll/server/token"),
		s.hub.kubectl("get", "site", shopName, "-o", "jsonpath={.metadata.uid} {.metadata.labels}"),
	}, "\n")
}

// A fleet on the first release is upgraded as docs/fleet/upgrade.md says: the hub, then a three-node site by way of 0.6,
// and from Kubernetes 1.36 to the next minor. Meanwhile a rollout waits after its canary, and a till on the LAN keeps selling.
func TestClusterVersion(t *testing.T) {
	tier.Soak(t, 12*time.Minute, tier.FirstRelease, tier.SixthRelease)
	first := releases.V01.Binary(t)
	old, previous, today := offeredBinary(t, first), offeredBinary(t, releases.V06.Binary(t)), offeredBinary(t, binary(t))
	today.file = download(t, today.file)
	l := lab.New(t, lab.Options{Binary: first, Nodes: 3, Servers: 3, RestartAfter: time.Second})
	h, binaries := hubInLab(t, l), t.TempDir()
	h.binary, h.flags = first, []string{"--binaries", binaries}
	previous.putInto(t, binaries)
	old.putInto(t, binaries)
	s := openReleasedShop(t, h, l.Site(1).Nodes(), 3, old.app())
	w := s.repo
	before := s.holdings()
	defer s.keepSelling()()
	began := time.Now()
	passed := func(step string) {
		t.Helper()
		if after := s.holdings(); after != before {
			t.Fatalf("after %s the site has\n%s\nand before it had\n%s", step, after, before)
		}
		t.Logf("%s: %s", step, time.Since(began).Round(time.Second))
		began = time.Now()
	}

	h.stop(syscall.SIGTERM)
	h.binary = binary(t)
	h.start()
	w.git("fetch", "hub") // with the token that the old hub made
	if got, want := w.git("log", "--format=%H", "hub/main"), w.git("log", "--format=%H", "main"); got != want {
		t.Errorf("the hub has the commits\n%swant\n%s", got, want)
	}
	w.commit("for an old site", map[string]string{
		"notice/notice.yaml": configMap("notice", "two"), "web/app.yaml": "", "web/ingress.yaml": tillIngress("/read"),
	})
	w.push()
	s.explains("notice", "older than 0.6")
	if got, err := s.text("notice"); err != nil || got != "one" {
		t.Errorf("the old site has the notice %q, %v", got, err)
	}
	passed("the upgrade of the hub, and a release that the old site does not get")

	changeTo := func(version offered, confirmAfter string) {
		t.Helper()
		w.commit("atoll "+version.version, version.annotated("1.37", confirmAfter))
		release := w.push()
		s.awaitVersion("it runs "+release, version)
		h.awaitRollout(release+"-atoll", api.RolloutDone)
	}
	changeTo(previous, "24h")
	s.awaitEmulation("36")
	s.awaitText("notice", "two") // the apps that were held back
	s.awaitIngress(readReceipt, receipt)
	passed("the upgrade to 0.6")

	w.commit("a version that the hub lacks", today.app())
	if out, err := w.try("push", "hub", "main"); err == nil || !strings.Contains(out, runtime.GOARCH) {
		t.Errorf("a version that the hub does not have is taken: %v\n%s", err, out)
	}
	today.putInto(t, binaries)
	changeTo(today, "24h")
	s.awaitEmulation("36")
	s.awaitCapability(wire.Capability)
	s.wantPricesWaiting()
	passed("the upgrade to today's version")

	h.atoll("fleet", "rollout", "promote", s.pricesRollout, "--reason", "the canary sells")
	s.awaitText("prices", "two")
	w.commit("another path", map[string]string{"web/ingress.yaml": tillIngress("/env")})
	w.push()
	s.awaitIngress("/env?name=PIN", tillPIN)
	passed("the rest of the rollout, and a new Ingress")

	w.commit("another bundle with the same secret", map[string]string{
		"till/account.yaml": "{apiVersion: v1, kind: ServiceAccount, metadata: {name: till}}\n",
	})
	s.explains("till", "it runs "+w.push())
	s.repairsSecret()
	passed("a release for which the site carries a secret over")

	broken := offered{version: "v99.0.0", file: built(t, "../site/badversion"), runs: [32]byte{99}}
	broken.putInto(t, binaries)
	w.commit("a version that does not work", broken.app())
	release := w.push()
	s.awaitVersion("and the node is back on the one before: it ended 3 times before it was healthy", today)
	h.awaitRollout(release+"-atoll", api.RolloutHalted)
	passed("a broken version")

	changeTo(previous, "24h")
	s.awaitEmulation("36")
	passed("the return to 0.6")

	changeTo(today, "1m")
	s.awaitEmulation("37")
	s.repairsSecret()
	passed("the second upgrade, and the confirmation of Kubernetes")

	w.commit("back to the first release", old.annotated("1.36", "24h"))
	w.push()
	s.awaitVersion("has confirmed 1.37", today)
	passed("a return after the confirmation, which is refused")
}
