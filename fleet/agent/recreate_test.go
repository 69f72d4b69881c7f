package agent_test

import (
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/agent/agenttest"
	"github.com/atollhq/atoll/fleet/api/wire"
)

const force = "fleet.atoll.dev/force"

// claim is a claim of a class that waits for the first consumer and lets claims grow.
func (s *shop) claim(mode, size string) (class, claim wire.Manifest) {
	return s.manifest(`{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: NS}, provisioner: test, volumeBindingMode: WaitForFirstConsumer, allowVolumeExpansion: true}`),
		s.manifest(`{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: sales, namespace: NS},
  spec: {storageClassName: NS, accessModes: [%s], resources: {requests: {storage: %s}}}}`, mode, size)
}

func TestForceObeysGuards(t *testing.T) {
	s := openShop(t, 1)
	class, claim := s.claim("ReadWriteOnce", "1Gi")
	s.applied(s.release(s.app(class, claim)))
	uid := s.live(claim).GetUID()
	changed := func(mode string, more ...wire.Manifest) wire.Bundle {
		_, claim := s.claim(mode, "1Gi")
		b := s.app(append(more, class, annotated(claim, force, "enabled"))...)
		b.Guards.AllowDelete = []string{"PersistentVolumeClaim/sales"}
		return b
	}

	b := changed("ReadWriteOncePod")
	b.Guards = wire.Guards{}
	s.reports(s.release(b), wire.StateFailed, "add PersistentVolumeClaim/sales to guards.allowDelete")
	b = changed("ReadWriteOncePod")
	annotated(b.Objects[2], wire.ResourcePolicyAnnotation, "keep")
	s.reports(s.release(b), wire.StateFailed, "helm.sh/resource-policy: keep")
	s.reports(s.release(changed("Typo")), wire.StateFailed, "Typo")
	s.reports(s.release(changed("ReadWriteOncePod", agenttest.ConfigMap(s.name, "invalid", map[string]any{"no spaces": ""}))), wire.StateFailed, "no spaces")
	untouched(t, s.live(claim), uid)

	// No controller removes the claim's finalizer here, so the deletion blocks until the test does that.
	s.serviceAccount()
	s.create(s.manifest(`{apiVersion: v1, kind: Pod, metadata: {name: holder, namespace: NS},
  spec: {nodeName: n1, containers: [{name: main, image: x}], volumes: [{name: d, persistentVolumeClaim: {claimName: sales}}]}}`))
	s.reports(s.release(changed("ReadWriteOncePod")), wire.StateProgressing, "goes with its data when pod holder is gone")
	b = changed("ReadWriteOncePod")
	b.Progress = wire.Progress{Deadline: time.Second, Hold: true}
	s.reports(s.release(b), wire.StateFailed, "pod holder") // the blocked release did not hold this one back
	s.patch(claim, "test", `{metadata: {finalizers: null}}`)
	s.eventually("the new claim", func() bool { return s.field(claim, "spec", "accessModes") == "[ReadWriteOncePod]" })
}

func TestForceSparesTheClaimsOfAStatefulSet(t *testing.T) {
	s := openShop(t, 1)
	set := func(service string) wire.Manifest {
		return annotated(s.workload("StatefulSet", "db", "persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete}, serviceName: "+service+",", ""), force, "enabled")
	}
	s.applied(s.release(s.app(set("one"))))
	uid := s.live(set("")).GetUID()
	b := s.app(set("two"))
	b.Guards.AllowDelete = []string{"StatefulSet"}
	s.reports(s.release(b), wire.StateFailed, "its claims would go with it")
	untouched(t, s.live(set("")), uid)
}

// The last good release predates the permission that the failed one came with.
func TestRollbackRecreatesToo(t *testing.T) {
	s := openShop(t, 1)
	good := judged(s.name, "yes")
	set := s.workload("StatefulSet", "db", "serviceName: one,", "")
	good.Objects = append(good.Objects, set)
	s.applied(s.release(good))
	uid := s.live(set).GetUID()
	bad := judged(s.name, "no")
	bad.Objects = append(bad.Objects, annotated(s.workload("StatefulSet", "db", "serviceName: two,", ""), force, "enabled"))
	bad.Guards.AllowDelete = []string{"StatefulSet"}
	s.reports(s.release(bad), wire.StateRolledBack, "rule till")
	if name := s.field(set, "spec", "serviceName"); name != "one" || s.live(set).GetUID() == uid {
		t.Errorf("the StatefulSet was not recreated twice: serviceName is %s", name)
	}
}

