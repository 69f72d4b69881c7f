package hub_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/checktest"
)

const skipsMinor = "the site would skip a Kubernetes minor version (it runs 1.36, and atoll for-1.38 has 1.38)"

func clusterVersionWith(kubernetes string) string {
	return fmt.Sprintf(`apiVersion: atoll.dev/v1
kind: ClusterVersion
metadata: {name: atoll, annotations: {atoll.dev/kubernetes: "%[1]s"}}
spec: {version: for-%[1]s, programs: {amd64: {sha256: %s, url: "https://127.0.0.1:1/atoll"}}}
`, kubernetes, strings.Repeat("a", 64))
}

// upgradeOf returns the bundle of the app skew, or why the app is held. The caller holds s.mu.
func (s *shop) upgradeOf(d *wire.Desired) string {
	for _, a := range d.Apps {
		if a.Name == "skew" && a.Unfit != "" {
			return a.Unfit
		} else if a.Name == "skew" {
			return string(s.bundles[a.Bundle])
		}
	}
	return "no such app"
}

func (s *shop) awaitUpgrade(want string) {
	s.t.Helper()
	eventually(s.t, s.id.Site+" gets "+want, func() string {
		d, err := s.now()
		s.mu.Lock()
		defer s.mu.Unlock()
		if got := s.upgradeOf(&d); !strings.Contains(got, want) {
			return fmt.Sprint(got, err)
		}
		return ""
	})
}

// The shops have no guard of their own, like released sites: one delivery of the wrong version fails the test.
func TestNoSiteSkipsAKubernetesMinor(t *testing.T) {
	dropEarlierSites(t)
	const app, to37, to38 = "targets: [{sites: region=skew}]\n", `"for-1.37"`, `"for-1.38"`
	runs := func(kubernetes string) func(*shop) {
		return func(s *shop) {
			s.kubernetes = kubernetes
			s.amend = func(d *wire.Desired, _ *wire.Report) {
				if s.kubernetes == "v1.36.3" && strings.Contains(s.upgradeOf(d), to38) {
					t.Errorf("%s was sent from 1.36 to 1.38", d.Site)
				}
			}
		}
	}
	edit := func(name, patch string) {
		_, err := shared.objects.Resource(sitesResource).Patch(t.Context(), name, types.MergePatchType, []byte(patch), metav1.PatchOptions{})
		checktest.NoError(t, err)
	}
	join := func(name, kubernetes string) *shop {
		var made hubapi.MadeToken
		admin(t, http.MethodPost, "/v1/enrol-tokens", hubapi.NewToken{Site: name}, &made)
		return open(t, enrolShop(t, "", made.Text), runs(kubernetes))
	}
	c := fleetClone(t, "skew")
	push := func(kubernetes string) (out, release string) {
		c.commit(kubernetes, map[string]string{
			"skew/app.yaml": app, "skew/m.yaml": clusterVersionWith(kubernetes), "skew-till/app.yaml": app,
			"skew-till/m.yaml": "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: skew}\ndata: {a: v" + kubernetes + "}\n",
		})
		out = c.git("push", "hub", "main")
		release = between(out, "Release ", "\n")
		awaitRollout(t, release, "Done")
		return out, release
	}
	for _, name := range []string{"skew-current", "skew-away", "skew-pinned"} {
		makeSite(t, name, "skew")
	}
	current, away, pinned := join("skew-current", "v1.37.3"), join("skew-away", "v1.36.3"), join("skew-pinned", "v1.36.3")
	_, first := push("1.36")
	awaitRelease(t, "skew-away", first)
	awaitRelease(t, "skew-pinned", first)
	edit("skew-pinned", `{"spec":{"pin":"`+first+`"}}`)
	away.close()
	awaitPhase(t, "skew-away", "Away")

	out, last := push("1.38")
	if !strings.Contains(out, "app skew stays as it is on 2 sites (skew-away, skew-pinned): "+skipsMinor) {
		t.Errorf("the plan does not warn:\n%s", out)
	}
	current.awaitUpgrade(to38)
	away = open(t, away.id, runs("v1.36.3"))
	edit("skew-pinned", `{"spec":{"pin":null}}`)

	// A new site is assigned the release before the hub knows its version. The suspension keeps that assignment for
	// longer than the moment that the hub otherwise takes to correct it.
	makeSite(t, "skew-new", "skew")
	eventually(t, "the new site's assignment", func() string {
		if st := status(t, "skew-new"); st["desired"] != last {
			return fmt.Sprint(st)
		}
		return ""
	})
	edit("skew-new", `{"spec":{"suspend":true}}`)
	fresh := join("skew-new", "v1.36.3")
	eventually(t, "the stale assignment is withheld", func() string {
		if _, err := fresh.now(); err == nil || !strings.Contains(err.Error(), skipsMinor) {
			return fmt.Sprint(err)
		}
		return ""
	})
	edit("skew-new", `{"spec":{"suspend":false}}`)
	makeSite(t, "skew-newer", "skew")

	for _, s := range []*shop{away, pinned, fresh, join("skew-newer", "v1.36.3")} {
		s.awaitUpgrade(skipsMinor)
		eventually(t, "only the upgrade is held", func() string {
			st := status(t, s.id.Site)
			apps, _ := st["apps"].(map[string]any)
			if st["desired"] != last || apps["failed"] != int64(1) || !strings.HasPrefix(fmt.Sprint(st["message"]), "skew: "+skipsMinor) {
				return fmt.Sprint(st)
			}
			return ""
		})
		if why := whyOf(t, s.id.Site, "").Why; !strings.Contains(why, "a ClusterVersion with Kubernetes 1.37") {
			t.Errorf("why %s: %s", s.id.Site, why)
		}
	}

	// The manual's remedy.
	edit("skew-away", `{"metadata":{"labels":{"atoll-step":"1.37"}}}`)
	c.commit("step", map[string]string{
		"skew/app.yaml":          app + "overlays: [{name: step-37, sites: atoll-step=1.37, path: steps/1.37}]\n",
		"skew/steps/1.37/m.yaml": clusterVersionWith("1.37"),
	})
	awaitRollout(t, c.release(), "Done")
	away.awaitUpgrade(to37)
	secondServerRuns := func(kubelet string) {
		nodes := []wire.Node{{Name: "n2", Role: "server", Ready: true, Since: time.Now(), Kubelet: kubelet}}
		report := wire.Report{Epoch: 1, States: wire.StatesHash(nil), Nodes: nodes, Time: time.Now()}
		checktest.NoError(t, away.ask(t.Context(), http.MethodPost, wire.PathReport, report, &wire.Received{}))
	}
	secondServerRuns("v1.36.3+atoll1")
	away.close()
	away = open(t, away.id, runs("v1.37.3"))
	away.awaitUpgrade(to37)
	edit("skew-away", `{"metadata":{"labels":{"atoll-step":null}}}`) // too early
	away.awaitUpgrade(skipsMinor)
	secondServerRuns("v1.37.3+atoll1")
	away.awaitUpgrade(to38)
}
