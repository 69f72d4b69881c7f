package agent_test

import (
	"encoding/base64"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/agent/agenttest"
	"github.com/atollhq/atoll/fleet/api/wire"
)

const (
	readsTill = "envFrom: [{configMapRef: {name: till}}],"
	readsDB   = "env: [{name: PASSWORD, valueFrom: {secretKeyRef: {name: db, key: password}}}],"
)

// template prints the pod template of a workload. Kubernetes replaces the pods when that changes.
func (s *shop) template(o wire.Manifest) string { return s.field(o, "spec", "template") }

func TestChangedConfigRollsItsReaders(t *testing.T) {
	s := openShop(t, 1)
	reader, bystander := s.workload("Deployment", "reader", "", readsTill), s.workload("Deployment", "bystander", "", readsDB)
	optedOut := annotated(s.workload("Deployment", "opted-out", "", readsTill), "fleet.atoll.dev/restart-on-config-change", "false")
	with := func(ok string, more ...wire.Manifest) wire.Bundle {
		b := judged(s.name, ok)
		b.Objects = append(append(b.Objects, reader, bystander, optedOut), more...)
		return b
	}
	s.applied(s.release(with("yes")))
	last, others := s.template(reader), s.template(bystander)+s.template(optedOut)
	expect := func(what string, rolled bool) {
		t.Helper()
		now := s.template(reader)
		if (now != last) != rolled || s.template(bystander)+s.template(optedOut) != others {
			t.Fatalf("%s: the reader went from %s to %s, the others have %s", what, last, now, s.template(bystander)+s.template(optedOut))
		}
		last = now
	}
	s.applied(s.release(with("yes, changed")))
	expect("changed data", true)
	s.applied(s.release(with("yes, changed", agenttest.ConfigMap(s.name, "unread", nil))))
	expect("another change", false)
	s.patch(agenttest.ConfigMap(s.name, "till", nil), "kubectl-edit", `{data: {ok: "yes, by hand"}}`)
	s.eventually("repaired", func() bool { return s.till() == "yes, changed" })
	expect("a drift repair", false)
	s.reports(s.release(with("no")), wire.StateRolledBack, "rule till")
	expect("a rollback, since any pod may have restarted with the bad data", true)
	keep := with("yes, again")
	keep.KeepPods = true
	s.applied(s.release(keep))
	expect("KeepPods", false)
}

// Earlier versions of atoll applied stringData as written, and marked nothing.
func TestSecretAppliedByAnEarlierVersion(t *testing.T) {
	s := openShop(t, 1)
	secret := func(keys string) wire.Manifest {
		return s.manifest(`{apiVersion: v1, kind: Secret, metadata: {name: db, namespace: NS, labels: {fleet.atoll.dev/app: pos}}, stringData: {%s}}`, keys)
	}
	reader := s.workload("Deployment", "reader", "", readsDB)
	s.create(agenttest.Namespace(s.name))
	for _, o := range []wire.Manifest{secret("password: swordfish, old: x, older: z"), reader} {
		client, name := s.resource(o)
		if _, err := client.Apply(t.Context(), name, &unstructured.Unstructured{Object: o}, metav1.ApplyOptions{FieldManager: "atoll-fleet"}); err != nil {
			t.Fatal(err)
		}
	}
	before := s.template(reader)
	s.applied(s.release(s.app(secret("password: swordfish, old: x, older: z"), reader)))
	s.applied(s.release(s.app(secret("password: swordfish, old: x, older: z"), reader, agenttest.ConfigMap(s.name, "unread", nil))))
	if now := s.template(reader); now != before {
		t.Fatalf("the pods were rolled: %s", now)
	}
	s.applied(s.release(s.app(secret("password: swordfish"), reader)))
	if got, want := s.field(secret(""), "data"), "map[password:"+base64.StdEncoding.EncodeToString([]byte("swordfish"))+"]"; got != want {
		t.Errorf("the Secret has %s", got)
	}
	if now := s.template(reader); !strings.Contains(now, "Secret/db@") {
		t.Errorf("the pods keep the removed keys: %s", now)
	}
}

// Only the app that owns the ConfigMap can take a bad value back.
func TestReadersInAnotherAppCount(t *testing.T) {
	s := openShop(t, 1)
	settings := func(vat string) wire.Bundle {
		b := bundle("base", agenttest.Namespace(s.name), agenttest.ConfigMap(s.name, "till", map[string]any{"ok": vat}))
		b.Progress.Deadline = 2 * time.Second
		return b
	}
	reader := s.workload("Deployment", "till", "", readsTill)
	unstructured.RemoveNestedField(reader, "metadata", "annotations")
	pos := bundle("pos", reader)
	pos.DependsOn = []string{"base"}
	d := s.release(settings("19"), pos)
	s.pods("till:1", 1)
	s.applied(d)
	s.reports(s.release(settings("bad"), pos), wire.StateRolledBack, "app pos reads ConfigMap/"+s.name+"/till")
	if template := s.template(reader); s.till() != "19" || !strings.Contains(template, "ConfigMap/till@") {
		t.Errorf("the ConfigMap has %s, the template is %s", s.till(), template)
	}
}
