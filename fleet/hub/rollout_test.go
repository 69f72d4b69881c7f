package hub_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/sim"
)

var rolloutsResource = api.GroupVersion.WithResource("rollouts")

// simulate runs sites against the shared hub until the test ends.
func simulate(t *testing.T, name string, count int) *sim.Sim {
	t.Helper()
	dropEarlierSites(t)
	s, err := sim.New(sim.Config{
		Hub: shared.url, Roots: shared.config.CAData, Sites: count, Name: name, Healthy: 50 * time.Millisecond, Bad: "broken-on-purpose", Log: slog.New(slog.DiscardHandler),
		Tokens: func(_ context.Context, uses int) (string, error) {
			var made hubapi.MadeToken
			admin(t, http.MethodPost, "/v1/enrol-tokens", hubapi.NewToken{Labels: map[string]string{"wave": name}, Uses: uses}, &made)
			return made.Text, nil
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	eventually(t, "simulated sites", func() string {
		if f := s.Figures(); f.Online != int64(count) {
			return fmt.Sprintf("%+v", f)
		}
		return ""
	})
	return s
}

// dropEarlierSites deletes the sites of earlier tests, once per test. Each of them would be rendered for at every push,
// and waited for by waves.
func dropEarlierSites(t *testing.T) {
	t.Helper()
	test, _, _ := strings.Cut(t.Name(), "/")
	if shared.cleanFor == test {
		return
	}
	shared.cleanFor = test
	all, _ := shared.hub.Sites().AllRemembered()
	for _, s := range all {
		err := shared.objects.Resource(sitesResource).Delete(t.Context(), s.Name, metav1.DeleteOptions{})
		if err != nil && !apierrors.IsNotFound(err) {
			t.Fatal(err)
		}
	}
}

// fleetClone is a working copy of the fleet. Its next commit removes the apps and sites of earlier tests.
func fleetClone(t *testing.T, user string) *clone {
	t.Helper()
	dropEarlierSites(t)
	c := newClone(t)
	c.git("remote", "add", "hub", userURL(t, user, "atoll-fleet-editor", "fleet"))
	if _, err := c.try("fetch", "-q", "hub", "main"); err == nil {
		c.git("reset", "-q", "--hard", "FETCH_HEAD")
		c.git("rm", "-qr", "--ignore-unmatch", ".")
	}
	if _, err := os.Stat(filepath.Join(c.dir, "fleet.yaml")); err != nil {
		c.write(map[string]string{"fleet.yaml": "fleet: 1\n"})
	}
	return c
}

func (c *clone) release() string {
	c.t.Helper()
	out := c.git("push", "hub", "main")
	name := between(out, "Release ", "\n")
	if !strings.HasPrefix(name, "r-") {
		c.t.Fatalf("the push names no release:\n%s", out)
	}
	return name
}

func getRollout(t *testing.T, name string) api.Rollout {
	t.Helper()
	var r api.Rollout
	o, err := shared.objects.Resource(rolloutsResource).Get(t.Context(), name, metav1.GetOptions{})
	if err == nil {
		err = runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, &r)
	}
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func awaitRollout(t *testing.T, name, state string) api.Rollout {
	t.Helper()
	var r api.Rollout
	eventually(t, name+" "+state, func() string {
		if r = getRollout(t, name); r.Status.State != state {
			return fmt.Sprintf("%s: %s %+v", r.Status.State, r.Status.Message, r.Status.Waves)
		}
		return ""
	})
	return r
}

func steer(t *testing.T, name string, spec map[string]any) {
	t.Helper()
	body, err := json.Marshal(map[string]any{"spec": spec})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := shared.objects.Resource(rolloutsResource).Patch(t.Context(), name, types.MergePatchType, body, metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
}

const waveApp = `targets: [{sites: wave=waves}]
strategy:
  waves:
    - {name: canary, count: 4, atOnce: 2, approval: true}
    - {percent: 50, atOnce: 5}
  halt: {failedPercent: 20, minSites: 3}
  progressDeadline: 30s
`

func waveConfig(text string) string {
	return "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: waved, namespace: default}\ndata: {text: " + text + "}\n"
}

func whyOf(t *testing.T, site, app string) hubapi.Why {
	t.Helper()
	var w hubapi.Why
	admin(t, http.MethodGet, "/v1/fleet/why?site="+site+"&app="+app, nil, &w)
	return w
}

// From a push over the waves to all sites, and a bad one to a few and back.
func TestWaves(t *testing.T) {
	const count = 30
	sites := simulate(t, "waves", count)
	c := fleetClone(t, "wanda")
	c.commit("first", map[string]string{"waved/app.yaml": waveApp, "waved/config.yaml": waveConfig("one")})
	if out, err := c.try("push", "-o", "plan", "hub", "main"); err == nil || !strings.Contains(out, "canary") || !strings.Contains(out, "approval") || !strings.Contains(out, "WAVE") {
		t.Errorf("the plan shows no waves:\n%s", out)
	}
	first := c.release() + "-waved"
	r := awaitRollout(t, first, api.RolloutAwaitingApproval)
	if w := r.Status.Waves; len(w) != 3 || w[0].Sites != 4 || w[0].Healthy != 4 || w[1].Sites != 11 || w[1].Waiting != 11 || w[2].Sites != 15 {
		t.Fatalf("waves: %+v", w)
	}
	var now hubapi.Status
	admin(t, http.MethodGet, "/v1/status", nil, &now)
	if !slices.ContainsFunc(now.Rollouts, func(r hubapi.Rollout) bool {
		return r.Name == first && r.State == api.RolloutAwaitingApproval && r.Left == count-4
	}) {
		t.Errorf("the fleet's status has the rollouts %+v", now.Rollouts)
	}
	steer(t, first, map[string]any{"promote": 1, "reason": "looks good"})
	r = awaitRollout(t, first, api.RolloutDone)
	if r.Status.Totals.Healthy != count || r.Status.By == "" {
		t.Errorf("done: %+v", r.Status)
	}

	// A bad one, with lines cut: it stops among the canaries, which are back by themselves. Nobody else gets it.
	cut := sites.Cut(10)
	eventually(t, "cut off", func() string {
		if f := sites.Figures(); f.Online != int64(count-cut) {
			return fmt.Sprintf("%+v", f)
		}
		return ""
	})
	c.commit("bad", map[string]string{"waved/config.yaml": waveConfig("broken-on-purpose")})
	bad := c.release() + "-waved"
	r = awaitRollout(t, bad, api.RolloutHalted)
	if !r.Spec.Hold || r.Status.Failures < 1 || r.Status.Totals.RolledBack > 4 || r.Status.Previous != strings.TrimSuffix(first, "-waved") {
		t.Errorf("halted: %+v %+v", r.Spec, r.Status)
	}
	sites.Mend()
	eventually(t, "all sites run the good one", func() string {
		if running := sites.Running("waved"); len(running) != 1 || sites.Figures().Online != count {
			return fmt.Sprintf("%v", running)
		}
		return ""
	})
	told, spared := 0, "" // who is among the canaries is drawn
	for i := range count {
		name := fmt.Sprintf("waves-%05d", i)
		w := whyOf(t, name, "waved")
		switch {
		case strings.HasPrefix(w.Why, "waved: rolled back: simulated failure"):
			told++
		case !strings.Contains(w.Why, "halted"):
			t.Errorf("%s: %+v", name, w)
		default:
			spared = name
		}
	}
	if told > 4 {
		t.Errorf("%d sites were told the bad release", told)
	}

	// A site that comes now gets what was approved.
	if _, err := shared.objects.Resource(sitesResource).Create(t.Context(), site("late-a", map[string]any{"wave": "waves"}, nil), metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	var made hubapi.MadeToken
	admin(t, http.MethodPost, "/v1/enrol-tokens", hubapi.NewToken{Site: "late-a"}, &made)
	late := open(t, enrolShop(t, "", made.Text))
	eventually(t, "the late one has the good release", func() string {
		d, err := late.now()
		if err != nil || len(d.Apps) != 1 || !strings.Contains(string(late.bundles[d.Apps[0].Bundle]), `"one"`) {
			return fmt.Sprintf("%+v, %v", d, err)
		}
		return ""
	})
	late.close()
	if err := shared.objects.Resource(sitesResource).Delete(t.Context(), "late-a", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}

	// Somebody pushes something else: what was halted does not come with it.
	c.commit("menu", map[string]string{"menu/app.yaml": "targets: [{sites: wave=waves}]\n", "menu/config.yaml": strings.Replace(waveConfig("soup"), "waved", "menu", 1)})
	out, _ := c.try("push", "-o", "plan", "hub", "main")
	if want := "waved stays at " + strings.TrimSuffix(first, "-waved") + ": this content was halted by the hub in " + bad; !strings.Contains(out, want) {
		t.Errorf("the plan does not say %q:\n%s", want, out)
	}
	menu := c.release()
	awaitRollout(t, menu, api.RolloutDone)
	r = awaitRollout(t, bad, api.RolloutHalted)
	eventually(t, "the menu is everywhere", func() string {
		if running := sites.Running("menu"); len(running) != 1 {
			return fmt.Sprint(running)
		}
		return ""
	})
	if running := sites.Running("waved"); len(running) != 1 || r.Status.Failures == 0 {
		t.Errorf("%v run what was halted: %+v", running, r.Status)
	}
	if w := whyOf(t, spared, "waved"); !strings.Contains(w.Why, bad+" is halted") {
		t.Errorf("why: %+v", w)
	}

	// Undone, everybody is at the one before; the next good one goes everywhere.
	steer(t, bad, map[string]any{"undo": strings.TrimSuffix(first, "-waved"), "reason": "printers"})
	awaitRollout(t, bad, api.RolloutUndone)
	eventually(t, "all are back", func() string {
		if r := getRollout(t, bad); r.Status.Totals.Healthy != count {
			return fmt.Sprintf("%+v", r.Status)
		}
		return ""
	})
	c.commit("good", map[string]string{"waved/config.yaml": waveConfig("two")})
	good := c.release() + "-waved"
	awaitRollout(t, good, api.RolloutAwaitingApproval)
	steer(t, good, map[string]any{"promote": 1})
	awaitRollout(t, good, api.RolloutDone)
	if w := whyOf(t, "waves-00000", "waved"); !strings.HasPrefix(w.Why, "it runs r-") {
		t.Errorf("why: %+v", w)
	}
	if log, err := os.ReadFile(filepath.Join(shared.dir, "audit-fleet.log")); err != nil || !strings.Contains(string(log), "printers") || !strings.Contains(string(log), "rollout.halted") {
		t.Errorf("audit: %v\n%s", err, log)
	}
}

// Most shops are off when a release begins, and so are those that are drawn for its first wave. Somebody tries it out all the same.
func TestACanaryThatIsOff(t *testing.T) {
	simulate(t, "night", 2)
	ctx := context.WithoutCancel(t.Context())
	for i := range 30 {
		name := fmt.Sprintf("night-off-%d", i)
		if _, err := shared.objects.Resource(sitesResource).Create(ctx, site(name, map[string]any{"wave": "night"}, nil), metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
		defer func() { _ = shared.objects.Resource(sitesResource).Delete(ctx, name, metav1.DeleteOptions{}) }()
	}
	c := fleetClone(t, "nina")
	c.commit("at night", map[string]string{
		"night/app.yaml": "targets: [{sites: wave=night}]\nstrategy: {waves: [{name: canary, count: 1, approval: true}]}\n",
		"night/m.yaml":   strings.Replace(waveConfig("one"), "waved", "night", 1),
	})
	if w := awaitRollout(t, c.release()+"-night", api.RolloutAwaitingApproval).Status.Waves; w[0].Healthy != 1 {
		t.Errorf("waves: %+v", w)
	}
}

// An app without waves that was undone does not come back to all sites with somebody else's push, until a person says so or it changes.
func TestUndoneStaysUndone(t *testing.T) {
	const count = 5
	sites := simulate(t, "still", count)
	c := fleetClone(t, "sally")
	// everywhere waits until all sites run the same, another than before, and returns that.
	everywhere := func(what string, before wire.Digest) (now wire.Digest) {
		t.Helper()
		eventually(t, what, func() string {
			running := sites.Running("still")
			for version, n := range running {
				if now = version; n == count && version != before {
					return ""
				}
			}
			return fmt.Sprint(running)
		})
		return now
	}
	config := func(text string) string { return strings.Replace(waveConfig(text), "waved", "still", 1) }
	c.commit("one", map[string]string{"still/app.yaml": "targets: [{sites: wave=still}]\n", "still/config.yaml": config("one")})
	first := c.release()
	one := everywhere("one", "")
	c.commit("two", map[string]string{"still/config.yaml": config("two")})
	second := c.release()
	two := everywhere("two", one)
	steer(t, second, map[string]any{"undo": first, "reason": "prices"})
	if back := everywhere("undone", two); back != one {
		t.Fatalf("undone, sites run %s, not %s", back, one)
	}

	c.commit("words", map[string]string{"README.md": "words"})
	third := c.release()
	r := awaitRollout(t, second, api.RolloutUndone)
	awaitRollout(t, third, api.RolloutDone)
	eventually(t, "all sites were told the third release", func() string {
		w := whyOf(t, "still-00000", "")
		if w.Desired != third {
			return fmt.Sprintf("%+v", w)
		}
		return ""
	})
	if now := everywhere("after another push", ""); now != one || r.Spec.Undo != first || !strings.Contains(r.Spec.Reason, "prices") {
		t.Errorf("after another push sites run %s: %+v", now, r.Spec)
	}
	if w := whyOf(t, "still-00000", "still"); !strings.Contains(w.Why, "prices") {
		t.Errorf("why: %+v", w)
	}
	steer(t, second, map[string]any{"undo": ""})
	if now := everywhere("resumed", one); now != two {
		t.Errorf("resumed, sites run %s, not %s", now, two)
	}
	c.commit("more words", map[string]string{"README.md": "more words"})
	fourth := c.release()
	awaitRollout(t, fourth, api.RolloutDone)
	if _, err := shared.objects.Resource(rolloutsResource).Get(t.Context(), fourth+"-still", metav1.GetOptions{}); !apierrors.IsNotFound(err) {
		t.Errorf("what a person has let through is stopped again: %v", err)
	}
}

// soon waits until what a person wants of a rollout is done, and says how long that took: seconds.
func soon(t *testing.T, name string, spec map[string]any, done func(r api.Rollout) bool) {
	t.Helper()
	began := time.Now()
	steer(t, name, spec)
	eventually(t, fmt.Sprint(spec), func() string {
		if r := getRollout(t, name); !done(r) {
			return fmt.Sprintf("%+v", r.Status)
		}
		return ""
	})
	took := time.Since(began)
	t.Logf("%v took %s", spec, took.Round(time.Millisecond))
	if took > 25*time.Second { // a controller that misses the change finds it at its resync, after 30 s
		t.Errorf("%v took %s", spec, took)
	}
}

// What people want of a rollout is done within seconds, and what they hold nobody gets any more.
func TestHold(t *testing.T) {
	const count = 20
	simulate(t, "hold", count)
	c := fleetClone(t, "harry")
	c.commit("before", map[string]string{"README.md": "before"})
	awaitRollout(t, c.release(), api.RolloutDone)
	app := strings.Replace(strings.Replace(strings.Replace(waveApp, "count: 4, atOnce: 2, approval: true", "count: 2, bake: 1h", 1), "name: canary", "name: first", 1), "wave=waves", "wave=hold", 1)
	c.commit("held", map[string]string{"held/app.yaml": app, "held/config.yaml": waveConfig("held")})
	name := c.release() + "-held"
	awaitRollout(t, name, api.RolloutBaking)
	state := func(want, says string) func(api.Rollout) bool {
		return func(r api.Rollout) bool { return r.Status.State == want && strings.Contains(r.Status.Message, says) }
	}
	soon(t, name, map[string]any{"hold": true, "reason": "stocktaking"}, state(api.RolloutHeld, "stocktaking"))
	soon(t, name, map[string]any{"hold": false, "reason": "counted"}, state(api.RolloutBaking, ""))

	// The wave passes while a push keeps its sites from being told, and before the push is done a person holds it.
	release := sync.OnceFunc(shared.hub.HoldReleases())
	defer release()
	soon(t, name, map[string]any{"promote": 1}, func(r api.Rollout) bool { return r.Status.Wave == 1 })
	steer(t, name, map[string]any{"hold": true, "reason": "wait"})
	release()
	r := awaitRollout(t, name, api.RolloutHeld)
	if w := r.Status.Waves[1]; w.Waiting != w.Sites || w.Sites == 0 {
		t.Errorf("sites were told a release that is held: %+v", w)
	}
	soon(t, name, map[string]any{"promote": 3, "reason": "go on"}, func(r api.Rollout) bool { return strings.Contains(r.Status.Message, "go on") })
	if r := getRollout(t, name); r.Status.State != api.RolloutHeld || r.Status.Waves[1].Waiting != r.Status.Waves[1].Sites {
		t.Errorf("promoted while it is held: %+v", r.Status)
	}
	soon(t, name, map[string]any{"hold": false}, func(r api.Rollout) bool { return r.Status.Totals.Healthy > 2 })
	awaitRollout(t, name, api.RolloutDone)
	eventually(t, "everywhere", func() string {
		if r := getRollout(t, name); r.Status.Totals.Healthy < count {
			return fmt.Sprintf("%+v", r.Status)
		}
		return ""
	})
	soon(t, name, map[string]any{"hold": true}, state(api.RolloutDone, "held after it was done"))
	var now hubapi.Status
	admin(t, http.MethodGet, "/v1/status", nil, &now)
	if !slices.ContainsFunc(now.Rollouts, func(r hubapi.Rollout) bool { return r.Name == name && r.Hold }) {
		t.Errorf("the fleet's status lacks the hold: %+v", now.Rollouts)
	}
	soon(t, name, map[string]any{"hold": false}, state(api.RolloutDone, "given to all sites"))
	before := getRollout(t, name).Status.Previous
	soon(t, name, map[string]any{"undo": before}, func(r api.Rollout) bool {
		return r.Status.State == api.RolloutUndone && r.Status.Totals.Healthy >= count
	})
}

// An operator of some sites steers what is theirs alone, by the fields that are for it, and under his own name.
func TestSteeringOfSomeSites(t *testing.T) {
	makeSite(t, "b-south", "b-south")
	makeSite(t, "b-north", "b-north")
	c := fleetClone(t, "bella")
	app := func(sites string) map[string]string {
		return map[string]string{
			"bound/app.yaml":    "targets: [{sites: '" + sites + "'}]\nstrategy: {waves: [{count: 1, approval: true}]}\n",
			"bound/config.yaml": strings.Replace(waveConfig(fmt.Sprintf("%q", sites)), "waved", "bound", 1),
		}
	}
	c.commit("both", app("region in (b-south,b-north)"))
	both := c.release()
	c.commit("one", app("region=b-south"))
	all := c.release()
	own := all + "-bound"
	olaf, vera := userToken(t, "b-olaf", "operator", "b-south"), userToken(t, "b-vera", "viewer", "b-south")
	patch := func(token, name, body string) error {
		_, err := as(t, token).Resource(rolloutsResource).Patch(t.Context(), name, types.MergePatchType, []byte(body), metav1.PatchOptions{})
		return err
	}
	// The rollout of the release itself has nobody to bring anything to: all that has changed has a strategy of its own.
	for _, row := range [][2]string{
		{all, `{"spec":{"undo":"` + both + `"}}`}, {all, `{"spec":{"hold":true}}`}, {both + "-bound", `{"spec":{"hold":true}}`},
		{own, `{"spec":{"undo":"` + both + `"}}`}, {own, `{"spec":{"undo":"r-999999"}}`}, {own, `{"spec":{"atOnce":1000}}`}, {own, `{"spec":{"hold":true,"halt":{"failures":0}}}`},
		{own, `{"metadata":{"labels":null}}`}, {own, `{"metadata":{"finalizers":["a.example/b"]}}`},
	} {
		if err := patch(olaf.Token, row[0], row[1]); !apierrors.IsForbidden(err) {
			t.Errorf("%s with %s: %v", row[0], row[1], err)
		}
	}
	// Somebody who may not goes on naming another while he steers.
	forge := http.Header{"Impersonate-User": {"b-boss"}, "Content-Type": {"application/merge-patch+json"}}
	for i, body := range []string{`{"spec":{"hold":true}}`, `{"spec":{"hold":false}}`, `{"spec":{"hold":true,"reason":"stairs"},"metadata":{"annotations":{"fleet.atoll.dev/steered-by":"b-boss"}}}`} {
		if answer := ask(t, vera.Token, http.MethodPatch, "/apis/fleet.atoll.dev/v1alpha1/rollouts/"+own, forge); answer.StatusCode != http.StatusForbidden {
			t.Errorf("a viewer in the name of another: %s", answer.Status)
		}
		if err := patch(olaf.Token, own, body); err != nil {
			t.Fatalf("the operator's own, step %d: %v", i, err)
		}
	}
	r := awaitRollout(t, own, api.RolloutHeld)
	eventually(t, "who held it", func() string {
		if r = getRollout(t, own); r.Status.By != "b-olaf" || !strings.Contains(r.Status.Message, "held by b-olaf") || !strings.Contains(r.Status.Message, "stairs") {
			return fmt.Sprintf("%+v", r.Status)
		}
		return ""
	})
	log, err := os.ReadFile(filepath.Join(shared.dir, "audit-fleet.log"))
	if err != nil || strings.Contains(string(log), `"b-boss"`) || !strings.Contains(string(log), `"event":"rollout.steered","user":"b-olaf","rollout":"`+own) {
		t.Errorf("audit: %v", err)
	}
}

// Who may look at all sites sees what a release changes for them; who is bound to some does not: the repository is everybody's.
func TestDashboardShowsChanges(t *testing.T) {
	c := fleetClone(t, "gregor")
	c.commit("a shelf", map[string]string{"README.md": "a shelf"})
	release := c.release()
	for _, row := range []struct {
		name, region string
		want         int
	}{{"seer-all", "", http.StatusOK}, {"seer-south", "seer-south", http.StatusForbidden}} {
		p := &person{t: t, token: userToken(t, row.name, "viewer", row.region)}
		p.openBrowser()
		if status, body, _ := p.ask(http.MethodPost, "/ui/login", map[string]string{"token": p.token.Token}, "Origin", shared.url); status != http.StatusOK {
			t.Fatalf("%s: %d %s", row.name, status, body)
		}
		eventually(t, "the changes of "+release, func() string {
			status, body, _ := p.ask(http.MethodGet, "/ui/api/releases/"+release+"/changes", nil)
			if status == row.want && (status != http.StatusOK || strings.Contains(body, "README.md")) {
				return ""
			}
			return fmt.Sprint(row.name, ": ", status, " ", body)
		})
	}
}
