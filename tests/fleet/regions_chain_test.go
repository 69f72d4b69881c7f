package fleet_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/content"
	"github.com/atollhq/atoll/fleet/sim"
	"github.com/atollhq/atoll/pkg/network/porttest"
)

// regionalChain is a parent with the regions east and west, each with two simulated sites. An app is one ConfigMap,
// whose text is a version such as v2.
type regionalChain struct {
	t          *testing.T
	parent     *hubProcess
	east, west *regionHub
	platform   *worktree
	sites      map[*regionHub]*sim.Sim
	want       map[string]string // by app, as running returns it
}

const (
	chainFleet = busyFleet + "strategy: {waves: [{name: canary, count: 1}], halt: {failures: 1}}\n"
	chainGate  = "strategy: {waves: [{name: gate, count: 1, approval: true}], halt: {failures: 1}}\n"
	chainQueue = "strategy: {overlap: queue, waves: [{name: gate, count: 1, approval: true}]}\n"
)

// openRegions starts three hubs of one binary, and gives all sites v1 of the apps.
func openRegions(t *testing.T, binary string, ownSites int, apps ...string) *regionalChain {
	t.Helper()
	c := &regionalChain{t: t, parent: loopbackHub(t, binary), sites: map[*regionHub]*sim.Sim{}, want: map[string]string{}}
	c.parent.start()
	c.east = addRegion(c.parent, "east", porttest.Reserve(t).String())
	c.west = addRegion(c.parent, "west", porttest.Reserve(t).String())
	for _, r := range []*regionHub{c.east, c.west} {
		c.sites[r] = simulate(r.hubProcess, r.name, 2)
	}
	if ownSites > 0 {
		simulate(c.parent, "own", ownSites)
	}
	t.Cleanup(func() {
		for _, h := range []*hubProcess{c.parent, c.east.hubProcess, c.west.hubProcess} {
			if t.Failed() {
				t.Log(h.ask("fleet", "rollout", "list"))
			}
		}
	})
	files := map[string]string{"fleet.yaml": chainFleet}
	for _, app := range apps {
		maps.Copy(files, chainApp(app, "v1", ""))
		c.want[app] = allAt("v1")
	}
	c.platform = newWorktree(c.parent, "ann")
	c.platform.commit("The first versions", files)
	c.await(c.platform.push(), api.RolloutDone, "")
	c.expectUnchanged()
	return c
}

func chainApp(app, version, definition string) map[string]string {
	return map[string]string{app + "/app.yaml": definition, app + "/text.yaml": configMap(app, version)}
}

func allAt(version string) string { return fmt.Sprintf("%[1]s %[1]s | %[1]s %[1]s", version) }

// push changes one app, and returns the name of its rollout. strategy is empty for that of the fleet.
func (c *regionalChain) push(app, version, strategy string) string {
	c.t.Helper()
	c.platform.commit(app+" "+version, chainApp(app, version, strategy))
	if strategy == "" {
		return c.platform.push()
	}
	return c.platform.push() + "-" + app
}

// release takes a version to all sites, and checks that no other app moves.
func (c *regionalChain) release(app, version string) (rollout string) {
	c.t.Helper()
	rollout = c.push(app, version, "")
	c.await(rollout, api.RolloutDone, "")
	c.expect(app, allAt(version))
	return rollout
}

func (c *regionalChain) steer(verb, rollout string, flags ...string) {
	c.t.Helper()
	c.parent.atoll(append([]string{"fleet", "rollout", verb, rollout, "--reason", "a test"}, flags...)...)
}

// approve passes a region's gate with the command that the parent's rollout suggests.
func (c *regionalChain) approve(rollout, region string) {
	c.t.Helper()
	status := c.await(rollout, api.RolloutAwaitingApproval, "--region "+region)
	words := strings.Fields(status.Message)
	c.steer("promote", words[slices.Index(words, "--region")-1], "--region", region)
}

// await waits until a rollout of the parent has a state, and a text in its message.
func (c *regionalChain) await(rollout, state, message string) api.RolloutStatus {
	c.t.Helper()
	return c.awaitAt(c.parent, rollout, state, message)
}

// awaitAt uses the API, because polling with commands would take more CPU than the three hubs.
func (c *regionalChain) awaitAt(h *hubProcess, rollout, state, message string) (status api.RolloutStatus) {
	c.t.Helper()
	config, err := clientcmd.BuildConfigFromFlags("", h.kubeconfig())
	noError(c.t, err)
	client, err := rest.HTTPClientFor(config)
	noError(c.t, err)
	eventually(c.t, 2*time.Minute, fmt.Sprintf("%s is %s with %q", rollout, state, message), func() error {
		code, text, err := ask(client, http.MethodGet, config.Host+"/apis/"+api.GroupVersion.String()+"/rollouts/"+rollout, "")
		if err != nil {
			return err
		}
		if code != http.StatusOK {
			return fmt.Errorf("status %d: %s", code, text)
		}
		var r api.Rollout
		noError(c.t, json.Unmarshal([]byte(text), &r))
		status = r.Status
		if status.State != state || !strings.Contains(status.Message, message) {
			return fmt.Errorf("the rollout is %s: %s", status.State, status.Message)
		}
		return nil
	})
	c.t.Logf("%s is %s: %s", rollout, state, status.Message)
	return status
}

// running returns the sorted versions of an app at the sites of east and of west, such as "v1 v2 | v1 v1".
func (c *regionalChain) running(app string) string {
	var regions []string
	for _, r := range []*regionHub{c.east, c.west} {
		blobs, err := content.Open(filepath.Join(r.dir, "blobs"))
		noError(c.t, err)
		var versions []string
		for digest, sites := range c.sites[r].Running(app) {
			if digest == "" {
				continue
			}
			data, err := blobs.Read(digest)
			noError(c.t, err)
			bundle, err := wire.DecodeBundle(data)
			noError(c.t, err)
			for _, object := range bundle.Objects {
				if version, found, _ := unstructured.NestedString(object, "data", "text"); found {
					versions = append(versions, slices.Repeat([]string{version}, sites)...)
				}
			}
		}
		slices.Sort(versions)
		regions = append(regions, strings.Join(versions, " "))
	}
	return strings.Join(regions, " | ")
}

// expect waits until the sites run some versions of one app, and all other apps as before.
func (c *regionalChain) expect(app, versions string) {
	c.t.Helper()
	c.want[app] = versions
	c.expectUnchanged()
}

func (c *regionalChain) expectUnchanged() {
	c.t.Helper()
	eventually(c.t, 2*time.Minute, "the versions at the sites", func() error {
		got := map[string]string{}
		for app := range c.want {
			got[app] = c.running(app)
		}
		return changedValues(c.want, got)
	})
}

// expectWestUnhurt covers what running cannot: a site that has rolled back runs the same as one that never tried.
func (c *regionalChain) expectWestUnhurt() {
	c.t.Helper()
	if at := c.sites[c.west].LastBad(); !at.IsZero() {
		c.t.Errorf("broken content reached west at %s", at)
	}
}
