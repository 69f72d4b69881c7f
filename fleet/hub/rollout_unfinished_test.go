package hub_test

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/internal/slowtest"
)

// Pushes while a release waits for approval: something else lets nothing pass, and a fix goes to the shops that try out what it mends.
func TestPushesWhileAReleaseWaits(t *testing.T) {
	slowtest.Skip(t)
	const count, each = 20, 4
	simulate(t, "gate", count)
	c := fleetClone(t, "greta")
	config := func(text string) string { return strings.Replace(waveConfig(text), "waved", "gate", 1) }
	c.commit("waves", map[string]string{
		"fleet.yaml":    "fleet: 1\nstrategy: {waves: [{name: canary, count: 4, approval: true}, {name: second, count: 4, approval: true}, {name: rest}]}\n",
		"gate/app.yaml": "targets: [{sites: wave=gate}]\n", "gate/config.yaml": config("one"),
	})
	defer func() {
		c.commit("no waves", map[string]string{"fleet.yaml": "fleet: 1\n"})
		awaitRollout(t, c.release(), api.RolloutDone)
	}()
	// waits returns which sites have the app while a release waits for approval after a wave.
	waits := func(release string, wave int) map[string]bool {
		t.Helper()
		eventually(t, fmt.Sprintf("%s waits after wave %d", release, wave+1), func() string {
			r := getRollout(t, release)
			if w := r.Status.Waves; r.Status.State != api.RolloutAwaitingApproval || r.Status.Wave != wave || w[wave].Healthy != each || w[2].Waiting != count-2*each {
				return fmt.Sprintf("%+v", r.Status)
			}
			return ""
		})
		have := map[string]bool{}
		for i := range count {
			if name := fmt.Sprintf("gate-%05d", i); whyOf(t, name, "gate").Desired >= release {
				have[name] = true
			}
		}
		if len(have) != each*(wave+1) {
			t.Fatalf("%s was given to %v", release, have)
		}
		return have
	}
	first := c.release()
	one := waits(first, 0)

	c.commit("words", map[string]string{"README.md": "words about a gate"})
	out := c.git("push", "hub", "main")
	if !strings.Contains(out, "gate goes on in "+first) {
		t.Errorf("the push does not say what becomes of the app:\n%s", out)
	}
	awaitRollout(t, between(out, "Release ", "\n"), api.RolloutDone)
	if now := waits(first, 0); !maps.Equal(now, one) {
		t.Errorf("with another push %v have it, before %v", now, one)
	}

	c.commit("a fix", map[string]string{"gate/config.yaml": config("two")})
	fix := c.release()
	if now := waits(fix, 0); !maps.Equal(now, one) {
		t.Errorf("the fix was given to %v, what it mends to %v", now, one)
	}
	steer(t, fix, map[string]any{"promote": 1})
	two := waits(fix, 1)
	c.commit("more words", map[string]string{"README.md": "more words about a gate"})
	awaitRollout(t, c.release(), api.RolloutDone)
	if now := waits(fix, 1); !maps.Equal(now, two) { // what a person has approved is approved
		t.Errorf("with another push %v have it, before %v", now, two)
	}
	steer(t, fix, map[string]any{"promote": 2})
	if r := awaitRollout(t, fix, api.RolloutDone); r.Status.Totals.Healthy != count {
		t.Errorf("%+v", r.Status)
	}
}

// While a release waits for approval, somebody brings the app to more shops. They get it after all others, and not all at once outside the waves.
func TestMoreShopsWhileAReleaseWaits(t *testing.T) {
	const count = 4
	simulate(t, "south", count)
	simulate(t, "north", count)
	c := fleetClone(t, "norma")
	app := func(waves string) string {
		return "targets: [{sites: 'wave in (" + waves + ")'}]\nstrategy: {waves: [{name: canary, count: 1, approval: true}, {name: rest, approval: true}]}\n"
	}
	c.commit("south", map[string]string{"wide/app.yaml": app("south"), "wide/m.yaml": strings.Replace(waveConfig("one"), "waved", "wide", 1)})
	awaitRollout(t, c.release()+"-wide", api.RolloutAwaitingApproval)
	c.commit("north", map[string]string{"wide/app.yaml": app("south,north")})
	out := c.git("push", "hub", "main")
	if want := "this release takes wide over from r-"; !strings.Contains(out, want) {
		t.Errorf("the push does not say %q:\n%s", want, out)
	}
	next := between(out, "Release ", "\n") + "-wide"
	if w := awaitRollout(t, next, api.RolloutAwaitingApproval).Status.Waves; w[0].Healthy != 1 || w[1].Waiting != 2*count-1 {
		t.Errorf("waves: %+v", w)
	}
	steer(t, next, map[string]any{"promote": 2})
	if w := awaitRollout(t, next, api.RolloutDone).Status.Waves; w[1].Healthy != 2*count-1 {
		t.Errorf("waves: %+v", w)
	}
}

