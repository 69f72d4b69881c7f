package render_test

import (
	"testing"

	"github.com/atollhq/atoll/fleet/render"
)

func snapshotWith(annotations string) string {
	return "---\napiVersion: snapshot.storage.k8s.io/v1\nkind: VolumeSnapshot\n" +
		"metadata: {name: before, annotations: {" + annotations + "}}\nspec: {source: {persistentVolumeClaimName: data}}\n"
}

func TestPlanSaysWhereDataIsKept(t *testing.T) {
	const stays = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: stays}\n"
	const database = "---\napiVersion: db.example/v1\nkind: Database\nmetadata: {name: sales, namespace: default}\n"
	sites := []render.Site{{Name: "a"}, {Name: "b"}, {Name: "c"}}
	snapshot, marked := snapshotWith(""), snapshotWith("fleet.atoll.dev/prune: never")
	for name, tc := range map[string]struct {
		app, before, after string
		want               []string
	}{
		"a snapshot leaves":        {"", snapshot, "", []string{"before on 3 sites (kept: guards.allowDelete does not name VolumeSnapshot)"}},
		"a marked snapshot leaves": {"", marked, "", []string{"on 3 sites (kept: fleet.atoll.dev/prune"}},
		"a snapshot may go":        {"guards: {allowDelete: [VolumeSnapshot/before]}", snapshot, "", []string{"before on 3 sites\n"}},
		"a snapshot comes":         {"", "", snapshot, []string{"!may delete"}},
		"all snapshots may go":     {"guards: {allowDelete: [VolumeSnapshot]}", "", snapshot, []string{"on 3 sites: guards.allowDelete covers it"}},
		"a custom resource leaves": {"apiVersions: [db.example/v1/Database]", database, "", []string{"sales on 3 sites (unless a guarded object"}},
	} {
		t.Run(name, func(t *testing.T) {
			before := mustRender(t, oneApp(tc.app, stays+tc.before), sites, render.Index{})
			expect(t, mustRender(t, oneApp(tc.app, stays+tc.after), sites, before.Index()).Plan.String(), tc.want...)
		})
	}
}

func TestPlanSaysThatAHookSnapshotIsTakenOnce(t *testing.T) {
	chart := func(version string) string {
		return "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: " + version + "}\n" + snapshotWith("helm.sh/hook: pre-upgrade")
	}
	sites := []render.Site{{Name: "oslo"}}
	before := mustRender(t, chartRepo("", chart("v1")), sites, render.Index{})
	expect(t, before.Plan.String(), "!not taken again")
	expect(t, mustRender(t, chartRepo("", chart("v2")), sites, before.Index()).Plan.String(), "before is not taken again on 1 site")
}
