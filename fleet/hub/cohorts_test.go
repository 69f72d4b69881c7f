package hub_test

import (
	"fmt"
	"io/fs"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/fleet/api"
)

var cohortsResource = api.GroupVersion.WithResource("cohorts")

// setCohort makes or changes a cohort of the sites that have a label.
func setCohort(t *testing.T, name, label string) {
	t.Helper()
	o := fmt.Appendf(nil, "{apiVersion: %s, kind: Cohort, metadata: {name: %s}, spec: {selector: {matchExpressions: [{key: %s, operator: Exists}]}}}", api.GroupVersion, name, label)
	if _, err := shared.objects.Resource(cohortsResource).Patch(t.Context(), name, types.ApplyPatchType, o, metav1.PatchOptions{FieldManager: "test"}); err != nil {
		t.Fatal(err)
	}
}

func awaitCohort(t *testing.T, name, state string, sites int64) {
	t.Helper()
	eventually(t, fmt.Sprintf("cohort %s %s with %d sites", name, state, sites), func() string {
		o, err := shared.objects.Resource(cohortsResource).Get(t.Context(), name, metav1.GetOptions{})
		if err != nil {
			return err.Error()
		}
		if st, _, _ := unstructured.NestedMap(o.Object, "status"); st["state"] != state || st["sites"] != sites {
			return fmt.Sprint(st)
		}
		return ""
	})
}

// An edit of a cohort reaches shops with the next release, and not when the hub happens to look at them again.
func TestACohortChangesWithARelease(t *testing.T) {
	early, late := joinShop(t, "cohort-a", "cohort-early"), joinShop(t, "cohort-b", "cohort-late")
	setCohort(t, "pilots", "cohort-early")
	c := fleetClone(t, "cora")
	c.commit("pilots", map[string]string{"pilot/app.yaml": "targets: [{cohort: pilots}]\n", "pilot/m.yaml": keptMap("pilot", "piloted")})
	release := c.release()
	awaitRollout(t, release, api.RolloutDone)
	early.runs("pilot", "piloted")
	awaitCohort(t, "pilots", "Released", 1)
	awaitRelease(t, "cohort-b", release)

	told := func() string {
		return fmt.Sprint(status(t, "cohort-a")["desiredGeneration"], status(t, "cohort-b")["desiredGeneration"])
	}
	before := told()
	setCohort(t, "pilots", "cohort-late")
	awaitCohort(t, "pilots", "Pending", 1)
	if err := shared.hub.StartAsAnother(t.Context(), func(tree fs.FS) fs.FS { return tree }); err != nil {
		t.Fatal(err)
	}
	if now := told(); now != before {
		t.Errorf("without a release, shops are told %s after %s", now, before)
	}

	c.git("commit", "-q", "--allow-empty", "-m", "other pilots")
	awaitRollout(t, c.release(), api.RolloutDone)
	late.runs("pilot", "piloted")
	eventually(t, "why of the shop that has left", func() string { // until it has reported, the app is still there
		if got := whyOf(t, "cohort-a", "pilot").Why; !strings.Contains(got, "no target of the app selects it") {
			return got
		}
		return ""
	})
	awaitCohort(t, "pilots", "Released", 1)
	late.close()
	if err := shared.objects.Resource(sitesResource).Delete(t.Context(), "cohort-b", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	awaitCohort(t, "pilots", "Released", 0)
}

// A commit that brings a site into a cohort is checked, and its waves are planned, with the site in it.
func TestCohortsGoByTheLabelsOfThePush(t *testing.T) {
	makeSite(t, "cohort-c", "nowhere")
	setCohort(t, "movers", "moved")
	c := fleetClone(t, "moe")
	const declared = "site: cohort-c\nlabels: {moved: \"yes\", region: nowhere}\n"
	c.commit("moves", map[string]string{
		"mover/app.yaml": "targets: [{cohort: movers}]\nvariables: {van: {type: string, required: true}}\nstrategy: {waves: [{cohort: movers}, {name: rest}]}\n",
		"mover/m.yaml":   keptMap("mover", "moved"), "sites/moved.yaml": declared,
	})
	if out, _ := c.try("push", "-o", "plan", "hub", "main"); !strings.Contains(out, "site cohort-c has no value for van") {
		t.Errorf("without a value:\n%s", out)
	}
	c.commit("with a van", map[string]string{"sites/moved.yaml": declared + "variables: {van: red}\n"})
	if out, _ := c.try("push", "-o", "plan", "hub", "main"); !strings.Contains(out, "planned only") || !strings.Contains(out, "movers") || strings.Contains(out, "takes no site") {
		t.Errorf("with it:\n%s", out)
	}
}
