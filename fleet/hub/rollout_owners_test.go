package hub_test

import (
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/internal/checktest"
)

const busySites = 6

// busyFleet has the apps NAME-a, NAME-b and NAME-c at simulated sites. The version of each is a group's variable, which
// a site's file can override, so that a test can read it from the sites' desired state.
type busyFleet struct {
	*clone
	name, strategy string
	versions       map[string]string
}

func newBusyFleet(t *testing.T, name, strategy string) *busyFleet {
	simulate(t, name, busySites)
	f := &busyFleet{clone: fleetClone(t, name+"-dev"), name: name, strategy: "{}", versions: map[string]string{"a": "1", "b": "1", "c": "1"}}
	for app := range f.versions {
		app = name + "-" + app
		f.write(map[string]string{
			app + "/app.yaml": "variables: {v: {type: string, default: none}, printer: {type: string, default: none}}\n",
			app + "/m.yaml":   keptMap(app, "'${v} ${printer}'"),
		})
	}
	awaitRollout(t, f.push("a", "1"), api.RolloutDone) // until then, every site counts as a canary
	f.expect("a", "v", "1", busySites)
	f.strategy = strategy
	return f
}

// close removes the apps at once, for the tests that follow.
func (f *busyFleet) close() {
	f.strategy = "{}"
	f.push("a", f.versions["a"])
	f.git("rm", "-qr", ".")
	f.commit("the end", map[string]string{"fleet.yaml": "fleet: 1\n"})
	awaitRollout(f.t, f.release(), api.RolloutDone)
}

// push sets the version of some apps, given by their letters, and returns the release.
func (f *busyFleet) push(apps, version string) string {
	f.t.Helper()
	for _, app := range apps {
		f.versions[string(app)] = version
	}
	text := fmt.Sprintf("fleet: 1\nstrategy: %s\ngroups:\n  all:\n    sites: wave=%s\n    variables:\n", f.strategy, f.name)
	for _, app := range []string{"a", "b", "c"} {
		text += fmt.Sprintf("      %s-%s.v: %q\n", f.name, app, f.versions[app])
	}
	f.write(map[string]string{"fleet.yaml": text})
	f.git("add", "-A")
	f.git("commit", "-q", "--allow-empty", "-m", "set "+apps+" "+version)
	return f.release()
}

// declare writes the files of some sites, with a printer for app a.
func (f *busyFleet) declare(printer string, sites ...int) {
	for _, i := range sites {
		f.write(map[string]string{fmt.Sprintf("sites/%d.yaml", i): fmt.Sprintf(
			"site: %s-%05d\nlabels: {wave: %[1]s}\nvariables: {%[1]s-a.printer: %[3]s}\n", f.name, i, printer)})
	}
}

// expect waits until a number of sites is assigned a value, and returns them.
func (f *busyFleet) expect(app, variable, value string, count int) (have map[int]bool) {
	f.t.Helper()
	eventually(f.t, fmt.Sprintf("%d sites have %s=%s of %s", count, variable, value, app), func() string {
		have = map[int]bool{}
		for i := range busySites {
			d, err := shared.hub.Sites().Desired(f.t.Context(), fmt.Sprintf("%s-%05d", f.name, i))
			if err != nil {
				return err.Error()
			}
			for _, a := range d.Apps {
				if a.Name == f.name+"-"+app && a.Variables[variable] == value {
					have[i] = true
				}
			}
		}
		if len(have) != count {
			return fmt.Sprint(have)
		}
		return ""
	})
	return have
}

const oneCanary = "{waves: [{count: 1, approval: true}], halt: {failures: 1}}"

func finish(t *testing.T, name string) {
	t.Helper()
	awaitRollout(t, name, api.RolloutAwaitingApproval)
	steer(t, name, map[string]any{"promote": 1})
	awaitRollout(t, name, api.RolloutDone)
}

func undoByDefault(t *testing.T, name string) {
	t.Helper()
	steer(t, name, map[string]any{"undo": getRollout(t, name).Status.UndoTarget})
	awaitRollout(t, name, api.RolloutUndone)
}

