package render_test

import (
	"fmt"
	"io/fs"
	"testing"

	"github.com/atollhq/atoll/fleet/render"
)

func TestFSGroupThatSpoilsTheSecondStart(t *testing.T) {
	const database = `{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db}, spec: {selector: {matchLabels: {a: b}}, volumeClaimTemplates: [%s],
  template: {metadata: {labels: {a: b}}, spec: {securityContext: {%s}, volumes: [%s], containers: [{name: c, image: "c:1"}]}}}}`
	const claim = "{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}"
	for _, row := range [][4]string{
		{claim, "fsGroup: 999", "", "OnRootMismatch"},
		{"", "fsGroup: 999", "{name: data, persistentVolumeClaim: {claimName: data}}", "OnRootMismatch"},
		{claim, "fsGroup: 999, fsGroupChangePolicy: OnRootMismatch", "", "!second start"},
		{claim, "fsGroup: 999, fsGroupChangePolicy: Always", "", "!second start"},
		{claim, "runAsUser: 999", "", "!second start"},
		{"", "fsGroup: 999", "{name: data, emptyDir: {}}", "!second start"},
	} {
		files := rawRepo("", fmt.Sprintf(database, row[0], row[1], row[2]))
		expect(t, planAt(t, files, render.Site{Name: "k3s", Adopted: true}), row[3])
		expect(t, planAt(t, files, render.Site{Name: "oslo"}), "!second start")
	}
}

func planAt(t *testing.T, files fs.FS, site render.Site) string {
	t.Helper()
	_, result, findings := (&render.Renderer{}).Check(t.Context(), files, []render.Site{site}, render.Index{})
	if len(findings) > 0 {
		t.Fatal(findings)
	}
	return result.Plan.String()
}