// While other values wait for approval at one group of shops, somebody changes those of another: they go in waves too.
func TestValuesOfAnotherGroupGoInWaves(t *testing.T) {
	slowtest.Skip(t)
	const count = 6
	simulate(t, "left", count)
	simulate(t, "right", count)
	c := fleetClone(t, "gina")
	groups := func(left, right int) map[string]string {
		return map[string]string{"fleet.yaml": fmt.Sprintf("fleet: 1\ngroups:\n  left: {sites: wave=left, variables: {side.lanes: %d}}\n  right: {sites: wave=right, variables: {side.lanes: %d}}\n", left, right)}
	}
	app := func(waves string) string {
		return "targets: [{sites: 'wave in (" + waves + ")'}]\nvariables:\n  lanes: {type: int, default: 1}\n"
	}
	defer func() {
		c.commit("no groups", map[string]string{"fleet.yaml": "fleet: 1\n", "side/app.yaml": app("nobody")})
		awaitRollout(t, c.release(), api.RolloutDone)
	}()
	files := groups(1, 1)
	files["side/app.yaml"], files["side/m.yaml"] = app("left,right"), strings.Replace(waveConfig("'${lanes} lanes'"), "waved", "side", 1)
	c.commit("both", files)
	awaitRollout(t, c.release(), api.RolloutDone)
	files = groups(2, 1)
	files["side/app.yaml"] = app("left,right") + "strategy: {waves: [{name: canary, count: 2, approval: true}]}\n"
	c.commit("left", files)
	awaitRollout(t, c.release()+"-side", api.RolloutAwaitingApproval)
	c.commit("right", groups(2, 2))
	r := awaitRollout(t, c.release()+"-side", api.RolloutAwaitingApproval)
	// The two have it already; one more shop tries the new values.
	if w := r.Status.Waves; w[0].Healthy != 3 || w[0].Sites != 3 || w[1].Waiting != 2*count-3 {
		t.Errorf("waves: %+v", w)
	}

	// What bakes at the sites that a wave names goes on baking there, though the new values are not for them.
	files = groups(2, 2)
	files["side/app.yaml"] = app("left,right") + "strategy: {waves: [{name: left, sites: wave=left, bake: 1h}]}\n"
	files["side/m.yaml"] = strings.Replace(waveConfig("'${lanes} new lanes'"), "waved", "side", 1)
	c.commit("new", files)
	awaitRollout(t, c.release()+"-side", api.RolloutBaking)
	c.commit("right again", groups(2, 3))
	r = awaitRollout(t, c.release()+"-side", api.RolloutBaking)
	if w := r.Status.Waves; w[0].Healthy != count || w[1].Waiting != count {
		t.Errorf("waves: %+v", w)
	}
}

// Shops have what was released after the backup from which the hub was restored. Whatever is pushed next takes that away: in waves, not everywhere at once.
func TestAPushAfterARestoreGoesInWaves(t *testing.T) {
	slowtest.Skip(t)
	const count = 6
	simulate(t, "back", count)
	c := fleetClone(t, "rosa")
	c.commit("one", map[string]string{
		"back/app.yaml": "targets: [{sites: wave=back}]\nstrategy: {waves: [{name: canary, count: 2, approval: true}]}\n",
		"back/m.yaml":   strings.Replace(waveConfig("one"), "waved", "back", 1),
	})
	first := c.release() + "-back"
	awaitRollout(t, first, api.RolloutAwaitingApproval)
	steer(t, first, map[string]any{"promote": 1})
	awaitRollout(t, first, api.RolloutDone)
	// One that was revoked never says what it has. That is not waited for, or warned of.
	if _, err := shared.objects.Resource(sitesResource).Create(t.Context(), site("back-stolen", map[string]any{"wave": "back"}, nil), metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = shared.objects.Resource(sitesResource).Delete(context.WithoutCancel(t.Context()), "back-stolen", metav1.DeleteOptions{})
	}()
	forget(t, `UPDATE sites SET status = json_set(status, '$.generation', 1000000000000000000, '$.phase', 'Revoked') WHERE name = 'back-stolen'`)
	<-time.After(time.Second) // numbers follow the time
	forget(t, `UPDATE site_desired SET generation = generation - 1 WHERE site IN (SELECT id FROM sites WHERE name LIKE 'back-%')`)
	forget(t, `BEGIN IMMEDIATE; -- the hub reads rows again that have a new version
		UPDATE sites SET version = id + (SELECT value FROM counters WHERE name = 'version') WHERE name LIKE 'back-%';
		UPDATE counters SET value = value + (SELECT max(id) FROM sites) WHERE name = 'version'; COMMIT`)

	c.commit("words", map[string]string{"README.md": "words about a backup"})
	out := c.git("push", "hub", "main")
	if !strings.Contains(out, fmt.Sprintf("warning: %d sites have what was released after the backup", count)) {
		t.Errorf("the push does not say what it takes away:\n%s", out)
	}
	if strings.Contains(out, "cannot be reached, and may have") {
		t.Errorf("the push warns of a site that was revoked:\n%s", out)
	}
	next := between(out, "Release ", "\n") + "-back"
	r := awaitRollout(t, next, api.RolloutAwaitingApproval)
	if w := r.Status.Waves; w[0].Healthy != 2 || w[1].Waiting != count-2 {
		t.Errorf("waves: %+v", w)
	}
	steer(t, next, map[string]any{"promote": 1})
	if r := awaitRollout(t, next, api.RolloutDone); r.Status.Totals.Healthy != count {
		t.Errorf("%+v", r.Status)
	}
}
