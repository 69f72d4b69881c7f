package hub_test

import (
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/checktest"
)

// announce makes the shop say hello with another version.
func (s *shop) announce(level int, kubernetes string) {
	s.t.Helper()
	s.mu.Lock()
	s.level, s.kubernetes = level, kubernetes
	s.mu.Unlock()
	checktest.NoError(s.t, s.ask(s.t.Context(), http.MethodPost, wire.PathHello, s.hello(), &wire.Welcome{}))
}

var versionMark = regexp.MustCompile(`for-[0-9.]+`)

// awaitVersions waits until the shop has exactly these of the apps skew and aged, at these versions.
func (s *shop) awaitVersions(upgrade, other string) {
	s.t.Helper()
	want := map[string]string{"skew": upgrade, "aged": other}
	eventually(s.t, fmt.Sprint(s.id.Site, " has ", want), func() string {
		d, err := s.now()
		s.mu.Lock()
		defer s.mu.Unlock()
		got := map[string]string{"skew": "", "aged": ""}
		for _, a := range d.Apps {
			if _, ours := got[a.Name]; ours {
				got[a.Name] = a.Unfit + string(versionMark.Find(s.bundles[a.Bundle]))
			}
		}
		if !maps.Equal(got, want) {
			return fmt.Sprint(got, err)
		}
		return ""
	})
}

// Both apps have the same strategy, so that one rollout has the upgrade and other content.
func TestAnOutdatedSiteGetsOnlyItsUpgrade(t *testing.T) {
	const app = "targets: [{sites: region=aged}]\n"
	join := func(name string, level int) *shop {
		makeSite(t, name, "aged")
		var made hubapi.MadeToken
		admin(t, http.MethodPost, "/v1/enrol-tokens", hubapi.NewToken{Site: name}, &made)
		return open(t, enrolShop(t, "", made.Text), func(s *shop) { s.level, s.kubernetes = level, "v1.36.3" })
	}
	c := fleetClone(t, "aged")
	push := func(files map[string]string) (out, release string) {
		c.commit("a change", files)
		out = c.git("push", "hub", "main")
		return out, between(out, "Release ", "\n")
	}
	finish := func(files map[string]string) (out, release string) {
		out, release = push(files)
		if r := awaitRollout(t, release, api.RolloutDone); r.Status.Totals.Failed > 0 {
			t.Errorf("%s counts a failure: %+v", release, r.Status)
		}
		return out, release
	}
	undo := func(release string) {
		steer(t, release, map[string]any{"undo": getRollout(t, release).Status.Previous, "reason": "a test"})
	}

	current := join("aged-current", wire.Capability)
	levels := []int{0, 7, 11, 12, 13} // 0.1 to 0.5
	var older []*shop
	for _, level := range levels {
		older = append(older, join(fmt.Sprint("aged-", level), wire.Capability))
	}
	expect := func(shops []*shop, upgrade, other string) {
		t.Helper()
		for _, s := range shops {
			s.awaitVersions(upgrade, other)
		}
	}
	finish(map[string]string{"skew/app.yaml": app, "skew/m.yaml": clusterVersionWith("1.36"), "aged/app.yaml": app, "aged/m.yaml": keptMap("aged", "for-1")})
	expect(older, "for-1.36", "for-1")
	_, second := finish(map[string]string{"aged/m.yaml": keptMap("aged", "for-2")})
	expect(older, "for-1.36", "for-2")
	for i, s := range older {
		s.announce(levels[i], "v1.36.3")
	}

	t.Log("An undo reaches outdated sites, and new content does not.")
	undo(second)
	expect(older, "for-1.36", "for-1")
	out, _ := finish(map[string]string{"aged/m.yaml": keptMap("aged", "for-3")})
	current.awaitVersions("for-1.36", "for-3")
	for what, text := range map[string]string{"the plan": out, "why": whyOf(t, "aged-13", "").Why, "why of an app": whyOf(t, "aged-0", "aged").Why} {
		if !strings.Contains(text, api.OutdatedText) {
			t.Errorf("%s lacks the cause and the remedy: %s", what, text)
		}
	}

	t.Log("A site from old install media gets only its upgrade, although it was declared and assigned everything.")
	makeSite(t, "aged-media", "aged")
	eventually(t, "the declared site's assignment", func() string {
		if st := status(t, "aged-media"); st["desired"] == nil {
			return fmt.Sprint(st)
		}
		return ""
	})
	var made hubapi.MadeToken
	admin(t, http.MethodPost, "/v1/enrol-tokens", hubapi.NewToken{Site: "aged-media"}, &made)
	media := open(t, enrolShop(t, "", made.Text), func(s *shop) { s.level, s.kubernetes = 0, "v1.36.3" })
	media.awaitVersions("for-1.36", "")

	t.Log("Of one rollout, they get the upgrade alone, and only in their window.")
	now := time.Now().UTC()
	checktest.NoError(t, createWindow(t, "aged", fmt.Sprintf(`{kind: Window, from: %q, to: %q, selector: {matchLabels: {night: "yes"}}}`,
		now.Add(3*time.Hour).Format("15:00"), now.Add(5*time.Hour).Format("15:00"))))
	patchSite(t, "aged-0", `{"metadata":{"labels":{"night":"yes"}}}`)
	_, both := push(map[string]string{"skew/m.yaml": clusterVersionWith("1.37"), "aged/m.yaml": keptMap("aged", "for-4")})
	current.awaitVersions("for-1.37", "for-4")
	expect(older[1:], "for-1.37", "for-1")
	media.awaitVersions("for-1.37", "")
	if why := whyOf(t, "aged-0", "skew").Why; !strings.Contains(why, "the site waits for") {
		t.Errorf("outside its window, the site of 0.1 has the answer %q", why)
	}
	older[0].never("for-1.37")
	checktest.NoError(t, shared.objects.Resource(windowsResource).Delete(t.Context(), "aged", metav1.DeleteOptions{}))
	older[0].awaitVersions("for-1.37", "for-1")
	awaitRollout(t, both, api.RolloutDone)
	for _, s := range append(older, media) {
		s.never("for-3")
		s.never("for-4")
	}

	t.Log("An upgraded site catches up, and can take the next step.")
	for _, s := range []*shop{older[0], media} {
		s.announce(wire.OldestCapability, "v1.37.3")
		s.awaitVersions("for-1.37", "for-4")
	}
	finish(map[string]string{"skew/m.yaml": clusterVersionWith("1.38")})
	older[0].awaitVersions("for-1.38", "for-4")
	older[1].awaitUpgrade(skipsMinor)
}
