package fleet_test

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	"oras.land/oras-go/v2"
	"oras.land/oras-go/v2/registry/remote"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/tests/images"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const (
	pricesExample = "../../manifests/examples/prices"
	// With a strategy, a site activates only in a turn, so the hub has to know of the exemption too.
	pricesFleet  = "fleet: 1\nstrategy: {atOnce: 2, halt: {failures: 1}}\nteams: {loyalty: {namespaces: [loyalty]}}\n"
	pricesFreeze = "freezes: {christmas: {exceptApps: [prices, %s]}}\n"

	priceListURL   = ":8090/prices.csv"
	tillVersionURL = ":8102/env?name=VERSION"
)

// pricedShop is one server, and a till on its LAN.
type pricedShop struct {
	name         string
	server, till *lab.Node
}

func (s pricedShop) get(url string) (string, error) {
	client := &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DialContext: s.till.Dial, DisableKeepAlives: true}}
	answer, err := client.Get("http://" + s.server.Address().String() + url)
	body, err := checktest.Body(answer, err)
	if err == nil && answer.Header.Get("ETag")+answer.Header.Get("Last-Modified") != "" {
		return "", fmt.Errorf("a cache would keep old prices: %v", answer.Header)
	}
	return strings.TrimSpace(body), err
}

// pricedChain has a current shop and one of 0.4.
type pricedChain struct {
	t        *testing.T
	hub      *hubProcess
	platform *worktree
	current  pricedShop
}

func openPricedChain(t *testing.T) pricedChain {
	l := lab.New(t, lab.Options{Binary: binary(t), Nodes: 2})
	c := pricedChain{t: t, hub: hubInLab(t, l)}
	c.hub.start()
	c.platform = newWorktree(c.hub, "ann")
	c.current = pricedShop{"current", l.Site(1).Node(1), l.Site(1).Node(2)}
	s := c.current
	token := c.hub.atoll("fleet", "site", "add", s.name, "--servers", "0", "--timezone", "Europe/Berlin")
	noError(t, s.server.Configure(func(n *lab.Config) { n.Args = []string{"--hub", c.hub.url(), "--hub-token", token} }))
	noError(t, s.till.PowerOn(t.Context()))
	c.platform.pushArchive("nginx:1.28-alpine", nginxImage(t))
	return c
}

// nginxImage returns an archive with Debian's nginx, in place of Docker Hub's.
func nginxImage(t *testing.T) string {
	root, nginx := images.Root{}, filepath.Join(os.Getenv("ATOLL_NGINX"), "usr/sbin/nginx")
	noError(t, root.AddLinked(t.Context(), nginx, "/bin/sh"))
	root["/usr/sbin/nginx"] = root[nginx]
	var archive strings.Builder
	noError(t, root.Pack(&archive, images.Image{Ref: "registry.atoll.test/nginx:1"}))
	return write(t, archive.String())
}

// export writes a price list that only its owner can read.
func (c pricedChain) export(list string) string {
	dir := c.t.TempDir()
	noError(c.t, os.WriteFile(filepath.Join(dir, "prices.csv"), []byte(list), 0o600))
	return dir
}

// commitPrices commits the example, in which only the images differ.
func (c pricedChain) commitPrices(tag string) {
	references := strings.NewReplacer("hub.example.com/prices:2026-12-24", c.hub.address+"/prices:"+tag,
		"image: nginx", "image: "+c.hub.address+"/nginx")
	files := map[string]string{}
	for _, name := range []string{"app.yaml", "prices.yaml"} {
		files["prices/"+name] = references.Replace(string(checktest.Must(os.ReadFile(filepath.Join(pricesExample, name)))))
	}
	c.platform.commit("prices "+tag, files)
}

func (c pricedChain) commitTill(version, fleet string) {
	till := servedApp{name: "till", kind: "Deployment", service: "till", port: 8102, nodePort: 30102,
		env: fmt.Sprintf("{name: VERSION, value: %q}", version)}
	// With the example's deadline, only the freeze gives the two apps separate rollouts.
	c.platform.commit("till "+version, map[string]string{
		"fleet.yaml": fleet, "till/app.yaml": "strategy: {progressDeadline: 1m}", "till/till.yaml": till.manifests(),
	})
}

