package hub_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestRequireBindsPinsAndUndos(t *testing.T) {
	const name = "bound-00000"
	simulate(t, "bound", 1)
	c := fleetClone(t, "binder")
	config := strings.ReplaceAll(waveConfig("one"), "waved", "bound") // the shared hub may have that object in another app
	push := func(app string) string {
		c.commit(app, map[string]string{"bound/app.yaml": app + "\n", "bound/config.yaml": config})
		return c.release()
	}
	pin := func(release string) {
		patch := fmt.Appendf(nil, `{"spec":{"pin":%q}}`, release)
		checktest.Must(shared.objects.Resource(sitesResource).Patch(t.Context(), name, types.MergePatchType, patch, metav1.PatchOptions{}))
	}
	await := func(what, release string, hasApp bool) {
		t.Helper()
		eventually(t, what, func() string {
			d, err := shared.hub.Sites().Desired(t.Context(), name)
			if err != nil {
				return err.Error()
			}
			reported := checktest.Must(shared.hub.Sites().Apps(t.Context(), name))
			if d.Release != release || slices.ContainsFunc(d.Apps, func(a wire.App) bool { return a.Name == "bound" }) != hasApp ||
				slices.ContainsFunc(reported, func(a wire.AppStatus) bool { return a.Name == "bound" }) != hasApp {
				return fmt.Sprint(d.Release, d.Apps, reported)
			}
			return ""
		})
	}
	open := push("targets: [{sites: wave=bound}]")
	awaitRollout(t, open, api.RolloutDone)
	pin(open)
	c.commit("only in the EU", map[string]string{"bound/app.yaml": "require: zone=eu\n"})
	if out := c.git("push", "hub", "main"); !strings.Contains(out, "stays at 1 pinned or suspended site outside that ("+name+")") {
		t.Errorf("no warning of the pinned site:\n%s", out)
	}
	await("the pinned site keeps the app", open, true)
	pin("")
	bound := push("require: zone in (eu)")
	await("the rollout removes the app", bound, false)
	pin(open)
	await("a pin does not bring the app", open, false)
	pin("")
	await("the site follows again", bound, false)
	steer(t, bound, map[string]any{"undo": open, "reason": "test"})
	await("an undo does not bring the app", open, false)
	if why := whyOf(t, name, "bound").Why; !strings.Contains(why, "the app requires zone in (eu)") {
		t.Error(why)
	}
	await("a wider require does", push("require: wave=bound"), true)
}
