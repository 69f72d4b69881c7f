package site_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// Volumes follow the site through growth, restarts and failures, with no command.
func TestVolumesFollowTheSite(t *testing.T) {
	tier.Soak(t, 5*time.Minute)
	const minute = time.Minute
	o := newOperator(t)
	all := o.site.Nodes()
	step := o.steps(t)

	step("one server has one copy, and two more get theirs", func(t *testing.T) {
		o.startAlone(t)
		o.apply(t, o.statefulSet("db", "replicated", ""), o.claim("web", "replicated", "32Mi", ""), o.deployment("web", "web", ""),
			o.class("now", ""), o.claim("spare", "now", "16Mi", ""))
		o.write(t, minute, "db", "alone")
		o.write(t, minute, "web", "alone")
		o.awaitVolume(t, minute, "data-db-0", api.Healthy, "n1 current")
		token := strings.TrimSpace(on(t, o.at, "atoll", "token", "site"))
		for _, n := range all[1:] {
			must(t, n.Configure(func(c *lab.Config) { c.Args = []string{"--token", token} }))
		}
		o.start(t, all[1:]...)
		o.awaitReady(t, 2*minute, all...)
		o.awaitVoters(t, minute, o.at, "n1", "n2", "n3")
		o.awaitHealthy(t, minute, "data-db-0")
		o.awaitHealthy(t, minute, "web")
		o.awaitHealthy(t, minute, "spare")
	})
	step("a volume takes writes while atoll is stopped", func(t *testing.T) {
		uid := o.kubectl(t, "get", "pod", "db-0", "-o", "jsonpath={.metadata.uid}")
		must(t, o.at.Stop(within(t, minute, "stopping atoll")))
		on(t, o.at, "sh", "-c", "echo stopped | dd conv=fsync of=$(echo /var/lib/kubelet/pods/"+uid+"/volumes/*csi/*/mount)/stopped")
		o.start(t, o.at)
		o.awaitReady(t, minute, o.at)
		o.read(t, minute, "db", "alone", "stopped")
		o.awaitHealthy(t, minute, "data-db-0")
		o.await(t, minute, "atoll kubectl get pod db-0 -o jsonpath='{.metadata.uid} {..restartCount}'", uid+" 0")
	})
	step("pods of a dead node write again elsewhere", func(t *testing.T) {
		o.avoid("n1")
		o.await(t, minute, "atoll kubectl get node n1 -o yaml", "freezes-after") // its promise to fence itself
		must(t, all[0].Kill(within(t, minute, "a power cut")))
		began := time.Now()
		for _, app := range []string{"db", "web"} {
			o.await(t, 2*minute, "sleep 1; atoll kubectl get pods -l app="+app+" -o wide | grep -v ' n1 '", "1/1")
			o.write(t, minute, app, "moved")
			t.Logf("%s writes again after %.0f s", app, time.Since(began).Seconds())
			o.read(t, minute, app, "alone", "moved")
		}
		o.awaitVolume(t, minute, "data-db-0", api.Degraded, "n1 unreachable, n2 current, n3 current")
		o.await(t, minute, "atoll status", "default/data-db-0", "default/spare", "are degraded: 2 of 3 copies are current; n1 does not answer")
	})
	step("a node that was off catches up, and deletes what was deleted", func(t *testing.T) {
		id := o.awaitVolume(t, minute, "spare", api.Degraded, "n1 unreachable, n2 current, n3 current").ID
		o.kubectl(t, "delete", "pvc", "spare")
		o.awaitCopy(t, o.at, id, false)
		o.start(t, all[0])
		o.awaitHealthy(t, 2*minute, "data-db-0")
		o.awaitCopy(t, all[0], id, false)
	})
	step("a rolling update does not take a volume from a live node", func(t *testing.T) {
		old := o.write(t, minute, "web", "second")
		o.avoid(old.node)
		o.kubectl(t, "patch", "deployment", "web", "-p", `{"spec":{"template":{"spec":{"nodeSelector":{"kubernetes.io/hostname":"`+o.at.Hostname()+`"}}}}}`)
		o.await(t, minute, "atoll kubectl get events", "while a pod on "+old.node+" uses it")
		if now := o.write(t, minute, "web", "third"); now != old {
			t.Fatalf("%v writes instead of %v", now, old)
		}
		o.kubectl(t, "patch", "deployment", "web", "-p", `{"spec":{"strategy":{"type":"Recreate","rollingUpdate":null}}}`)
		o.await(t, minute, "atoll kubectl rollout status deployment web --timeout 5s", "successfully")
		o.read(t, minute, "web", "alone", "second", "third")
		o.kubectl(t, "patch", "deployment", "web", "-p", `{"spec":{"template":{"spec":{"nodeSelector":null}}}}`)
	})
	step("a killed replicator leads to a new pod", func(t *testing.T) {
		p := o.write(t, minute, "db", "killed")
		on(t, o.node(p.node), "sh", "-c", "kill -9 $(grep -ls 'atoll-[r]eplicator' /proc/[0-9]*/cmdline | cut -d/ -f3)")
		o.await(t, minute, "atoll kubectl get events", "VolumeFailed")
		o.write(t, minute, "db", "again")
		o.read(t, minute, "db", "alone", "killed", "again")
	})
	step("all three lose power", func(t *testing.T) {
		must(t, o.lab.Kill(within(t, minute, "a power cut"), all...))
		o.start(t, all...)
		o.write(t, 3*minute, "db", "power")
		o.read(t, minute, "db", "alone", "stopped", "moved", "killed", "again", "power")
		o.awaitHealthy(t, minute, "data-db-0")
	})
}

