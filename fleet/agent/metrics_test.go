package agent_test

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/agent/agenttest"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestMetricRules(t *testing.T) {
	s := openShop(t, 2)
	var counts atomic.Pointer[[2]int] // sold and refused
	var scrapes atomic.Int64
	counts.Store(&[2]int{7000, 3000})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		n := counts.Load()
		_, _ = fmt.Fprintf(w, "sales_total{result=\"sold\"} %d\nsales_total{result=\"refused\"} %d\n", n[0], n[1]) // the scraper notices
		scrapes.Add(1)
	}))
	defer server.Close()
	trade := func(sold, refused int) {
		seen := scrapes.Load()
		s.eventually("a baseline", func() bool { return scrapes.Load() > seen+1 })
		n := counts.Load()
		counts.Store(&[2]int{n[0] + sold, n[1] + refused})
	}
	says := func(state wire.State, text string) {
		t.Helper()
		s.eventually(text, func() bool {
			st, _ := s.hub.State(s.name, "pos")
			return st.State == state && strings.Contains(st.Text, text)
		})
	}
	till := func(version string, onBreach wire.OnBreach, port string) wire.Bundle {
		b := judged(s.name, version)
		b.Health = append(b.Health, wire.HealthRule{Name: "sales", Metrics: &wire.MetricRule{
			Namespace: s.name, Pods: "app=till", Port: port, Path: "/metrics", Max: 0.05, Period: 200 * time.Millisecond, MinEvents: 50,
			Ratio: &wire.MetricRatio{Bad: `sales_total{result="refused"}`, Total: "sales_total"}, OnBreach: onBreach,
		}})
		return b
	}
	receipts := func(text string) wire.Bundle {
		b := bundle("receipts", agenttest.ConfigMap(s.name, "receipts", map[string]any{"text": text}))
		b.DependsOn = []string{"pos"}
		return b
	}

	s.applied(s.hub.Push(t, s.name, nil, judged(s.name, "yes 0")))
	s.readyPod(server.Listener.Addr().(*net.TCPAddr))
	s.applied(s.hub.Push(t, s.name, nil, till("yes 1", wire.BreachRollback, "metrics"), receipts("at night")))
	says(wire.StateHealthy, "metrics pending: sales: waits for events, 0 of 50")
	trade(30, 0)
	says(wire.StateHealthy, "30 of 50")
	s.boxes[0].stop()
	s.boxes[0].leads.Store(0)
	s.boxes[1].leads.Store(2)
	trade(20, 0)
	says(wire.StateHealthy, "metrics passed: sales: 0 % of 50 events")

	s.hub.Push(t, s.name, nil, till("yes 2", wire.BreachHalt, "metrics"), receipts("at night"))
	says(wire.StateHealthy, "metrics pending")
	trade(40, 10)
	says(wire.StateDegraded, "metrics breached: sales: 20 % of 50 events, above the limit of 5 % (before: 0 % of 50 events)")
	if got := fmt.Sprint(s.boxes[1].Breaches(t.Context())); got != "map[pos:[sales: 20 % of 50 events]]" {
		t.Errorf("breaches for the verdict: %s", got)
	}
	d := s.hub.Push(t, s.name, nil, till("yes 2", wire.BreachHalt, "metrics"), receipts("during the breach"))
	s.applied(wire.Desired{Apps: d.Apps[1:]})

	s.hub.Push(t, s.name, nil, till("yes 3", wire.BreachRollback, "web"))
	says(wire.StateHealthy, "metrics unreadable: sales: a pod has no port named web")

	s.hub.Push(t, s.name, nil, till("yes 4", wire.BreachRollback, "metrics"))
	says(wire.StateHealthy, "metrics pending")
	trade(40, 10)
	says(wire.StateRolledBack, "rolled back: metrics breached: sales: 20 % of 50 events")
	if s.till() != "yes 1" {
		t.Errorf("the site runs %q, and not the last release that passed", s.till())
	}
	if got := s.boxes[1].Breaches(t.Context()); len(got) > 0 {
		t.Errorf("breaches after the rollback: %v", got)
	}
}

// readyPod creates a pod that claims to serve at an address. The test's API has no kubelet.
func (s *shop) readyPod(at *net.TCPAddr) {
	ctx, core := s.t.Context(), s.api.kube.CoreV1()
	_, err := core.ServiceAccounts(s.name).Create(ctx, &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Name: "default"}}, metav1.CreateOptions{})
	checktest.NoError(s.t, err)
	pod, err := core.Pods(s.name).Create(ctx, &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: "till", Labels: map[string]string{"app": "till"}},
		Spec: corev1.PodSpec{Containers: []corev1.Container{
			{Name: "till", Image: "till", Ports: []corev1.ContainerPort{{Name: "metrics", ContainerPort: int32(at.Port)}}},
		}},
	}, metav1.CreateOptions{})
	checktest.NoError(s.t, err)
	pod.Status.PodIP, pod.Status.Conditions = at.IP.String(), []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}
	_, err = core.Pods(s.name).UpdateStatus(ctx, pod, metav1.UpdateOptions{})
	checktest.NoError(s.t, err)
}
