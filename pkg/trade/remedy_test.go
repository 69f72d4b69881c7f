package trade_test

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/internal/contract/owner"
	"github.com/atollhq/atoll/pkg/network/podprobe"
	"github.com/atollhq/atoll/pkg/trade"
)

func TestARemedyFitsItsCause(t *testing.T) {
	type change = func(*trade.Facts)
	till := func(reason string, restarts int32) change {
		return func(f *trade.Facts) {
			container := corev1.ContainerStatus{RestartCount: restarts}
			if reason != "" {
				container.State.Waiting = &corev1.ContainerStateWaiting{Reason: reason}
			}
			pod := corev1.Pod{Namespace: "shop", Name: "till-0", Spec: corev1.PodSpec{NodeName: "n2"}}
			pod.Status.ContainerStatuses = []corev1.ContainerStatus{container}
			meta := &metav1.ObjectMeta{Namespace: "shop", Name: "till", Labels: map[string]string{owner.AppLabel: "pos", trade.NeedLabel: "true"}}
			w := trade.Workload{Kind: "Deployment", Meta: meta, Replicas: 1, Selector: &metav1.LabelSelector{}, Template: &metav1.ObjectMeta{}}
			f.Apps[3] = trade.Apps([]trade.Workload{w}, []corev1.Pod{pod}, func(*corev1.Pod) string { return reason })[0]
		}
	}
	released := func(apps ...string) change { return func(f *trade.Facts) { f.Released = apps } }
	down := func(node string) change { return func(f *trade.Facts) { f.NodesDown = []string{node} } }
	fails := func(f *trade.Facts) { f.Checks[0].Outcome = trade.Fails }
	breaches := func(f *trade.Facts) { f.Breaches = map[string][]string{"pos": {"errors"}} }
	probe := func(fault podprobe.Fault, firewalls ...string) change {
		return func(f *trade.Facts) {
			f.PodNetwork = trade.PodNetwork{Faults: map[string]podprobe.Fault{"n1": fault}, Firewalls: map[string][]string{"n1": firewalls}}
		}
	}
	for _, row := range []struct {
		name           string
		changes        []change
		says           string
		undo, firewall bool
	}{
		{name: "a crash", changes: []change{till("CrashLoopBackOff", 3)}, says: "logs --previous deployment/till"},
		{name: "a crash after its release", changes: []change{till("CrashLoopBackOff", 3), released("pos")}, says: "changed pos", undo: true},
		{name: "a crash after another app's release", changes: []change{till("CrashLoopBackOff", 3), released("signs")}, says: "logs"},
		{name: "a missing image", changes: []change{till("ImagePullBackOff", 0)}, says: "image"},
		{name: "a missing Secret", changes: []change{till("CreateContainerConfigError", 0)}, says: "create the object"},
		{name: "never created", changes: []change{till("CreateContainerError", 0), released("pos")}, says: "describe", undo: true},
		{name: "not created again after a boot", changes: []change{till("CreateContainerError", 1), released("pos")}, says: "delete its pod till-0"},
		{name: "a volume is not mounted", changes: []change{till("ContainerCreating", 0)}, says: "describe pod/till-0"},
		{name: "not ready", changes: []change{till("", 0)}, says: "are not ready"},
		{name: "on a dead node", changes: []change{till("", 0), down("n2"), released("pos")}, says: "n2, which is down"},
		{name: "beside a dead node", changes: []change{till("", 0), down("n3")}, says: "are not ready"},
		{name: "a check", changes: []change{fails}, says: "read the log"},
		{name: "a check after a release", changes: []change{fails, released("signs")}, says: "changed signs", undo: true},
		{name: "a check after a node's death", changes: []change{fails, down("n3")}, says: "wait for an answer from n3"},
		{name: "a check of a stopped app", changes: []change{fails, till("CreateContainerError", 1), released("pos")}, says: "delete its pod"},
		{name: "a breach", changes: []change{breaches}, says: "services that it calls"},
		{name: "a breach after a release", changes: []change{breaches, released("pos")}, says: "changed pos", undo: true},
		{name: "lost test packets", changes: []change{probe(podprobe.Fault{DNS: true})}, says: "test packets get no answer"},
		{name: "lost beside a firewall", changes: []change{probe(podprobe.Fault{DNS: true}, "table inet filter")}, says: "inet filter", firewall: true},
		{name: "a firewall's rules", changes: []change{probe(podprobe.Fault{Firewall: true})}, says: "on n1", firewall: true},
	} {
		f := shop()
		for _, apply := range row.changes {
			apply(&f)
		}
		reasons := trade.Decide(f).Reasons
		if len(reasons) == 0 || (row.undo && !f.WantsReleases()) {
			t.Errorf("%s: no reason, or no releases are asked for", row.name)
		}
		for _, r := range reasons {
			if !strings.Contains(r.Remedy, row.says) || strings.Contains(r.Remedy, "undo") != row.undo || strings.Contains(r.Remedy, "firewall") != row.firewall {
				t.Errorf("%s: %s: %s", row.name, r.Cause, r.Remedy)
			}
		}
	}
}