// pushPrices follows the guide, and returns the rollout of the prices.
func (c pricedChain) pushPrices(tag, list string, planSays ...string) string {
	c.t.Helper()
	c.hub.atoll("fleet", "registry", "pack", c.export(list), "prices:"+tag)
	c.commitPrices(tag)
	plan := c.platform.git("push", "hub", "main")
	c.t.Log(plan)
	wantText(c.t, plan, planSays...)
	return regexp.MustCompile(`Rollout (\S+): prices`).FindStringSubmatch(plan)[1]
}

func (c pricedChain) sees(s pricedShop, url, want string) {
	c.t.Helper()
	awaitPattern(c.t, "^"+regexp.QuoteMeta(want)+"$", func() (string, error) { return s.get(url) })
}

func (c pricedChain) says(command, pattern string) {
	c.t.Helper()
	awaitPattern(c.t, "(?s)"+pattern, func() (string, error) { return c.hub.ask(strings.Fields(command)...) })
}

func (c pricedChain) reaches(rollout, state string) {
	c.t.Helper()
	c.says("kubectl get rollout -o jsonpath={.status.state}:{.status.message} "+rollout, "^"+state)
}

func (c pricedChain) onServer(command string) string {
	c.t.Helper()
	out, err := onNode(c.t, c.current.server, strings.Fields(command)...)
	noError(c.t, err)
	return out
}

// watch asks for a URL until the returned check, which compares all answers and errors with the expected ones.
func (c pricedChain) watch(s pricedShop, url string) (check func(want ...string)) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var seen []string
	var asking sync.WaitGroup
	ask := func() {
		got, err := s.get(url)
		if err != nil {
			got = err.Error()
		}
		seen = append(seen, got)
	}
	asking.Go(func() {
		for range loop.NowAndEvery(ctx, 250*time.Millisecond) {
			ask()
		}
		ask()
	})
	c.t.Cleanup(asking.Wait)
	return func(want ...string) {
		c.t.Helper()
		cancel()
		asking.Wait()
		c.t.Logf("%d requests for %s%s", len(seen), s.name, url)
		// A set, because the old and the new pod both answer for a moment.
		if got := slices.Compact(slices.Sorted(slices.Values(seen))); !slices.Equal(got, want) {
			c.t.Errorf("the till of %s saw %q, want %q", s.name, got, want)
		}
	}
}

func TestPricesChangeDuringAFreeze(t *testing.T) {
	tier.Soak(t, 7*time.Minute, tier.Balancers)
	if os.Getenv("ATOLL_NGINX") == "" {
		t.Skip("needs ATOLL_NGINX, a directory with Debian's package unpacked; `scripts/soak balancer` makes one")
	}
	c := openPricedChain(t)
	powerOn(t.Context(), t, c.current.server)
	c.commitTill("1", pricesFleet)
	first := c.pushPrices("1", "milk,1")
	c.packsAndRefuses()
	c.reaches(first, api.RolloutDone)
	c.sees(c.current, priceListURL, "milk,1")
	c.sees(c.current, tillVersionURL, "1")
	const tillPods = "atoll kubectl get pods -l app=till -o jsonpath={..metadata.uid}/{..restartCount}"
	podBefore := c.onServer(tillPods)
	prices, till := c.watch(c.current, priceListURL), c.watch(c.current, tillVersionURL)

	t.Log("One push brings the freeze, a till and prices.")
	c.commitTill("2", pricesFleet+fmt.Sprintf(pricesFreeze, "offers"))
	second := c.pushPrices("2", "milk,2", "1 site can activate prices now", "0 sites can activate till now",
		"names offers, and there is no such app")
	c.teamStaysFrozen()
	c.sees(c.current, priceListURL, "milk,2")
	c.reaches(second, api.RolloutDone)
	c.says("fleet site show current", `prices +healthy.*till +pending.*freeze christmas`)
	c.says("fleet window list", "christmas .*all apps except prices, offers")
	wantText(t, c.onServer("atoll status"), "app till has a change that is not active yet: staged; freeze christmas")

	t.Log("The site rolls back an empty list once, although the list before is still a suspect.")
	c.pushPrices("2b", "milk,2\n")
	const deployment = " -n prices deployment/prices "
	c.onServer("atoll kubectl wait" + deployment + "--timeout=2m --for=jsonpath={.metadata.generation}=3")
	c.onServer("atoll kubectl rollout status" + deployment)
	time.Sleep(12 * time.Second) // long enough to be healthy, and too short to pass the verdict
	c.reaches(c.pushPrices("empty", ""), api.RolloutHalted)
	c.says("fleet site show current", `prices +rolledBack.*startup probe`)
	time.Sleep(10 * time.Second)
	wantText(t, c.onServer("atoll kubectl get"+deployment+"-o jsonpath=generation:{.metadata.generation}:"), "generation:5:")

	t.Log("The shop's hold stops prices too.")
	c.onServer("atoll hold --reason stocktaking")
	held := c.watch(c.current, priceListURL)
	third := c.pushPrices("3", "milk,3")
	c.says("fleet why current --app prices", "staged; held at the site: stocktaking")
	wantText(t, c.onServer("atoll kubectl -n prices get deployment prices -o jsonpath={..reference}"), "prices:2")
	held("milk,2")
	c.onServer("atoll resume")
	c.sees(c.current, priceListURL, "milk,3")

	t.Log("An undo takes back the prices, and the platform exempts the team's app.")
	c.hub.atoll("fleet", "rollout", "undo", third, "--reason", "wrong prices")
	c.sees(c.current, priceListURL, "milk,2")
	c.says("fleet why current --app offers", "freeze christmas")
	c.commitTill("3", pricesFleet+fmt.Sprintf(pricesFreeze, "loyalty/offers"))
	wantText(t, c.platform.git("push", "hub", "main"), "exempts offers but not its dependency team-loyalty")
	c.says("fleet site show current", `offers +healthy.*prices +healthy.*till +pending`)
	prices("milk,1", "milk,2", "milk,3")
	till("1")
	if pod := c.onServer(tillPods); pod != podBefore {
		t.Errorf("the till's pod and restarts were %s, and are %s", podBefore, pod)
	}

	t.Log("The shop gets the till when the freeze ends.")
	c.commitTill("3", pricesFleet)
	c.platform.push()
	c.sees(c.current, tillVersionURL, "3")
}

