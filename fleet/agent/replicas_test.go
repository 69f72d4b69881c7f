package agent_test

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/agent/agenttest"
	"github.com/atollhq/atoll/fleet/api/wire"
)

func (s *shop) scale(o wire.Manifest, manager, replicas string) {
	s.t.Helper()
	s.patch(o, manager, `{spec: {replicas: `+replicas+`}}`, "scale")
}

func TestDefaultReplicasAreRepaired(t *testing.T) {
	s := openShop(t, 1)
	db, till := s.workload("StatefulSet", "db", "", ""), s.workload("Deployment", "till", "", "")
	s.applied(s.release(s.app(db, till)))
	for _, o := range []wire.Manifest{db, till} {
		for _, replicas := range []string{"0", "3", "0"} {
			s.scale(o, "kubectl", replicas)
			s.eventually("back from "+replicas, func() bool { return s.field(o, "spec", "replicas") == "1" })
		}
	}
}

func TestOthersKeepTheirReplicas(t *testing.T) {
	s := openShop(t, 1)
	autoscaler := func(name string) wire.Manifest {
		return s.manifest(`{apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: %s, namespace: NS},
  spec: {maxReplicas: 9, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: %[1]s}}}`, name)
	}
	objects := []wire.Manifest{
		s.manifest(`{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: scaledobjects.keda.sh},
  spec: {group: keda.sh, scope: Namespaced, names: {kind: ScaledObject, plural: scaledobjects}, versions: [{name: v1alpha1, served: true, storage: true,
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]}}`),
		s.manifest(`{apiVersion: keda.sh/v1alpha1, kind: ScaledObject, metadata: {name: paused, namespace: NS}, spec: {scaleTargetRef: {name: paused}}}`),
		autoscaler("busy"), autoscaler("nudged"), autoscaler("stuck"),
	}
	rows := []struct{ name, drift, manager, scaled, want string }{
		{"busy", "", "kube-controller-manager", "5", "5"},
		{"nudged", "", "kubectl", "4", "4"},
		{"stuck", "", "kubectl", "0", "1"}, // an autoscaler never starts a workload
		{"paused", "", "keda", "0", "0"},
		{"operated", "", "some-operator", "3", "3"},
		{"merged", "merge", "kubectl", "0", "0"},
		{"ignored", "ignore", "kubectl", "0", "0"},
	}
	workload := func(name string) wire.Manifest { return s.workload("Deployment", name, "", "") }
	for _, row := range rows {
		objects = append(objects, workload(row.name))
	}
	s.applied(s.release(s.app(objects...)))
	for _, row := range rows {
		if row.drift != "" {
			s.patch(workload(row.name), "kubectl-annotate", `{metadata: {annotations: {fleet.atoll.dev/drift: `+row.drift+`}}}`)
		}
		s.scale(workload(row.name), row.manager, row.scaled)
	}
	// A release applies everything, as a repair would. The second one meets the field managers that the first has left.
	for _, name := range []string{"one", "two"} {
		s.applied(s.release(s.app(append(objects, agenttest.ConfigMap(s.name, name, nil))...)))
		for _, row := range rows {
			if got := s.field(workload(row.name), "spec", "replicas"); got != row.want {
				t.Errorf("after release %s, %s has %s replicas, want %s", name, row.name, got, row.want)
			}
		}
	}
}

// The manual's steps for replacing the content of a claim.
func TestZeroReplicasAreNotHealthy(t *testing.T) {
	s := openShop(t, 1)
	db, idle := s.workload("StatefulSet", "db", "", ""), s.workload("StatefulSet", "idle", "replicas: 0,", "")
	for _, o := range []wire.Manifest{db, idle} {
		unstructured.RemoveNestedField(o, "metadata", "annotations")
	}
	// settle does the work of the StatefulSet controller, which the tests do not have.
	settle := func(name string) {
		t.Helper()
		sets := s.api.kube.AppsV1().StatefulSets(s.name)
		s.eventually(name+" has a status", func() bool {
			set, err := sets.Get(t.Context(), name, metav1.GetOptions{})
			if err == nil {
				st, n := &set.Status, *set.Spec.Replicas
				st.ObservedGeneration, st.Replicas, st.ReadyReplicas, st.CurrentReplicas, st.UpdatedReplicas = set.Generation, n, n, n, n
				_, err = sets.UpdateStatus(t.Context(), set, metav1.UpdateOptions{})
			}
			return err == nil
		})
	}
	d := s.release(s.app(db, idle))
	settle("db")
	settle("idle")
	s.applied(d)

	s.patch(db, "kubectl-annotate", `{metadata: {annotations: {fleet.atoll.dev/drift: ignore}}}`)
	s.scale(db, "kubectl", "0")
	settle("db")
	s.reports(d, wire.StateProgressing, "/db is scaled to 0, and its manifest asks for 1; remove fleet.atoll.dev/drift: ignore")
	s.patch(db, "kubectl-annotate", `{metadata: {annotations: {fleet.atoll.dev/drift: null}}}`)
	s.eventually("the database starts", func() bool { return s.field(db, "spec", "replicas") == "1" })
	settle("db")
	s.applied(d)
}
