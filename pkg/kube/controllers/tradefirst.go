package controllers

import (
	"context"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/klog/v2"
	extenderv1 "k8s.io/kube-scheduler/extender/v1"
	fwk "k8s.io/kube-scheduler/framework"
	"k8s.io/kubernetes/pkg/scheduler/apis/config"
	"k8s.io/kubernetes/pkg/scheduler/framework/plugins/defaultpreemption"
	"k8s.io/kubernetes/pkg/scheduler/framework/plugins/feature"
	"k8s.io/kubernetes/pkg/scheduler/framework/preemption"
	"k8s.io/utils/ptr"
)

const (
	tradeFirstName = "AtollTradeFirst"
	// victimGraceSeconds bounds how long a victim keeps the shop closed. A team may ask for an hour.
	victimGraceSeconds = 30
	retryNeededEvery   = 5 * time.Second
)

// tradeFirst is a scheduler plugin that lets pods that are needed to trade preempt others without a PriorityClass. It
// runs when upstream's preemption has found nothing, and repeats that with ranks in place of the victims' priorities.
//
// Nothing is stored. A priority from admission would be immutable: a database that started before the upgrade or before
// its label would rank below a new till, and every surge pod of a rolling update would preempt.
type tradeFirst struct {
	handle     fwk.Handle
	upstream   *defaultpreemption.DefaultPreemption
	workloads  workloadIndex
	fillCaches func()
}

var _ fwk.PostFilterPlugin = (*tradeFirst)(nil)

func newTradeFirst(ctx context.Context, _ runtime.Object, handle fwk.Handle) (fwk.Plugin, error) {
	// Without features, victims are deleted within the scheduling cycle, so the plugin needs no queue gate.
	args := &config.DefaultPreemptionArgs{MinCandidateNodesPercentage: 100}
	upstream, err := defaultpreemption.New(ctx, args, handle, feature.Features{})
	if err != nil {
		return nil, err
	}
	caches, fill := newWorkloadCaches(ctx, handle.ClientSet())
	namespaces := handle.SharedInformerFactory().Core().V1().Namespaces().Lister()
	p := &tradeFirst{handle: handle, upstream: upstream, workloads: workloadIndex{caches, namespaces}, fillCaches: fill}
	preempt := upstream.Executor.PreemptPod
	upstream.Executor.PreemptPod = func(
		ctx context.Context, c preemption.Candidate, by preemption.ExecutorPreemptor, victim *corev1.Pod, plugin string,
	) (bool, error) {
		if err := p.limitGrace(ctx, victim); err != nil {
			return false, err
		}
		return preempt(ctx, c, by, victim, plugin)
	}
	go wait.UntilWithContext(ctx, p.retryNeeded, retryNeededEvery)
	return p, nil
}

func (*tradeFirst) Name() string { return tradeFirstName }

func (p *tradeFirst) PostFilter(
	ctx context.Context, state fwk.CycleState, pod *corev1.Pod, rejections fwk.NodeToStatusReader,
) (*fwk.PostFilterResult, *fwk.Status) {
	p.fillCaches()
	if !p.workloads.mayPreempt(pod) {
		return nil, fwk.NewStatus(fwk.Unschedulable)
	}
	nodes, err := p.handle.SnapshotSharedLister().NodeInfos().List()
	if err != nil {
		return nil, fwk.AsStatus(err)
	}
	site := p.occupancy(nodes)
	limit, refusal := site.limitFor(p.workloads.describe(pod))
	ranked := rankedPreemption{p.upstream, site.victims(limit, time.Now())}
	result, status := preemption.NewEvaluator(tradeFirstName, p.handle, ranked, p.upstream.Executor).Preempt(ctx, state, pod, rejections)
	if status.IsRejected() {
		return nil, fwk.NewStatus(fwk.Unschedulable, "needed to trade, but "+refusal)
	}
	return result, status
}

