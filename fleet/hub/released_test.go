package hub_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/discovery"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

// envOwnHub marks a process whose one test starts the hub itself.
const envOwnHub = "ATOLL_TEST_OWN_HUB"

// ranInChild runs the test in a process of its own, where it returns false: a process can start only one API server.
func ranInChild(t *testing.T) bool {
	if os.Getenv(envOwnHub) != "" {
		return false
	}
	t.Parallel()
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), envOwnHub+"=1")
	switch out, err := child.CombinedOutput(); {
	case err != nil:
		t.Errorf("%v:\n%s", err, out)
	case bytes.Contains(out, []byte("--- SKIP")):
		t.Skipf("%s", out)
	}
	return true
}

// startOn makes the shared hub one with the data directory dir/hub.
func startOn(t *testing.T, dir, postgres, secret string) {
	ctx, cancel := context.WithCancel(context.Background())
	t.Cleanup(func() {
		cancel()
		if t.Failed() {
			t.Log(shared.logs.String())
		}
	})
	ended, err := start(ctx, dir, func(cfg *hub.Config) {
		cfg.Postgres, cfg.Secret, cfg.PeerURL, cfg.BackupSchedule = postgres, secret, "https://"+cfg.Listener.Addr().String(), nil
	})
	checktest.NoError(t, err)
	t.Cleanup(func() {
		cancel()
		checktest.NoError(t, <-ended)
	})
}

// storedObject is a key of the hub's datastore.
type storedObject struct {
	key      string
	value    []byte
	revision int64
}

// isServed is false for the keys that an API server keeps for itself.
func (o storedObject) isServed() bool {
	return strings.HasPrefix(o.key, "/hub/") && !strings.HasPrefix(o.key, "/hub/peerserverleases/")
}

// expectServed lists all kinds as of the objects' last revision, which the running hub cannot have changed. Each object
// must be there, and those of atoll's kinds with every field, after today's CRD has pruned and today's type decoded them.
func expectServed(t *testing.T, fixture string, stored []storedObject) {
	t.Helper()
	var last int64
	for _, o := range stored {
		last = max(last, o.revision)
	}
	lists := discovery.FilteredBy(discovery.SupportsAllVerbs{Verbs: []string{"list", "create"}},
		checktest.Must(shared.kube.Discovery().ServerPreferredResources()))
	resources := checktest.Must(discovery.GroupVersionResources(lists))
	for _, kind := range api.Kinds() { // discovery may not have a new CRD yet
		resources[kind.Resource] = struct{}{}
	}
	byRevision := map[string]unstructured.Unstructured{}
	for resource := range resources {
		if resource.Group == api.InventoryVersion.Group || resource.Resource == "nodes" || resource.Resource == "pods" {
			continue // these are in the site database
		}
		list, err := shared.objects.Resource(resource).List(t.Context(), metav1.ListOptions{
			ResourceVersion: strconv.FormatInt(last, 10), ResourceVersionMatch: metav1.ResourceVersionMatchExact,
		})
		if err != nil {
			t.Fatalf("%s: list %s: %v", fixture, resource.Resource, err)
		}
		for _, item := range list.Items {
			byRevision[item.GetResourceVersion()] = item
		}
	}
	own := 0
	for _, o := range stored {
		served, ok := byRevision[strconv.FormatInt(o.revision, 10)]
		if !ok {
			t.Errorf("%s: %s is not served", fixture, o.key)
		} else if rest, ok := strings.CutPrefix(o.key, "/hub/"+api.GroupName+"/"); ok {
			typed := api.KindFor(filepath.Dir(rest)).New()
			checktest.NoError(t, json.Unmarshal(checktest.Must(served.MarshalJSON()), typed))
			releasedtest.Whole(t, o.value, typed)
			own++
		}
	}
	if own == 0 {
		t.Errorf("%s has no object of atoll's kinds", fixture)
	}
}

// expectWorkGoesOn is for a hub that was stopped while the new prices of r-000002 awaited approval. A user pushes with
// a token of that hub, and the till's secret is encrypted to that hub's key.
func expectWorkGoesOn(t *testing.T, site, token, history string) {
	t.Helper()
	before := checktest.Must(shared.hub.Sites().Desired(t.Context(), site))
	c := newClone(t)
	c.git("remote", "add", "hub", strings.Replace(shared.url, "https://", "https://user:"+token+"@", 1)+"/git/fleet")
	eventually(t, "the repository", func() string {
		if out, err := c.try("pull", "hub", "main"); err != nil {
			return out
		}
		return ""
	})
	if got := c.git("log", "--format=%s"); got != history {
		t.Errorf("the history is:\n%s", got)
	}
	c.commit("a new app", map[string]string{"news/app.yaml": "\n", "news/news.yaml": "{apiVersion: v1, kind: ConfigMap, metadata: {name: news}}\n"})
	if out := c.git("push", "hub", "main"); !strings.Contains(out, "r-000003") {
		t.Fatalf("the push makes no third release:\n%s", out)
	}
	// Other bundles would have every site apply its apps again.
	var second, third api.Release
	admin(t, http.MethodGet, "/apis/"+api.GroupVersion.String()+"/releases/r-000002", nil, &second)
	admin(t, http.MethodGet, "/apis/"+api.GroupVersion.String()+"/releases/r-000003", nil, &third)
	want, got := bundlesOf(second), bundlesOf(third)
	if delete(got, "news"); len(want) == 0 || !maps.Equal(got, want) {
		t.Errorf("the apps that the push left alone have the bundles %v, and had %v", got, want)
	}
	eventually(t, "the site's apps as they were", func() string {
		now := checktest.Must(shared.hub.Sites().Desired(t.Context(), site))
		for _, app := range before.Apps {
			kept := slices.ContainsFunc(now.Apps, func(a wire.App) bool { return a.Name == app.Name && a.Bundle == app.Bundle })
			if _, err := shared.hub.ReadBundle(app.Bundle); err != nil || !kept {
				return fmt.Sprintf("%s had the bundle %s (%v), and the site has %+v", app.Name, app.Bundle, err, now.Apps)
			}
		}
		return ""
	})
	// Only now has today's controller certainly written the state.
	awaitRollout(t, "r-000003", api.RolloutDone)
	awaitRollout(t, "r-000002-prices", api.RolloutAwaitingApproval)
}

func bundlesOf(release api.Release) map[string]string {
	bundles := map[string]string{}
	for _, app := range release.Spec.Apps {
		for _, variant := range app.Variants {
			bundles[app.Name] += variant.Digest
		}
	}
	return bundles
}
