package preflight

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	dryRunsAtOnce = 4
	// A refusal can end without a visible change, as when a webhook's server returns.
	maxRefusalAge = 5 * time.Minute
	// exceeded begins the answer of the last admission plugin, so all others have admitted the pod.
	exceeded = "exceeded quota: "
)

// answer is the result of a workload's last dry run.
type answer struct {
	inputs    string // digest of everything visible that the result depends on
	refusal   string // "" if the pod is admitted
	undecided bool
	since, at time.Time // of the first and the last dry run with this result
}

// due spaces the dry runs out while nothing changes. The second follows soon, because admission may not have loaded a
// new policy at the first.
func (a answer) due(now time.Time, maxAge time.Duration) bool {
	if a.undecided || a.refused() {
		return now.Sub(a.at) >= min(a.at.Sub(a.since), maxRefusalAge, maxAge)
	}
	return now.Sub(a.at) >= min(30*min(a.at.Sub(a.since), maxAge), maxAge)
}

func (a answer) refused() bool { return a.refusal != "" && !strings.HasPrefix(a.refusal, exceeded) }

func (s *scan) checkAdmission(ctx context.Context, maxAge time.Duration) {
	asked := slices.DeleteFunc(slices.Clone(s.workloads), func(w *workload) bool { return w.template == nil || w.lacking })
	answers, short, used := make([]answer, len(asked)), make([][]shortage, len(asked)), s.lastingUse()
	var g errgroup.Group
	g.SetLimit(dryRunsAtOnce)
	for i, w := range asked {
		n := s.namespaces[w.meta.Namespace]
		short[i] = n.shortages(w, used[w.meta.Namespace])
		inputs := digest(s.Stamps[w.object].Version, w.running(), n.versions, s.policies, short[i])
		g.Go(func() error {
			answers[i] = s.ask(ctx, w, inputs, maxAge)
			return nil
		})
	}
	_ = g.Wait() // errors are in the answers
	for i, w := range asked {
		s.judge(w, answers[i], short[i])
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.answers, func(o Object, _ answer) bool { return s.Stamps[o] == Stamp{} })
}

func (s *scan) judge(w *workload, a answer, short []shortage) {
	id, namespace := string(w.object)+" admission", w.meta.Namespace
	confirmed := slices.IndexFunc(short, func(q shortage) bool {
		return (a.refusal != "" && !q.Scoped) || strings.HasPrefix(a.refusal, exceeded+q.Quota+",")
	})
	switch {
	case a.undecided:
		s.Undecided = append(s.Undecided, id)
	case a.refused():
		s.add(w, Trouble{
			ID: id, Causes: s.behind(a.refusal, namespace), Text: fmt.Sprintf("a new pod of %s is refused: %s", w.object, a.refusal),
			Remedy: fmt.Sprintf("change %s so that its pods are admitted, or relax the rule that refuses them", w.object),
		})
	case confirmed >= 0:
		quota := ObjectOf("ResourceQuota", namespace, short[confirmed].Quota)
		s.add(w, Trouble{
			ID: id, Causes: []Object{quota, ObjectOf("LimitRange", namespace, "")},
			Text:   fmt.Sprintf("a replaced pod of %s would exceed %s: %s", w.object, quota, short[confirmed].Text),
			Remedy: "raise the quota, or lower the resources or replicas of the workloads in namespace " + namespace,
		})
	}
}

func (c *Checker) ask(ctx context.Context, w *workload, inputs string, maxAge time.Duration) answer {
	c.mu.Lock()
	last := c.answers[w.object]
	c.mu.Unlock()
	now := time.Now()
	if last.inputs == inputs && !last.due(now, maxAge) {
		return last
	}
	refusal, decided := c.dryRun(ctx, w)
	a := answer{inputs: inputs, refusal: refusal, undecided: !decided, since: now, at: now}
	if last.inputs == inputs && !decided { // a caller in a hurry cannot wait for a slow webhook
		a.refusal, a.undecided = last.refusal, last.undecided
	}
	if !decided && ctx.Err() != nil {
		return a
	}
	if last.inputs == inputs && last.refused() == a.refused() {
		a.since = last.since
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.answers[w.object] = a
	return a
}

func (c *Checker) dryRun(ctx context.Context, w *workload) (refusal string, decided bool) {
	pod := w.nextPod()
	_, err := c.kube.CoreV1().Pods(w.meta.Namespace).Create(ctx, pod, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
	if err == nil || apierrors.IsAlreadyExists(err) { // the name is checked after admission
		return "", true
	}
	text := strings.TrimPrefix(err.Error(), fmt.Sprintf("pods %q is forbidden: ", pod.Name))
	has := func(part string) bool { return strings.Contains(text, part) }
	deadline, limited := ctx.Deadline()
	switch {
	case has("status unknown for quota"), has("not yet ready to handle request"), limited && time.Until(deadline) <= 0:
		return "", false
	case has("does not support dry run"), has(`serviceaccount "default" not found`),
		apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause):
		return "", true // these say nothing about the workload
	case apierrors.IsForbidden(err), apierrors.IsInvalid(err), has(`webhook "`), has("denied request"):
		return text, true
	}
	return "", false
}

// nextPod is what the controller would create. Policies and webhooks may read the name, the owner and the labels that
// a controller adds, so these come from an existing pod.
func (w *workload) nextPod() *corev1.Pod {
	pod := &corev1.Pod{Spec: w.template.Spec}
	pod.Name, pod.Labels, pod.Annotations = w.meta.Name, map[string]string{}, w.template.Annotations
	maps.Copy(pod.Labels, w.template.Labels)
	if len(w.pods) == 0 {
		return pod
	}
	old := w.pods[0]
	pod.Name, pod.GenerateName, pod.OwnerReferences = old.Name, old.GenerateName, old.OwnerReferences
	for _, key := range []string{
		"pod-template-hash", "controller-revision-hash", "statefulset.kubernetes.io/pod-name", "apps.kubernetes.io/pod-index",
	} {
		if value, set := old.Labels[key]; set {
			pod.Labels[key] = value
		}
	}
	return pod
}