func (p *tradeFirst) occupancy(nodes []fwk.NodeInfo) (site occupancy) {
	unready := func(c corev1.NodeCondition) bool {
		return c.Type == corev1.NodeReady && c.Status != corev1.ConditionTrue
	}
	for _, info := range nodes {
		node := info.Node()
		down := slices.ContainsFunc(node.Status.Conditions, unready)
		site.nodeMissing = site.nodeMissing || down || node.Spec.Unschedulable
		if down {
			continue
		}
		for _, pod := range info.GetPods() {
			site.assigned = append(site.assigned, p.workloads.describe(pod.GetPod()))
		}
		for _, pod := range p.handle.NominatedPodsForNode(node.Name) {
			site.nominated = append(site.nominated, p.workloads.describe(pod.GetPod()))
		}
	}
	return site
}

// limitGrace deletes a victim with a long grace period ahead of upstream, whose deletion cannot lengthen the period.
func (p *tradeFirst) limitGrace(ctx context.Context, victim *corev1.Pod) error {
	if ptr.Deref(victim.Spec.TerminationGracePeriodSeconds, 0) <= victimGraceSeconds {
		return nil
	}
	options := metav1.NewPreconditionDeleteOptions(string(victim.UID))
	options.GracePeriodSeconds = new(int64(victimGraceSeconds))
	err := p.handle.ClientSet().CoreV1().Pods(victim.Namespace).Delete(ctx, victim.Name, *options)
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("preempt pod %s: %w", klog.KObj(victim), err)
	}
	return nil
}

// retryNeeded exists because ranks change without an event that upstream's queue reacts to, as when a workload gets a
// label or a second pod. The queue's own retry comes after five minutes.
func (p *tradeFirst) retryNeeded(ctx context.Context) {
	pods, _ := p.upstream.Evaluator.PodLister.List(labels.Everything()) // listing a cache does not fail
	rejected := func(c corev1.PodCondition) bool { return c.Reason == corev1.PodReasonUnschedulable }
	for _, pod := range pods {
		if pod.Spec.NodeName == "" && slices.ContainsFunc(pod.Status.Conditions, rejected) && p.workloads.mayPreempt(pod) {
			p.handle.Activate(klog.FromContext(ctx), map[string]*corev1.Pod{pod.Name: pod})
		}
	}
}

// rankedPreemption is upstream's preemption among the pods in ranks.
type rankedPreemption struct {
	preemption.Interface
	ranks map[types.UID]rank
}

type rankedVictim struct {
	preemption.Victim
	rank rank
}

// Priority is below the preemptor's, which is 0.
func (v rankedVictim) Priority() int32 { return int32(v.rank - protected) }

func (r rankedPreemption) SelectVictimsOnNode(
	ctx context.Context, state fwk.CycleState, pod *corev1.Pod, node fwk.NodeInfo,
	all []*preemption.DomainVictim, budgets []*policyv1.PodDisruptionBudget,
) ([]*corev1.Pod, int, *fwk.Status) {
	var eligible []*preemption.DomainVictim
	for _, victim := range all {
		if rank, ok := r.ranks[victim.Pods()[0].GetPod().UID]; ok {
			ranked := *victim
			ranked.Victim = rankedVictim{victim.Victim, rank}
			eligible = append(eligible, &ranked)
		}
	}
	return r.Interface.SelectVictimsOnNode(ctx, state, pod, node, eligible, budgets)
}

// OrderedScoreFuncs prefers the node whose first victim, the most important one, ranks lowest. So a pod that waits for
// its victims chooses them again, which restores the nomination that upstream's plugin has just cleared.
func (r rankedPreemption) OrderedScoreFuncs(_ context.Context, victims map[string]*extenderv1.Victims) []func(string) int64 {
	return []func(string) int64{
		func(node string) int64 { return -int64(r.ranks[victims[node].Pods[0].UID]) },
		func(node string) int64 { return -victims[node].NumPDBViolations },
		func(node string) int64 { return -int64(len(victims[node].Pods)) },
	}
}
