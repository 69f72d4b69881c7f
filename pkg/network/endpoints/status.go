package endpoints

import (
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/kubectl/pkg/util/podutils"

	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

// reportAfter keeps a restart and a slow write out of the status.
const reportAfter = 10 * time.Second

// Problems reports what this node cannot route to while writes fail.
func (v *View) Problems() (problems []error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	add := func(err error, try string) { problems = append(problems, remedy.Wrap(err, "%s", try)) }
	if v.listenErr != nil {
		add(fmt.Errorf("without quorum, other nodes cannot learn which pods are ready here: %w", v.listenErr),
			fmt.Sprintf("stop the program that holds TCP port %d (`ss -ltnp` names it)", v.port))
	}
	if since := v.heartbeat.failingSince; since.IsZero() || time.Since(since) < reportAfter {
		return problems
	}
	if nodes := v.observed.unreachable(); len(nodes) > 0 {
		add(fmt.Errorf("this node sends no traffic to the pods of unreachable nodes: %s", prose.Some(nodes, 10)),
			"switch those nodes on and check their cables; their pods cannot move while nothing can be written")
	}
	if nodes := v.observed.names(func(s nodeState) bool { return s.stopped }); len(nodes) > 0 {
		add(fmt.Errorf("these nodes are on but report no pods, so they get traffic only as a last resort: %s", prose.Some(nodes, 10)),
			"run `sudo atoll status` on them")
	}
	if len(v.unserved) > 0 {
		add(fmt.Errorf("these Services have no ready pod that this node can reach: %s", prose.Some(v.unserved, 10)),
			"bring the other nodes back, or recover quorum so that the pods can start here")
	}
	if v.kubeletErr != nil {
		add(fmt.Errorf("traffic to this node's pods follows their stored readiness: %w", v.kubeletErr),
			"wait for the kubelet to start, and do not turn off its feature gate PodsAPI")
	}
	return problems
}

// CorrectPods sets the Ready condition of stored pods, in place, to what this node observes. It changes nothing while
// writes work, or if v is nil.
func (v *View) CorrectPods(pods []corev1.Pod) {
	if v == nil {
		return
	}
	v.mu.Lock()
	observed, since := v.observed, v.since
	v.mu.Unlock()
	for i := range pods {
		pod := &pods[i]
		state, known := observed.pod(pod)
		if !known || state.Ready == podutils.IsPodReady(pod) {
			continue
		}
		if readyCondition(pod) == nil {
			pod.Status.Conditions = append(pod.Status.Conditions, corev1.PodCondition{Type: corev1.PodReady})
		}
		c := readyCondition(pod)
		c.Status, c.LastTransitionTime = corev1.ConditionFalse, metav1.NewTime(since)
		if state.Ready {
			c.Status, pod.Status.Phase = corev1.ConditionTrue, corev1.PodRunning
		}
	}
}