// A release that was applied in part, again and again, leaves nothing behind when it is rolled back.
func TestRollbackOfABlockedRelease(t *testing.T) {
	s := openShop(t, 1)
	with := func(ok, image string) wire.Bundle {
		b := judged(s.name, ok)
		b.Objects, b.Progress.Deadline = append(b.Objects, annotated(jobOf(s.name, image), "fleet.atoll.dev/health", "off")), 3*time.Second
		return b
	}
	s.applied(s.release(with("yes", "migrate:1")))
	s.patch(jobOf(s.name, ""), "test", `{metadata: {finalizers: [test.example/hold]}}`)
	d := s.release(with("yes, the next", "migrate:2"))
	s.reports(d, wire.StateProgressing, "its last run has not ended yet")
	s.eventually("the old ConfigMap", func() bool { return s.till() == "yes" })
	s.patch(jobOf(s.name, ""), "test", `{metadata: {finalizers: null}}`)
	s.reports(d, wire.StateRolledBack, "its last run has not ended yet")
}

func TestMarkedObjectsStay(t *testing.T) {
	s := openShop(t, 1)
	cm := func(name string) wire.Manifest { return agenttest.ConfigMap(s.name, name, nil) }
	kept := []wire.Manifest{annotated(cm("a"), wire.ResourcePolicyAnnotation, "keep"), annotated(cm("b"), "fleet.atoll.dev/prune", "never"), cm("by-hand")}
	with := func(objects ...wire.Manifest) wire.Bundle {
		b := s.app(objects...)
		b.Guards.AllowDelete = []string{"Namespace"}
		return b
	}
	s.applied(s.release(with(append(kept, cm("goes"), cm("last"))...)))
	s.patch(cm("by-hand"), "kubectl-annotate", `{metadata: {annotations: {helm.sh/resource-policy: keep}}}`)
	d := s.release(with(cm("last"))) // four of six objects leave, and one counts
	s.reports(d, wire.StateHealthy, "ConfigMap/"+s.name+"/by-hand")
	if s.live(cm("goes")) != nil {
		t.Error("the unmarked object was not pruned")
	}
	s.release()
	s.eventually("the app is removed", func() bool { _, has := s.hub.State(s.name, "pos"); return !has })
	if s.live(cm("last")) != nil {
		t.Error("the unmarked object outlived its app")
	}
	for _, o := range append(kept, agenttest.Namespace(s.name)) {
		if live := s.live(o); live == nil || live.GetDeletionTimestamp() != nil {
			t.Errorf("deleted: %v", o)
		}
	}
}

func TestOrdinarySteps(t *testing.T) {
	s := openShop(t, 1)
	service := func(name string, port int) wire.Manifest {
		return s.manifest(`{apiVersion: v1, kind: Service, metadata: {name: %s, namespace: NS}, spec: {type: NodePort, ports: [{port: 80, nodePort: %d}]}}`, name, port)
	}
	class, small := s.claim("ReadWriteOnce", "1Gi")
	_, large := s.claim("ReadWriteOnce", "2Gi")
	till, db := s.workload("Deployment", "till", "", ""), s.workload("StatefulSet", "db", "", "")
	first := s.app(class, small, till, db, service("old", 30071), service("giver", 30072))
	s.applied(s.release(first))
	uid := s.live(till).GetUID()

	s.applied(s.release(s.app(class, large, s.workload("Deployment", "till", "strategy: {type: Recreate},", ""),
		s.workload("StatefulSet", "db", "updateStrategy: {type: OnDelete}, replicas: 0,", ""), service("new", 30071), service("giver", 30073), service("taker", 30072))))
	untouched(t, s.live(till), uid)
	if got := s.field(till, "spec", "strategy"); got != "map[type:Recreate]" {
		t.Errorf("the strategy is %s", got)
	}
	if s.live(service("old", 0)) != nil || s.live(service("new", 0)) == nil {
		t.Error("the Service was not renamed")
	}
	size := func() string { return s.field(small, "spec", "resources", "requests", "storage") }
	s.patch(small, "test", `{status: {phase: Bound, capacity: {storage: 1Gi}}}`, "status")
	s.eventually("the claim grows once it is bound", func() bool { return size() == "2Gi" })

	s.reports(s.release(first), wire.StateHealthy, "stays at 2Gi")
	if got := s.field(till, "spec", "strategy", "type"); got != "RollingUpdate" || s.live(service("old", 0)) == nil {
		t.Errorf("the way back: the strategy is %s", got)
	}
}
