package hub_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/internal/failurelog"
	"github.com/atollhq/atoll/fleet/link/reach"
	"github.com/atollhq/atoll/internal/checktest"
)

const tillPod = `apiVersion: v1
kind: Pod
metadata: {name: till, namespace: default}
spec: {containers: [{name: till, image: "shop/till:%s", imagePullPolicy: Never}]}
`

// openCrashingShop connects a site that rolls back till:2. Its RBAC lets everybody but f-barred read logs.
func openCrashingShop(t *testing.T, name, region string, most access.Role, old bool) *shop {
	t.Helper()
	kube := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "/selfsubjectaccessreviews") {
			http.NotFound(w, r)
			return
		}
		_, _ = fmt.Fprintf(w, `{"status":{"allowed":%t}}`, r.Header.Get("Impersonate-User") != "f-barred")
	}))
	t.Cleanup(kube.Close)
	cfg := reach.SiteConfig{
		Kube: &rest.Config{Host: kube.URL, TLSClientConfig: rest.TLSClientConfig{CAData: pemOf(kube.Certificate())}},
		Most: most, Log: slog.New(slog.DiscardHandler),
	}
	if !old {
		cfg.FailureLog = failurelog.Finder(func(context.Context, string, wire.Digest, time.Time) (failurelog.Excerpt, error) {
			return failurelog.Excerpt{Namespace: "default", Pod: "till", Container: "till", Lines: []string{"\x1b[31mpanic at " + name}}, nil
		})
	}
	remote, err := reach.NewSite(cfg)
	checktest.NoError(t, err)
	makeSite(t, name, region)
	var made hubapi.MadeToken
	admin(t, http.MethodPost, "/v1/enrol-tokens", hubapi.NewToken{Site: name}, &made)
	s := openWith(t, enrolShop(t, "", made.Text), func(mux *http.ServeMux) { mux.Handle(wire.PathReach+"/", remote) }, func(s *shop) {
		var good wire.Digest
		s.amend = func(_ *wire.Desired, r *wire.Report) {
			for i := range r.Apps {
				if a := &r.Apps[i]; strings.Contains(string(s.bundles[a.Wanted]), "shop/till:2") {
					a.State, a.Bundle, a.Text = wire.StateRolledBack, good, fmt.Sprintf("rolled back: dial tcp 10.42.0.%d:5432: refused", len(name))
				} else {
					good = a.Bundle
				}
			}
		}
	})
	awaitPhase(t, name, "Connected")
	return s
}

