package agent_test

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/agent/probation"
	"github.com/atollhq/atoll/fleet/api/wire"
)

func TestPutBackIsWhatRan(t *testing.T) {
	r := newWorkerRig(t)
	const template = `  password: {{ randAlphaNum 20 | quote }}
  revision: "{{ .Release.Revision }}"
  found: {{ dig "data" "version" "none" (lookup "v1" "Secret" .Release.Namespace "db") }}
  version: v`
	rendering := func() string {
		r.reaches(probation.Started)
		return fmt.Sprintf("%s", r.secret(r.name, "db").Data)
	}
	var apps []*wire.App
	var ran []string
	for _, version := range []string{"1", "2", "3"} {
		b, _ := r.chart(template+version, "unused: value")
		b.Chart.Values = nil // the rig has no key for secrets
		apps = append(apps, r.push(b))
		ran = append(ran, rendering())
	}
	r.takeBack(apps[0])
	back := rendering()
	r.powerCut()
	r.putBack()
	if forward := rendering(); back != ran[0] || forward != ran[2] {
		t.Errorf("the site ran %s, went back to %s and forward to %s", ran, back, forward)
	}
}

func TestPutBackDeletesAllButData(t *testing.T) {
	r := newWorkerRig(t)
	dropped := r.object("v1 PersistentVolumeClaim", "old", "spec: {"+claimSpec+"}")
	release := func(version, mode string, more ...wire.Manifest) *wire.App {
		class, claim := r.claim(mode, "1Gi")
		b := r.withHooks(version)
		b.Guards = wire.Guards{AllowDelete: []string{"PersistentVolumeClaim"}, MaxDeletePercent: 1}
		return r.push(b, append(more, class, annotated(claim, force, "enabled"))...)
	}
	deleted := func(claim wire.Manifest) { // the tests have no controller for the claims' finalizer
		r.eventually("the claim is deleted", func() bool { return r.live(claim).GetDeletionTimestamp() != nil })
		r.patch(claim, "test", "{metadata: {finalizers: null}}")
	}
	_, recreated := r.claim("ReadWriteOnce", "1Gi")
	a, b := r.object("v1 ConfigMap", "a", ""), r.object("v1 ConfigMap", "b", "")
	first := release("1", "ReadWriteOnce", a, b, dropped)
	r.serves("1")
	release("2", "ReadWriteMany", a, b)
	deleted(recreated)
	deleted(dropped)
	r.serves("2")
	release("3", "ReadWriteMany", a)
	r.serves("3")
	release("4", "ReadWriteMany")
	r.serves("4")
	recreatedUID := r.live(recreated).GetUID()
	r.takeBack(first)
	r.serves("1")
	droppedUID := r.live(dropped).GetUID()
	r.putBack()
	r.serves("4")
	r.powerCut()
	r.serves("4")
	r.exists(false, a, b)
	untouched(t, r.live(recreated), recreatedUID)
	untouched(t, r.live(dropped), droppedUID)
}

func TestPutBackOutlastsAnOutsideOutage(t *testing.T) {
	r := newWorkerRig(t)
	first := r.push(r.runs("1", time.Minute))
	r.pods("till:1", 1)
	r.says(wire.StateHealthy, "")
	r.closed.Store(true)
	r.push(r.runs("2", 2*time.Second))
	r.pods("till:2", 0)
	r.pods("till:1", 0) // the app's own rollback does not help
	r.reaches(probation.Blocked)
	for range 2 {
		r.takeBack(first)
		r.says(wire.StateProgressing, "Deployment")
		r.putBack()
		r.pods("till:2", 0)
		r.powerCut()
		r.reaches(probation.Blocked) // past the deadline
		if st, _ := r.states.Of(r.name); st.State != wire.StateProgressing || r.image() != "till:2" {
			t.Fatalf("%s runs: %+v", r.image(), st)
		}
	}
	r.pods("till:2", 1)
	r.says(wire.StateHealthy, "")

	// At a shop that trades, the deadline holds again.
	r.pods("till:2", 0)
	r.closed.Store(false)
	r.pods("till:1", 1)
	r.reaches(probation.Withdrawn)
}

func TestPutBackOutlastsAnApplyBeyondItsDeadline(t *testing.T) {
	r := newWorkerRig(t)
	first := r.push(r.runs("1", time.Minute))
	r.pods("till:1", 1)
	r.says(wire.StateHealthy, "")
	r.closed.Store(true)
	r.push(r.runs("2", time.Nanosecond))
	r.says(wire.StateProgressing, "rolling back")
	r.takeBack(first)
	r.pods("till:1", 1)
	r.says(wire.StateHealthy, "")
	r.putBack()
	r.reaches(probation.Blocked)
	r.pods("till:2", 1)
	r.says(wire.StateHealthy, "")
}

func TestPutBackKeepsItsMetricRules(t *testing.T) {
	r := newWorkerRig(t)
	var perScrape, refused atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = fmt.Fprintf(w, "sales_total{result=\"refused\"} %d\n", refused.Add(perScrape.Load())) // the scraper notices
	}))
	defer server.Close()
	first := r.push(r.withHooks("1"))
	r.serves("1")
	r.readyPod(server.Listener.Addr().(*net.TCPAddr))
	b := r.withHooks("2")
	b.Health = []wire.HealthRule{{Name: "sales", Metrics: &wire.MetricRule{
		Namespace: r.name, Pods: "app=till", Port: "metrics", Path: "/metrics", Max: 0.05, Period: 200 * time.Millisecond, MinEvents: 50,
		Ratio: &wire.MetricRatio{Bad: `sales_total{result="refused"}`, Total: "sales_total"}, OnBreach: wire.BreachRollback,
	}}}
	r.push(b)
	r.serves("2")
	r.takeBack(first)
	r.serves("1")
	r.putBack()
	r.serves("2")
	perScrape.Store(50)
	r.says(wire.StateRolledBack, "metrics breached")
}

func TestTakeBackThatCrashesIsBlocked(t *testing.T) {
	r := newWorkerRig(t)
	b := r.runs("1", time.Hour)
	first := r.push(b)
	r.pods("till:1", 1)
	r.says(wire.StateHealthy, "")
	r.push(r.runs("2", time.Hour))
	if got := r.facts().Phase; got != probation.Starting {
		t.Fatalf("a release that was just activated has the phase %d", got)
	}
	r.serviceAccount()
	crash := func(revision string) {
		set := annotated(r.workload("ReplicaSet", "till-"+revision, "", ""), "deployment.kubernetes.io/revision", revision)
		r.create(set)
		pod := r.manifest(`{apiVersion: v1, kind: Pod, spec: {containers: [{name: till, image: till}]}, metadata: {name: till-%s, namespace: NS,
  labels: {app: till}, ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: till-%[1]s, uid: %s, controller: true}]}}`,
			revision, r.live(set).GetUID())
		r.create(pod)
		r.patch(pod, "kubelet", `{status: {containerStatuses: [{name: till, state: {terminated: {exitCode: 1, reason: Error}}}]}}`, "status")
	}
	r.pods("till:2", 1)
	crash("2")
	r.patch(b.Objects[1], "controller", `{metadata: {annotations: {deployment.kubernetes.io/revision: "3"}}}`)
	r.takeBack(first)
	r.pods("till:1", 0)
	r.eventually("the suspect's pod does not count", func() bool {
		facts := r.facts()
		return facts.Phase == probation.Starting && facts.Interrupts
	})
	crash("3")
	r.reaches(probation.Blocked)
}
