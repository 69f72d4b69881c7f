package hub_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/agent/activator/activation"
	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/window"
	"github.com/atollhq/atoll/internal/checktest"
)

var windowsResource = api.GroupVersion.WithResource("windows")

// stagingShop is a shop that decides with package activation. The shop's mutex guards its fields.
type stagingShop struct {
	*shop
	running     map[string]wire.Digest
	downloading bool
	hold        *wire.Hold
}

func openStagingShop(t *testing.T, name, zone string) *stagingShop {
	t.Helper()
	object := site(name, map[string]any{"windows": name}, map[string]any{"timeZone": zone})
	if _, err := shared.objects.Resource(sitesResource).Create(t.Context(), object, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	var made hubapi.MadeToken
	admin(t, http.MethodPost, "/v1/enrol-tokens", hubapi.NewToken{Site: name}, &made)
	s := &stagingShop{shop: open(t, enrolShop(t, "", made.Text)), running: map[string]wire.Digest{}}
	s.change(func() { s.amend = s.decide })
	return s
}

func (s *stagingShop) change(do func()) {
	s.mu.Lock()
	do()
	s.mu.Unlock()
	s.poke()
}

func (s *stagingShop) decide(d *wire.Desired, report *wire.Report) {
	calendar, err := window.New(d.Schedule)
	now := time.Now()
	at := activation.Site{Calendar: calendar, ScheduleError: err, Hold: s.hold, Now: now, ConfirmedAt: now, Approval: d.Schedule.Approval()}
	report.Hold = s.hold
	for i, app := range d.Apps {
		first := s.running[app.Name] == ""
		decision := activation.Decide(at, activation.Change{Mark: app.Activation, Staged: !s.downloading, First: first})
		if s.running[app.Name] == app.Bundle || decision.Activate() {
			s.running[app.Name] = app.Bundle
			continue
		}
		st := &report.Apps[i]
		st.Bundle, st.State, st.Text, st.Wait.Reason = s.running[app.Name], wire.StatePending, decision.Text, decision.Reason
		if s.downloading {
			st.Text = "80 % staged, 40 MB to go"
		}
	}
}

func (s *stagingShop) runs(text string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Contains(string(s.bundles[s.running["till"]]), text)
}

func (s *stagingShop) awaitRunning(text string) {
	s.t.Helper()
	eventually(s.t, s.id.Site+" runs "+text, func() string {
		if s.runs(text) {
			return ""
		}
		return whyOf(s.t, s.id.Site, "").Why
	})
}

func (s *stagingShop) awaitWhy(want, stillRuns string) {
	s.t.Helper()
	eventually(s.t, s.id.Site+": "+want, func() string {
		if why := whyOf(s.t, s.id.Site, "").Why; !strings.Contains(why, want) {
			return why
		}
		return ""
	})
	if !s.runs(stillRuns) {
		s.t.Fatalf("%s no longer runs %s", s.id.Site, stillRuns)
	}
}

func createWindow(t *testing.T, name, spec string) error {
	t.Helper()
	o := &unstructured.Unstructured{}
	text := fmt.Sprintf("{apiVersion: %s, kind: Window, metadata: {name: %s}, spec: %s}", api.GroupVersion, name, spec)
	checktest.NoError(t, yaml.Unmarshal([]byte(text), &o.Object))
	_, err := shared.objects.Resource(windowsResource).Create(t.Context(), o, metav1.CreateOptions{})
	return err
}

func patchSite(t *testing.T, name, patch string) {
	t.Helper()
	if _, err := shared.objects.Resource(sitesResource).Patch(t.Context(), name, types.MergePatchType, []byte(patch), metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
}

func awaitTotals(t *testing.T, name string, want api.SiteCounts) {
	t.Helper()
	eventually(t, "the counts of "+name, func() string {
		if st := getRollout(t, name).Status; st.Totals != want {
			return fmt.Sprintf("%+v: %s", st.Totals, st.Message)
		}
		return ""
	})
}

// One window, which is open now in UTC and so closed in Tokyo, from the repository to two sites.
func TestWindows(t *testing.T) {
	c := fleetClone(t, "wilma")
	current, other := openStagingShop(t, "win-new", "Asia/Tokyo"), openStagingShop(t, "win-other", "Asia/Tokyo")
	c.commit("first", map[string]string{
		"till/app.yaml": "strategy: {atOnce: 1, halt: {failures: 1}, progressDeadline: 20s}\n", "till/config.yaml": waveConfig("version-1"),
	})
	awaitRollout(t, c.release()+"-till", api.RolloutDone)
	if d, _ := current.now(); d.Schedule != nil || d.Apps[0].Activation != "" {
		t.Errorf("a site without windows gets %+v", d)
	}

	now := time.Now().UTC()
	from, to := now.Add(-2*time.Hour).Format("15:00"), now.Add(2*time.Hour).Format("15:00")
	c.commit("second", map[string]string{
		"fleet.yaml":       fmt.Sprintf("fleet: 1\nwindows:\n  night: {from: %s, to: %s, approvalTTL: 48h}\nfreezes:\n  typo: {sites: nosuch}\n", from, to),
		"till/config.yaml": waveConfig("version-2"),
	})
	current.change(func() { current.downloading = true })
	out := c.git("push", "hub", "main")
	for _, want := range []string{"Window night is added", "Freeze typo selects no site", "2 sites: waiting for a window"} {
		if !strings.Contains(out, want) {
			t.Errorf("the plan lacks %q:\n%s", want, out)
		}
	}
	second := between(out, "Release ", "\n") + "-till"
	current.awaitWhy("80 % staged, 40 MB to go", "version-1")
	awaitTotals(t, second, api.SiteCounts{Sites: 2, Staging: 1, Staged: 1})
	current.change(func() { current.downloading = false })
	current.awaitWhy("waits for "+from+" local", "version-1")
	other.awaitWhy("waits for "+from+" local", "version-1")
	awaitTotals(t, second, api.SiteCounts{Sites: 2, Staged: 2})
	if d, _ := current.now(); d.Schedule.Approval() != 48*time.Hour {
		t.Errorf("the schedule is %+v", d.Schedule)
	}

	t.Log("A hold takes the release back, and a freeze from the API wins over the window that a new time zone opens.")
	steer(t, second, map[string]any{"hold": true, "reason": "wait"})
	current.awaitWhy("the hub has paused the rollout; it is not activated, because "+second+" is held", "version-1")
	checktest.NoError(t, createWindow(t, "stocktaking", "{kind: Freeze}"))
	steer(t, second, map[string]any{"hold": false, "reason": "go on"})
	current.awaitWhy("freeze stocktaking", "version-1")
	patchSite(t, "win-new", `{"spec":{"timeZone":"UTC"}}`)
	patchSite(t, "win-other", `{"spec":{"timeZone":"UTC"}}`)
	other.awaitWhy("freeze stocktaking", "version-1")
	awaitTotals(t, second, api.SiteCounts{Sites: 2, Postponed: 2})

	t.Log("A site on hold is shown as such, and does not keep the rollout from ending.")
	current.change(func() { current.hold = &wire.Hold{Reason: "late opening"} })
	current.awaitWhy("the site is on hold until somebody runs atoll resume there: late opening", "version-1")
	checktest.NoError(t, shared.objects.Resource(windowsResource).Delete(t.Context(), "stocktaking", metav1.DeleteOptions{}))
	other.awaitRunning("version-2")
	awaitRollout(t, second, api.RolloutDone)
	var fleet hubapi.Status
	if admin(t, http.MethodGet, "/v1/status", nil, &fleet); fleet.OnHold != 1 || fleet.Staged != 1 || !current.runs("version-1") {
		t.Errorf("the fleet's status: %+v", fleet)
	}
	current.change(func() { current.hold = nil })
	current.awaitRunning("version-2")

	t.Log("Only an administrator overrides, with a reason; an undo waits for no window.")
	patchSite(t, "win-new", `{"spec":{"timeZone":"Asia/Tokyo"}}`)
	patchSite(t, "win-other", `{"spec":{"timeZone":"Asia/Tokyo"}}`)
	c.commit("third", map[string]string{"till/config.yaml": waveConfig("version-3")})
	third := c.release() + "-till"
	current.awaitWhy("waits for "+from+" local", "version-2")
	for user, refusal := range map[string]string{"wilma": "takes the admin role", "": "needs a reason"} {
		config := rest.CopyConfig(shared.config)
		config.Impersonate.UserName = user
		_, err := dynamic.NewForConfigOrDie(config).Resource(rolloutsResource).
			Patch(t.Context(), third, types.MergePatchType, []byte(`{"spec":{"override":true}}`), metav1.PatchOptions{})
		if !apierrors.IsForbidden(err) || !strings.Contains(err.Error(), refusal) {
			t.Errorf("user %q overrides: %v", user, err)
		}
	}
	steer(t, third, map[string]any{"override": true, "reason": "card payments fail"})
	current.awaitRunning("version-3")
	other.awaitRunning("version-3")
	log, err := os.ReadFile(filepath.Join(shared.dir, "audit-fleet.log")) // has the overrides of other tests too
	if !regexp.MustCompile(`rollout\.override.*card payments fail`).Match(log) {
		t.Errorf("the audit log lacks the override: %v", err)
	}
	r := awaitRollout(t, third, api.RolloutDone)
	steer(t, third, map[string]any{"override": false, "undo": r.Status.Previous, "reason": "worse"})
	current.awaitRunning("version-2")
	other.awaitRunning("version-2")

	t.Log("Only a push changes a declared window.")
	err = shared.objects.Resource(windowsResource).Delete(t.Context(), "night", metav1.DeleteOptions{})
	if !apierrors.IsForbidden(err) || !strings.Contains(err.Error(), "fleet.yaml") {
		t.Errorf("a declared window is deleted: %v", err)
	}
	c.commit("no windows", map[string]string{"fleet.yaml": "fleet: 1\n"})
	c.release()
	eventually(t, "the schedule is gone", func() string {
		if d, _ := current.now(); d.Schedule != nil {
			return fmt.Sprintf("%+v", d.Schedule)
		}
		return ""
	})
}

func TestBadWindowsAreRefused(t *testing.T) {
	for spec, want := range map[string]string{
		`{kind: Window, from: "02:00"}`:                                            "needs from and to",
		`{kind: Freeze, from: "02:00"}`:                                            "give both",
		`{kind: Freeze, firstDay: "2026-02-30"}`:                                   "not a date",
		`{kind: Freeze, firstDay: "2026-12-31", lastDay: "2026-12-01"}`:            "before firstDay",
		`{kind: Freeze, approvalTTL: 1s}`:                                          "approvalTTL",
		`{kind: Freeze, selector: {matchExpressions: [{key: a, operator: Near}]}}`: "operator",
	} {
		if err := createWindow(t, "bad", spec); !apierrors.IsInvalid(err) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", spec, err)
		}
	}
}