func TestRolloutFailures(t *testing.T) {
	c := fleetClone(t, "f-pusher")
	openCrashingShop(t, "f-south", "f-south", access.Admin, false)
	openCrashingShop(t, "f-closed", "f-north", access.None, false)
	openCrashingShop(t, "f-old", "f-north", access.Admin, true)
	offline := openCrashingShop(t, "f-offline", "f-north", access.Admin, false)
	simulate(t, "f-sim", 2) // these run till:2 without a failure
	root, south := userToken(t, "f-root", "admin", "").Token, userToken(t, "f-vera", "viewer", "f-south").Token
	barred, stranger := userToken(t, "f-barred", "viewer", "").Token, userToken(t, "f-stranger", "", "").Token
	get := func(token, path string, into any) {
		t.Helper()
		if code, body := call(t, shared.nobody, token, http.MethodGet, path, nil); code != http.StatusOK || json.Unmarshal([]byte(body), into) != nil {
			t.Fatalf("%s: %d %s", path, code, body)
		}
	}
	runs := func(token, image, want string) {
		t.Helper()
		eventually(t, "the sites that run "+image, func() string {
			var found hubapi.SiteImages
			if get(token, "/v1/site-images?image="+image, &found); strings.Join(found.Sites, " ") != want || found.Sites == nil {
				return fmt.Sprint(found)
			}
			return ""
		})
	}
	const failing, simulated = "f-closed f-offline f-old f-south", "f-sim-00000 f-sim-00001"
	c.commit("one", map[string]string{"fleet.yaml": "fleet: 1\n", "f-till/app.yaml": "{}\n", "f-till/pod.yaml": fmt.Sprintf(tillPod, "1")})
	first := c.release()
	const all = "f-closed f-offline f-old " + simulated + " f-south"
	runs(root, "till:1", all)
	c.commit("two", map[string]string{"fleet.yaml": "fleet: 1\nstrategy: {halt: {failures: 4}}\n", "f-till/pod.yaml": fmt.Sprintf(tillPod, "2")})
	second := c.release()
	awaitRollout(t, second, api.RolloutHalted)

	var site hubapi.FailedSite
	failures := func(token, want string) {
		t.Helper()
		var found hubapi.RolloutFailures
		if get(token, "/v1/rollouts/"+second+"/failures", &found); len(found.Groups) != 1 {
			t.Fatalf("failures: %+v", found)
		}
		g, names := found.Groups[0], ""
		for _, site = range g.Sites {
			names += " " + site.Name
		}
		if names[1:] != want || !strings.HasPrefix(g.Cause, "dial tcp") || site.Outcome != hubapi.OutcomeRolledBack ||
			fmt.Sprint(g.Images) != "{[shop/till:1] [shop/till:2] []}" {
			t.Errorf("failures: %+v", found)
		}
	}
	failures(root, failing)
	failures(south, "f-south")

	t.Log("a site that has rolled back is assigned till:2, and runs till:1")
	runs(root, "shop/till:1", failing)
	runs(south, "till", "f-south")
	runs(south, "till:2", "")
	var apps struct{ Items []hubapi.AppStatus }
	for _, path := range []string{"/v1/sites/f-south/apps", "/v1/apps/f-till/sites"} {
		if get(south, path, &apps); len(apps.Items) != 1 || fmt.Sprint(apps.Items[0].Images) != "[shop/till:1]" {
			t.Errorf("%s: %+v", path, apps)
		}
	}
	for token, want := range map[string]string{root: "[{f-till {[shop/till:1] [shop/till:2] []}}]", south: "[]"} {
		var images struct{ Items []hubapi.AppImageChange }
		if get(token, "/v1/rollouts/"+second+"/images", &images); fmt.Sprint(images.Items) != want {
			t.Errorf("the rollout's images: %+v", images)
		}
	}

	t.Log("the failures outlast an undo and a later release")
	steer(t, second, map[string]any{"undo": first, "hold": false, "reason": "a test"})
	runs(root, "till:1", all)
	awaitRelease(t, "f-south", first)
	failures(root, failing)
	c.commit("three", map[string]string{"fleet.yaml": "fleet: 1\n", "f-till/pod.yaml": fmt.Sprintf(tillPod, "3")})
	c.release()
	runs(root, "till:3", all)
	offline.close()
	awaitPhase(t, "f-offline", "Away")
	failures(root, "f-closed f-old f-south f-offline")

	logOf := func(name string) string {
		return "/v1/rollouts/failure-log?" + url.Values{"site": {name}, "app": {"f-till"}, "bundle": {string(site.Bundle)}, "at": {site.At.Format(time.RFC3339)}}.Encode()
	}
	for _, row := range []struct {
		token, path string
		code        int
		want        string
	}{
		{south, logOf("f-south"), http.StatusOK, `"lines":["panic at f-south"]`},
		{barred, logOf("f-south"), http.StatusOK, `{"missing":"the site's RBAC does not let f-barred read logs in namespace default"}`},
		{root, logOf("f-closed"), http.StatusOK, `hub-reach is off`},
		{root, logOf("f-old"), http.StatusOK, `upgrade the site`},
		{root, logOf("f-offline"), http.StatusOK, `the site is offline`},
		{south, logOf("f-old"), http.StatusForbidden, "do not reach site f-old"},
		{stranger, logOf("f-south"), http.StatusForbidden, "not allowed"},
		{stranger, "/v1/rollouts/" + second + "/failures", http.StatusForbidden, "not allowed"},
		{stranger, "/v1/site-images?image=till", http.StatusForbidden, "not allowed"},
		{root, logOf("../f-south"), http.StatusBadRequest, "invalid"},
		{root, "/v1/site-images?image=till:", http.StatusBadRequest, "is not an image"},
		{root, "/v1/rollouts/r-999999/failures", http.StatusNotFound, "no rollout"},
	} {
		if code, body := call(t, shared.nobody, row.token, http.MethodGet, row.path, nil); code != row.code || !strings.Contains(body, row.want) {
			t.Errorf("%s: %d %s", row.path, code, body)
		}
	}
}
