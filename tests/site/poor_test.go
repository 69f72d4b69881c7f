package site_test

import (
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// A LAN that loses 5 % and stutters for minutes moves no pod, and nobody else leads. It takes long, so it runs with ATOLL_SOAK only.
func TestPoorLANEvictsNothing(t *testing.T) {
	tier.Soak(t, 4*time.Minute)
	s := newShop(t, 3, lab.Options{Images: archives(t)})
	all := s.site.Nodes()
	n1 := all[0]
	s.start(t, all...)
	s.awaitReady(t, 90*time.Second, all...)
	apply(t, n1, deployment("web", 3), statefulSet("queue", 3))
	awaitPods(t, 60*time.Second, n1, "web", 3, all...)
	awaitPods(t, 60*time.Second, n1, "queue", 3, all...)
	uids := func() string {
		return try(t, n1, "atoll", "kubectl", "get", "pods", "-o", `jsonpath={range .items[*]}{.metadata.uid} {.spec.nodeName}{"\n"}{end}`)
	}
	before, elected := uids(), elections(t, all)
	poor := lab.Quality{Loss: 0.05, Delay: 20 * time.Millisecond, Jitter: 20 * time.Millisecond}
	must(t, s.site.ShapeLAN(lab.Shape{To: poor, From: poor}))
	asked, unanswered := 0, 0
	for until := time.Now().Add(3 * time.Minute); time.Now().Before(until); asked++ {
		taints, err := n1.Exec(within(t, 60*time.Second, "nodes"), "atoll", "kubectl", "get", "nodes", "-o", `jsonpath={range .items[*]}{.spec.taints[*].key}{"\n"}{end}`)
		if err != nil { // a connection may break; that is no taint
			t.Log(err)
			unanswered++
			continue
		}
		if strings.TrimSpace(taints) != "" {
			t.Fatalf("nodes have taints: %s", taints)
		}
	}
	t.Logf("asked %d times, %d of them without an answer", asked, unanswered)
	if unanswered > asked/4 {
		t.Error("the API is hardly of use")
	}
	if now := elections(t, all); now != elected {
		t.Errorf("%d elections were won meanwhile", now-elected)
	}
	must(t, s.site.HealLAN())
	if after := uids(); after != before || after == "" {
		t.Errorf("the pods are %s, they were %s", after, before)
	}
}

// elections counts those that boxes have won, by their logs.
func elections(t *testing.T, boxes []*lab.Node) (count int) {
	t.Helper()
	for _, n := range boxes {
		text, err := n.Logs()
		must(t, err)
		for line := range strings.Lines(text) {
			if strings.Contains(line, "datastore leader elected") && strings.Contains(line, "self=true") {
				count++
			}
		}
	}
	return count
}