// teamStaysFrozen releases a team's app under a name that the freeze exempts for the platform.
func (c pricedChain) teamStaysFrozen() {
	v := newVendor(c.platform, relay(c.t, c.hub), "loyalty")
	v.kubeconfig = filepath.Join(v.home, ".config", "atoll", "hub.kubeconfig")
	v.atoll("fleet", "registry", "pack", c.export("offer"), "loyalty/offers:1")
	_, refusal, _ := v.try("", "fleet", "registry", "pack", c.export("offer"), "prices:2")
	wantText(c.t, refusal, "Try: use a repository below your team's name")
	_, refusal, _ = v.try("", "kubectl", "patch", "window", "christmas", "--type=merge", "-p", `{"spec":{"exceptApps":["loyalty/*"]}}`)
	wantText(c.t, refusal, "Forbidden")
	v.work.commit("offers", map[string]string{
		"offers/app.yaml": "namespace: loyalty", "offers/all.yaml": "{apiVersion: v1, kind: ConfigMap, metadata: {name: offers}}",
	})
	v.work.push()
	v.work.commit("an exemption", map[string]string{"fleet.yaml": "fleet: 1\n" + fmt.Sprintf(pricesFreeze, "loyalty/offers")})
	refusal, _ = v.work.try("push", "hub", "main")
	wantText(c.t, refusal, "fleet.yaml: belongs to the platform's repository")
	c.says("fleet why current --app offers", "freeze christmas")
}

// packsAndRefuses packs the first list again, and then tries to release it as `oras push` would store it.
func (c pricedChain) packsAndRefuses() {
	t := c.t
	listed := c.hub.atoll("fleet", "registry", "list", "prices")
	wantText(t, listed, "yes "+c.hub.atoll("fleet", "registry", "pack", c.export("milk,1"), "prices:again"))

	repository := checktest.Must(remote.NewRepository(strings.TrimPrefix(relay(t, c.hub), "https://") + "/prices"))
	repository.Client = checktest.Must(rest.HTTPClientFor(checktest.Must(clientcmd.BuildConfigFromFlags("", c.hub.kubeconfig()))))
	layer := checktest.Must(oras.PushBytes(t.Context(), repository, "text/csv", []byte("milk,1")))
	artifact := checktest.Must(oras.PackManifest(t.Context(), repository, oras.PackManifestVersion1_1, "application/vnd.example.prices",
		oras.PackManifestOptions{Layers: []ocispec.Descriptor{layer}}))
	noError(t, repository.Tag(t.Context(), artifact, "oras"))
	c.commitPrices("oras")
	refusal, _ := c.platform.try("push", "hub", "main")
	t.Log(refusal)
	wantText(t, refusal, "prices/prices.yaml:", "prices:oras", "application/vnd.example.prices", "atoll fleet registry pack", "rejected")
}
