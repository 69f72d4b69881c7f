package fleet_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/imagetest"
	"github.com/atollhq/atoll/tests/images"
	"github.com/atollhq/atoll/tests/lab"
)

var counterBytes = regexp.MustCompile(`bytes (\d+)`)

// received returns the bytes that have come over the uplink, with their headers.
func (f fromOutside) received() int {
	f.t.Helper()
	n, err := strconv.Atoi(counterBytes.FindStringSubmatch(f.nft("list", "counter", "ip", "watch", "arrived"))[1])
	noError(f.t, err)
	return n
}

// helloBinary returns the server of the test images.
func helloBinary(t *testing.T) []byte {
	t.Helper()
	root, err := lab.Repository()
	noError(t, err)
	dir := filepath.Join(root, "out", "images")
	if _, err := images.Build(t.Context(), root, dir); err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(filepath.Join(dir, "programs", "hello"))
	noError(t, err)
	return data
}

// travellingTill is one replica that reads its prices from an image volume, so its answer shows which image it has.
const travellingTill = `apiVersion: v1
kind: Service
metadata: {name: till}
spec: {type: LoadBalancer, selector: {app: till}, ports: [{port: 8101, targetPort: 8080}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: till}
spec:
  selector: {matchLabels: {app: till}}
  template:
    metadata: {labels: {app: till}}
    spec:
      terminationGracePeriodSeconds: 1
      volumes: [{name: prices, image: {reference: "%[1]s/prices:%[2]s"}}]
      containers:
        - name: till
          image: "%[1]s/till:%[2]s"
          readinessProbe: {httpGet: {path: /healthz, port: 8080}, periodSeconds: 1}
          volumeMounts: [{name: prices, mountPath: /prices}]
`

// From an image pushed to the hub to a till on the LAN, on a site with no preloaded image and no registry login.
func imagesTravel(t *testing.T, l *lab.Lab, h *hubProcess, siteName string) {
	hello := helloBinary(t)
	w := newWorktree(h, "ann")
	site := l.Site(1)
	uplink := watchLine(t, site)
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	defer cancel()
	eventually(t, 2*time.Minute, "the hub knowing three nodes", func() error {
		out, err := h.ask("kubectl", "get", "site", siteName, "-o", "jsonpath={.status.uplink}")
		if !strings.Contains(out, "3 of 3 nodes ready") {
			return fmt.Errorf("%q, %w", out, err)
		}
		return nil
	})

	answers := func(n *lab.Node, version string) {
		t.Helper()
		url := fmt.Sprintf("http://%s:8101/read?path=/prices/bin/list", n.Address())
		explained := time.Now()
		eventually(t, 3*time.Minute, url, func() error {
			got, err := fetchFromLAN(t.Context(), url)
			if got == "prices "+version {
				return nil
			}
			if time.Since(explained) > 40*time.Second {
				why, _ := h.ask("fleet", "why", siteName)
				pods, _ := onNode(t, n, "atoll", "kubectl", "get", "pods", "-o", "wide")
				t.Logf("%s\n%s", why, pods)
				explained = time.Now()
			}
			return fmt.Errorf("%q, want version %s: %w", got, version, err)
		})
	}
	// release returns the bytes that crossed the uplink, and the plan's bytes of images.
	release := func(version string, padding []byte) (name string, crossed, planned int) {
		t.Helper()
		w.pushImage("till:"+version, "hello", slices.Concat(hello, padding))
		w.pushImage("prices:"+version, "list", []byte("prices "+version))
		w.commit("version "+version, map[string]string{
			"fleet.yaml": "fleet: 1\n", "till/app.yaml": "namespace: default\n",
			"till/till.yaml": fmt.Sprintf(travellingTill, h.address, version),
		})
		before, began := uplink.received(), time.Now()
		plan := w.git("push", "hub", "main")
		t.Log(plan)
		mebibytes := regexp.MustCompile(`at most (\d+) MiB to fetch for a site`).FindStringSubmatch(plan)
		if mebibytes == nil {
			t.Fatal("the plan does not count the image")
		}
		planned, _ = strconv.Atoi(mebibytes[1]) // digits
		name = w.released(plan)
		answers(site.Node(1), version)
		awaitActive(h, name, 1)
		crossed = uplink.received() - before
		t.Logf("version %s: %d bytes over the uplink, answers after %s", version, crossed, time.Since(began).Round(time.Second))
		return name, crossed, planned<<20 - 1<<19 // the least that is rounded to this size
	}

	padding := imagetest.Noise(1, 30e6)
	first, crossed, planned := release("1", padding)
	if crossed < planned || crossed > planned*11/10 {
		t.Errorf("three nodes took %d bytes from the uplink for an image of %d", crossed, planned)
	}

	copy(padding[10e6:], imagetest.Noise(2, 1e6))
	second, crossed, planned := release("2", padding)
	if crossed > planned/10 {
		t.Errorf("a change of 1 MB in a layer of %d bytes took %d from the uplink", planned, crossed)
	}

	before := uplink.received()
	h.atoll("fleet", "rollout", "undo", second, "--reason", "wrong prices")
	answers(site.Node(1), "1")
	awaitActive(h, first, 1)
	if crossed := uplink.received() - before; crossed > 200e3 {
		t.Errorf("the undo took %d bytes from the uplink", crossed)
	}

	var host *lab.Node
	eventually(t, time.Minute, "one pod of the till", func() error {
		name, err := onNode(t, site.Node(1), "atoll", "kubectl", "get", "pods", "-l", "app=till", "-o", "jsonpath={.items[*].spec.nodeName}")
		if err == nil {
			_, host, err = l.Find("s1/" + name)
		}
		return err
	})
	survivor := site.Node(1)
	if host.Address() == survivor.Address() {
		survivor = site.Node(2)
	}
	noError(t, site.CutWAN())
	died := time.Now()
	noError(t, l.Kill(ctx, host))
	answers(survivor, "1")
	t.Logf("with the uplink cut, the till answered %s after its node died", time.Since(died).Round(100*time.Millisecond))
}