// What a person does when two servers are lost.
func TestVolumesOfALastSurvivor(t *testing.T) {
	tier.Soak(t, 5*time.Minute)
	const minute = time.Minute
	o := newOperator(t)
	all := o.site.Nodes()
	n1, n2, n3 := all[0], all[1], all[2]
	o.start(t, all...)
	o.awaitReady(t, 2*minute, all...)
	step := o.steps(t)
	// writeAside stores a word in an app's volume on n1 without the API, and reports when that is acknowledged.
	writeAside := func(app, word string) <-chan error {
		done := make(chan error, 1)
		go func() {
			_, err := n1.Exec(t.Context(), "sh", "-c",
				fmt.Sprintf("echo %s | dd conv=fsync of=$(dirname /var/lib/kubelet/pods/*/volumes/*csi/*/mount/%s)/%[1]s", word, app))
			done <- err
		}()
		return done
	}
	awaitWrite := func(t *testing.T, done <-chan error) {
		t.Helper()
		select {
		case err := <-done:
			must(t, err)
		case <-time.After(patient(minute)):
			t.Fatal("the write is not acknowledged")
		}
	}
	var waiting <-chan error

	step("with one node lost, a till's own copy is the one that counts", func(t *testing.T) {
		o.apply(t, o.class("till", `parameters: {minimumCopies: "1"}`),
			o.claim("db", "replicated", "32Mi", ""), o.claim("till", "till", "32Mi", ""), o.claim("other", "till", "32Mi", ""))
		o.await(t, minute, "atoll kubectl get nodes -o name -l "+api.ServerLabel, "n1", "n2", "n3")
		for app, node := range map[string]string{"db": "n1", "till": "n1", "other": "n2"} {
			o.apply(t, o.deployment(app, app, o.prefer(node)))
		}
		for _, app := range []string{"db", "till", "other"} {
			o.write(t, minute, app, app)
			o.awaitHealthy(t, minute, app)
		}
		must(t, n3.Kill(within(t, minute, "a power cut")))
		for _, app := range []string{"db", "till", "other"} {
			o.write(t, minute, app, "two")
		}
		o.await(t, minute, "atoll volume list", "n3 unreachable")
	})
	step("with two lost, the till goes on, the rest stops, and the status says what to do", func(t *testing.T) {
		must(t, n2.Kill(within(t, minute, "a power cut")))
		waiting = writeAside("db", "waited")
		awaitWrite(t, writeAside("till", "one"))
		o.await(t, minute, "atoll status", "are unavailable: writes are stopped", "atoll member recover --last-survivor")
		t.Log(try(t, n1, "sh", "-c", "atoll status; atoll volume list"))
		if len(waiting) > 0 {
			t.Fatalf("with one copy left, a write has ended: %v", <-waiting)
		}
	})
	step("member recover covers the volumes whose copy here is current", func(t *testing.T) {
		must(t, n1.Stop(within(t, minute, "stopping atoll")))
		on(t, n1, "atoll", "member", "recover", "--last-survivor", "--yes")
		o.start(t, n1)
		o.awaitVolume(t, 2*minute, "db", api.Healthy, "n1 current")
		awaitWrite(t, waiting)
		o.write(t, minute, "db", "recovered")
		o.read(t, minute, "db", "db", "two", "waited", "recovered")
		o.read(t, minute, "till", "till", "two", "one")
	})
	step("the others wait for a person", func(t *testing.T) {
		o.await(t, 2*minute, "atoll status", "only the copy on n2 has every acknowledged write", "atoll volume recover default/other")
		o.await(t, minute, "atoll volume reset default/db --yes", "not lost")
		on(t, n1, "atoll", "volume", "recover", "default/other", "--yes")
		o.read(t, 2*minute, "other", "other")
	})
	step("a blank node and a returning one are refilled", func(t *testing.T) {
		must(t, n2.Blank(within(t, minute, "a new machine")))
		o.start(t, n2, n3)
		for _, app := range []string{"db", "till", "other"} {
			o.awaitHealthy(t, 3*minute, app)
		}
	})
}