func TestSteeringTouchesOnlyItsApps(t *testing.T) {
	f := newBusyFleet(t, "only", oneCanary)
	defer f.close()
	a, b := f.push("a", "2"), f.push("b", "2")
	finish(t, b)
	f.expect("b", "v", "2", busySites)
	f.expect("a", "v", "2", 1)
	finish(t, a)

	c := f.push("c", "broken-on-purpose")
	halted := awaitRollout(t, c, api.RolloutHalted)
	empty := awaitRollout(t, f.push("", ""), api.RolloutDone)
	if now := getRollout(t, c).Status; now.State != api.RolloutHalted || now.Failures != 1 || !now.Since.Equal(halted.Status.Since) {
		t.Errorf("after an empty push: %+v", now)
	}
	var failures hubapi.RolloutFailures
	admin(t, http.MethodGet, "/v1/rollouts/"+empty.Name+"-only-c/failures", nil, &failures)
	if len(failures.Groups) != 1 {
		t.Errorf("the failures under the newer release's name: %+v", failures)
	}
	undoByDefault(t, c)
	f.expect("c", "v", "1", busySites)
	f.expect("a", "v", "2", busySites)
	undoByDefault(t, a)
	f.expect("a", "v", "1", busySites)
	f.expect("b", "v", "2", busySites)

	next := awaitRollout(t, f.push("b", "3"), api.RolloutAwaitingApproval)
	stop := hubapi.Steering{Hold: new(true), Undo: new(a)}
	expectPatterns(t, warningsOf(t, b, stop), "has no effect.*"+next.Name+" has taken over")
	expectPatterns(t, warningsOf(t, empty.Name, stop), "has no effect.*has no apps")
	awaitRollout(t, f.push("", ""), api.RolloutDone) // makes the controller read all rollouts again
	f.expect("b", "v", "2", busySites-1)
}

func TestAHaltEndsWithItsCause(t *testing.T) {
	f := newBusyFleet(t, "lift", oneCanary)
	defer f.close()
	f.versions["b"] = "2"
	both := f.push("a", "broken-on-purpose")
	awaitRollout(t, both, api.RolloutHalted)
	fix := f.push("a", "3")
	st := awaitRollout(t, both, api.RolloutAwaitingApproval).Status
	if st.Replaced["lift-a"] != fix || st.Forgiven > 0 || len(st.FailedApps) > 0 {
		t.Errorf("%+v", st)
	}
	finish(t, both)
	f.expect("b", "v", "2", busySites)
	f.expect("a", "v", "3", 1)
}

func TestEditedWavesRestartARollout(t *testing.T) {
	f := newBusyFleet(t, "again", oneCanary)
	defer f.close()
	a := f.push("a", "2")
	awaitRollout(t, a, api.RolloutAwaitingApproval)
	steer(t, a, map[string]any{"hold": true, "promote": 1, "reason": "stocktaking"})
	by := awaitRollout(t, a, api.RolloutHeld).Status.By
	f.strategy = "{waves: [{count: 3, approval: true}]}"
	awaitRollout(t, f.push("", ""), api.RolloutDone)
	if r := awaitRollout(t, a, api.RolloutHeld); r.Annotations["fleet.atoll.dev/steered-by"] != by || r.Spec.Halt.Failures != 0 {
		t.Errorf("%v, %+v", r.Annotations, r.Spec)
	}
	steer(t, a, map[string]any{"hold": false})
	awaitRollout(t, a, api.RolloutAwaitingApproval)
	f.expect("a", "v", "2", 3)
}

