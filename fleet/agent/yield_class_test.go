package agent_test

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
)

func TestClaimsKeepTheirClass(t *testing.T) {
	s := openShop(t, 1)
	spec := func(class string) string {
		return `spec: {` + class + ` accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}`
	}
	claim := func(class string) wire.Manifest {
		return s.manifest(`{apiVersion: v1, kind: PersistentVolumeClaim, %s,
  metadata: {name: data-db-0, namespace: NS, annotations: {fleet.atoll.dev/health: "off", fleet.atoll.dev/force: enabled}}}`, spec(class))
	}
	database := func(class string) wire.Manifest {
		return s.workload("StatefulSet", "db", `volumeClaimTemplates: [{metadata: {name: data}, `+spec(class)+`}],`, "")
	}
	const local, replicated = "storageClassName: local-path,", "storageClassName: replicated,"
	s.applied(s.release(s.app(claim(local), database(""))))
	uid := s.live(claim("")).GetUID()

	d := s.release(s.app(claim(replicated), database(replicated)))
	s.reports(d, wire.StateHealthy, "run `atoll volume migrate "+s.name+"/data-db-0`")
	s.applied(s.release(s.app(claim(""), database(""))))
	if s.live(claim("")).GetUID() != uid || s.field(claim(""), "spec", "storageClassName") != "local-path" {
		t.Errorf("the claim was replaced or changed: %v", s.live(claim("")))
	}
	if templates := s.field(database(""), "spec", "volumeClaimTemplates"); strings.Contains(templates, "replicated") {
		t.Errorf("the templates are %s", templates)
	}
}
