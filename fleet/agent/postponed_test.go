package agent_test

import (
	"fmt"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/fleet/agent"
	"github.com/atollhq/atoll/fleet/agent/agenttest"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// An upgrade that waits for the next window is not late, and its rollback does not wait. The test plays the upgrade's
// controller.
func TestPostponedUpgradeIsNotRolledBack(t *testing.T) {
	s := openShop(t, 1)
	s.boxes[0].stop()
	s.operations = &rebootingSite{}
	s.start(s.boxes[0], 0)
	const deadline = 3 * time.Second
	definition := s.manifest(`{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: clusterversions.atoll.dev},
  spec: {group: atoll.dev, scope: Cluster, names: {kind: ClusterVersion, plural: clusterversions}, versions: [{name: v1, served: true,
    storage: true, subresources: {status: {}}, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]}}`)
	object := func(version string) wire.Manifest {
		return s.manifest(`{apiVersion: atoll.dev/v1, kind: ClusterVersion, metadata: {name: atoll}, spec: {version: %s}}`, version)
	}
	push := func(version string) wire.Desired {
		b := bundle("pos", object(version))
		b.Progress.Deadline = deadline
		return s.release(b, bundle("definitions", definition), bundle("menu", agenttest.Namespace(s.name)))
	}
	setCondition := func(version, condition, reason string) {
		t.Helper()
		s.eventually("the ClusterVersion names "+version, func() bool { return s.field(object(version), "spec", "version") == version })
		client, name := s.resource(object(version))
		status := fmt.Sprintf(`{"status":{"observedGeneration":%s,"conditions":[{"type":%q,"status":"True","reason":%q}]}}`,
			s.field(object(version), "metadata", "generation"), condition, reason)
		if _, err := client.Patch(t.Context(), name, types.MergePatchType, []byte(status), metav1.PatchOptions{}, "status"); err != nil {
			t.Fatal(err)
		}
	}
	gate := func() string { return s.boxes[0].UpgradeGate(t.Context(), map[string]string{agent.LabelApp: "pos"}) }
	s.applied(s.release(bundle("definitions", definition)))
	first := push("v1")
	s.eventually("the upgrade goes before the other app", func() bool {
		st, _ := s.hub.State(s.name, "menu")
		return st.Wait.Reason == wire.WaitTurn
	})
	setCondition("v1", "Ready", "Upgraded")
	s.applied(first)

	s.hub.SetSchedule(laterWindow(), nil)
	s.setClocks(untilWindow)
	push("v2")
	setCondition("v2", "Reconciling", "Postponed")
	s.eventually("the gate is open in the window", func() bool { return gate() == "" })
	s.setClocks(2 * untilWindow)
	s.eventually("the gate has closed", func() bool { return gate() != "" })
	<-time.After(2 * deadline)
	if st, _ := s.hub.State(s.name, "pos"); st.State != wire.StateProgressing || st.Wait.Reason == "" || s.field(object(""), "spec", "version") != "v2" {
		t.Fatalf("after twice its deadline the app is %+v", st)
	}

	setCondition("v2", "Stalled", "Failed")
	setCondition("v1", "Reconciling", "Upgrading")
	if why := gate(); why != "" {
		t.Errorf("the rollback %s", why)
	}
}