func TestQueuedRollouts(t *testing.T) {
	f := newBusyFleet(t, "queue", "{waves: [{count: 1, approval: true}], overlap: queue}")
	defer f.close()
	first, skipped, last := f.push("a", "2"), f.push("a", "3"), f.push("a", "4")
	awaitRollout(t, skipped, api.RolloutSuperseded)
	if st := awaitRollout(t, last, api.RolloutWaiting).Status; !strings.Contains(st.Message, "queued behind "+first) {
		t.Error(st.Message)
	}
	_, err := shared.objects.Resource(rolloutsResource).Patch(t.Context(), last, types.MergePatchType, []byte(`{"spec":{"promote":1}}`), metav1.PatchOptions{})
	if err == nil || !strings.Contains(err.Error(), "is queued") {
		t.Errorf("the promotion of a queued rollout: %v", err)
	}
	finish(t, f.push("b", "2"))
	f.expect("a", "v", "2", 1)
	finish(t, first)
	awaitRollout(t, last, api.RolloutAwaitingApproval)
	f.expect("a", "v", "4", 1)
	f.expect("a", "v", "2", busySites-1)
	undoByDefault(t, last)
	f.expect("a", "v", "2", busySites)
}

func TestSiteFilesGoInWaves(t *testing.T) {
	f := newBusyFleet(t, "sheet", oneCanary)
	defer f.close()
	awaitRollout(t, f.push("a", "2"), api.RolloutAwaitingApproval)
	canary := f.expect("a", "v", "2", 1)

	// The import declares the sites for the first time, so their objects change at once. A restart renders from those.
	f.declare("broken-on-purpose", 0, 1, 2, 3, 4, 5)
	if r := awaitRollout(t, f.push("", ""), api.RolloutHalted); fmt.Sprint(r.Spec.Apps) != "[sheet-a]" {
		t.Errorf("the import changes %v", r.Spec.Apps)
	}
	checktest.NoError(t, shared.hub.StartAsAnother(t.Context(), func(tree fs.FS) fs.FS { return tree }))
	if hurt := f.expect("a", "printer", "broken-on-purpose", 1); !maps.Equal(hurt, canary) {
		t.Errorf("the import has reached %v, and the canary is %v", hurt, canary)
	}
	f.declare("old", 0, 1, 2, 3, 4, 5)
	fixed := f.push("", "")
	awaitRollout(t, fixed, api.RolloutAwaitingApproval)
	f.expect("a", "printer", "old", 1)

	// One site that still waits for that rollout gets a new printer at once, and nothing else.
	waiting := 0
	if canary[waiting] {
		waiting++
	}
	f.declare("new", waiting)
	awaitRollout(t, f.push("", ""), api.RolloutDone)
	f.expect("a", "printer", "new", 1)
	f.expect("a", "v", "2", 1)
	finish(t, fixed)
	f.expect("a", "printer", "old", busySites-1)

	f.declare("third", 0, 1, 2, 3, 4, 5)
	second := f.push("", "")
	awaitRollout(t, second, api.RolloutAwaitingApproval)
	f.expect("a", "printer", "third", 1)
	undoByDefault(t, second)
	f.expect("a", "printer", "old", busySites-1)
	f.expect("a", "printer", "new", 1)
}

func TestAppFilesAndSiteFilesAfterAnUndo(t *testing.T) {
	f := newBusyFleet(t, "mixed", oneCanary)
	defer f.close()
	f.declare("wrong", 0, 1, 2, 3, 4, 5)
	imported := f.push("", "")
	awaitRollout(t, imported, api.RolloutAwaitingApproval)
	undoByDefault(t, imported)

	f.commit("a new version", map[string]string{"mixed-a/m.yaml": keptMap("mixed-a", "'new ${v} ${printer}'")})
	out := f.git("push", "hub", "main")
	expectPatterns(t, out, "also sends the site files of "+imported+", which is undone")
	version := strings.TrimSpace(between(out, "Release ", "\n"))
	awaitRollout(t, version, api.RolloutAwaitingApproval)
	undoByDefault(t, version)

	f.declare("right", 0, 1, 2, 3, 4, 5)
	awaitRollout(t, f.push("", "")+"-mixed-a", api.RolloutUndone)
	f.expect("a", "printer", "right", 0)
}
