package render_test

import (
	"fmt"
	"testing"

	"github.com/atollhq/atoll/fleet/render"
)

func TestFSGroupThatSpoilsTheSecondStart(t *testing.T) {
	const database = `{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db}, spec: {selector: {matchLabels: {a: b}}, volumeClaimTemplates: [%s],
  template: {metadata: {labels: {a: b}}, spec: {securityContext: {%s}, volumes: [%s], containers: [{name: c, image: "c:1"}]}}}}`
	const claim = "{metadata: {name: data}, spec: {storageClassName: replicated, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}"
	for _, row := range [][4]string{
		{claim, "fsGroup: 999", "", "OnRootMismatch"},
		{"", "fsGroup: 999", "{name: data, persistentVolumeClaim: {claimName: data}}", "OnRootMismatch"},
		{claim, "fsGroup: 999, fsGroupChangePolicy: OnRootMismatch", "", "!second start"},
		{claim, "fsGroup: 999, fsGroupChangePolicy: Always", "", "!second start"},
		{claim, "runAsUser: 999", "", "!second start"},
		{"", "fsGroup: 999", "{name: data, emptyDir: {}}", "!second start"},
	} {
		files := rawRepo("", fmt.Sprintf(database, row[0], row[1], row[2]))
		expect(t, outcome(t, &render.Renderer{}, files, render.Index{}), "accepted", row[3])
	}
}
