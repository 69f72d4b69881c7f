package agent_test

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/agent/agenttest"
	"github.com/atollhq/atoll/fleet/api/wire"
)

func (s *shop) snapshot(name string) wire.Manifest {
	return annotated(s.manifest(`{apiVersion: snapshot.storage.k8s.io/v1, kind: VolumeSnapshot, metadata: {name: %s, namespace: NS},
  spec: {source: {persistentVolumeClaimName: ledger}}}`, name), "fleet.atoll.dev/health", "off")
}

func TestSnapshotsSurviveGoingBack(t *testing.T) {
	s := openShop(t, 1)
	s.hub.ListKept()
	good, bad, snapshot := judged(s.name, "yes"), judged(s.name, "no"), s.snapshot("before")
	bad.Objects = append(bad.Objects, snapshot)
	listed := "VolumeSnapshot/" + s.name + "/before"
	tidy := judged(s.name, "yes")
	tidy.Guards.AllowDelete = []string{"VolumeSnapshot"}
	s.applied(s.release(tidy))
	s.reports(s.release(bad), wire.StateRolledBack, listed)
	uid := s.live(snapshot).GetUID()
	s.reports(s.release(good), wire.StateHealthy, listed)
	s.release()
	if text := s.keeps(2); !strings.Contains(text, listed) {
		t.Errorf("the site reports %q", text)
	}
	untouched(t, s.live(snapshot), uid)

	hook := wire.Hook{Events: []wire.HookEvent{wire.PreInstall, wire.PreUpgrade}, Object: s.snapshot("hook")}
	s.applied(s.release(s.withHooks("1", hook)))
	uid = s.live(hook.Object).GetUID()
	next := s.withHooks("2", hook)
	next.Guards.AllowDelete = []string{"VolumeSnapshot/before"}
	s.applied(s.release(next))
	untouched(t, s.live(hook.Object), uid)
	if s.live(snapshot) != nil {
		t.Error("the snapshot that allowDelete names is still there")
	}
}

func TestATradeRollbackKeepsTheDataOfANewApp(t *testing.T) {
	s := openShop(t, 1)
	s.judgeTrade()
	routes, signs := s.configApp("routes", "route"), s.configApp("signs", "sign")
	s.applied(s.release(routes))
	s.applied(s.release(routes, signs))
	snapshot, wipe := s.snapshot("before"), s.hookJob("wipe", wire.PreDelete)
	closing := s.withHooks("1", wipe)
	closing.Objects = append(closing.Objects, snapshot, agenttest.ConfigMap(s.name, "firewall", nil))
	closing.Guards.AllowDelete = []string{"VolumeSnapshot"}
	s.release(routes, signs, closing)
	s.awaitTradeRollback("pos")
	if st := s.await("pos", wire.StateRolledBack); !strings.Contains(st.Text, "/before") || s.live(snapshot) == nil || s.live(wipe.Object) != nil {
		t.Errorf("the site reports %q; the site has %v and %v", st.Text, s.live(snapshot), s.live(wipe.Object))
	}
}

func TestOwnersOfClaimsStay(t *testing.T) {
	s := openShop(t, 1)
	s.hub.ListKept()
	definition := s.manifest(`{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: databases.keep.example},
  spec: {group: keep.example, scope: Namespaced, names: {kind: Database, plural: databases}, versions: [{name: v1, served: true, storage: true,
    schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {
      secret: {type: string, x-kubernetes-validations: [{rule: self == oldSelf, message: field is immutable}]}}}}}}}]}}`)
	database := func(name, secret string) wire.Manifest {
		return annotated(s.manifest(`{apiVersion: keep.example/v1, kind: Database, metadata: {name: %s, namespace: NS}, spec: {secret: %s}}`, name, secret), force, "enabled")
	}
	sales, empty := database("sales", "password"), database("empty", "none")
	password := s.manifest(`{apiVersion: v1, kind: Secret, metadata: {name: password, namespace: NS}}`)
	base := bundle("base", agenttest.Namespace(s.name), definition)
	base.Guards.AllowDelete = []string{"Namespace", "CustomResourceDefinition"}
	s.applied(s.release(base))
	s.applied(s.release(base, bundle("pos", sales, empty, password)))
	uid := s.live(sales).GetUID()

	// An operator often owns its claims through another object.
	instance := s.manifest(`{apiVersion: v1, kind: ConfigMap, metadata: {name: instance, namespace: NS,
  ownerReferences: [{apiVersion: keep.example/v1, kind: Database, name: sales, uid: %s}]}}`, uid)
	s.create(instance)
	s.create(s.manifest(`{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data, namespace: NS,
  ownerReferences: [{apiVersion: v1, kind: ConfigMap, name: instance, uid: %s}]},
  spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}`, s.live(instance).GetUID()))

	s.release(base, bundle("pos", database("sales", "other"), empty, password))
	s.eventually("the refusal to recreate the database", func() bool {
		st, _ := s.hub.State(s.name, "pos")
		return strings.Contains(st.Text, "/data would go with it")
	})
	s.release()
	if text := s.keeps(2); s.live(password) == nil || s.live(empty) != nil {
		t.Errorf("the site reports %q; the site has %v and %v", text, s.live(password), s.live(empty))
	}
	s.eventually("the namespace and the definition are kept", func() bool {
		st, _ := s.hub.State(s.name, "base")
		return st.Kept() && st.Objects == 2
	})
	untouched(t, s.live(sales), uid)

	allowed := bundle("pos", password)
	allowed.Guards.AllowDelete = []string{"PersistentVolumeClaim/data"}
	s.applied(s.release(base, allowed))
	if s.live(sales) != nil {
		t.Error("the database stays although its claim may go")
	}
}
