package controllers

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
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

	"github.com/atollhq/atoll/pkg/failover/fitness/unfit"
	"github.com/atollhq/atoll/pkg/trade/needed"
)

const (
	tradeFirstName   = "AtollTradeFirst"
	retryNeededEvery = 5 * time.Second
)

// tradeFirst is a scheduler plugin that lets pods that are needed to trade preempt others without a PriorityClass. It
// runs when upstream's preemption has found nothing, and repeats that with ranks in place of the victims' priorities.
//
// Nothing is stored. A priority from admission would be immutable: a database that started before the upgrade or before
// its label would rank below a new till, and every surge pod of a rolling update would preempt.
type tradeFirst struct {
	handle     fwk.Handle
	upstream   *defaultpreemption.DefaultPreemption
	index      *needed.Index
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
	p := &tradeFirst{handle: handle, upstream: upstream, index: needed.New(handle.ClientSet(), handle.SharedInformerFactory().Core().V1())}
	// A site where everything fits watches nothing. Other pods wait while the caches fill, so the wait is short.
	p.fillCaches = sync.OnceFunc(func() { p.index.Start(ctx, 500*time.Millisecond) })
	preempt := upstream.Executor.PreemptPod
	upstream.Executor.PreemptPod = func(
		ctx context.Context, c preemption.Candidate, by preemption.ExecutorPreemptor, victim *corev1.Pod, plugin string,
	) (bool, error) {
		untracked, err := p.untrackJobPod(ctx, victim)
		if err != nil {
			return false, err
		}
		inMemory, err := false, p.limitGrace(ctx, victim)
		if err == nil {
			inMemory, err = preempt(ctx, c, by, victim, plugin)
		}
		if pod := by.Pods()[by.GetName()]; webhookUnreachable(err) && p.index.BacksWebhook(pod) {
			inMemory, err = false, p.requestEviction(ctx, victim, pod)
		}
		if untracked && (err != nil || inMemory) { // the pod lives on
			err = errors.Join(err, p.trackJobPod(ctx, victim))
		}
		return inMemory, err
	}
	go wait.UntilWithContext(ctx, p.retryNeeded, retryNeededEvery)
	return p, nil
}

func (*tradeFirst) Name() string { return tradeFirstName }

func (p *tradeFirst) PostFilter(
	ctx context.Context, state fwk.CycleState, pod *corev1.Pod, rejections fwk.NodeToStatusReader,
) (*fwk.PostFilterResult, *fwk.Status) {
	p.fillCaches()
	if !p.mayPreempt(pod) {
		return nil, fwk.NewStatus(fwk.Unschedulable)
	}
	nodes, err := p.handle.SnapshotSharedLister().NodeInfos().List()
	if err != nil {
		return nil, fwk.AsStatus(err)
	}
	site := p.occupancy(nodes)
	limit, refusal := site.limitFor(p.describe(pod))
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
		site.nodeMissing = site.nodeMissing || down || node.Spec.Unschedulable || unfit.Aside(node)
		if down {
			continue
		}
		for _, pod := range info.GetPods() {
			site.assigned = append(site.assigned, p.describe(pod.GetPod()))
		}
		for _, pod := range p.handle.NominatedPodsForNode(node.Name) {
			site.nominated = append(site.nominated, p.describe(pod.GetPod()))
		}
	}
	return site
}

// limitGrace deletes a victim with a long grace period ahead of upstream, whose deletion cannot lengthen the period.
func (p *tradeFirst) limitGrace(ctx context.Context, victim *corev1.Pod) error {
	if ptr.Deref(victim.Spec.TerminationGracePeriodSeconds, 0) <= needed.VictimGraceSeconds {
		return nil
	}
	options := metav1.NewPreconditionDeleteOptions(string(victim.UID))
	options.GracePeriodSeconds = new(int64(needed.VictimGraceSeconds))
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
		if pod.Spec.NodeName == "" && slices.ContainsFunc(pod.Status.Conditions, rejected) && p.mayPreempt(pod) {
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
	byRank, _, status := r.Interface.SelectVictimsOnNode(ctx, state.Clone(), pod, node.Snapshot(), eligible, nil)
	if !status.IsSuccess() || len(budgets) == 0 {
		return byRank, 0, status
	}
	// Upstream spares pods with a budget first, whatever their rank, so signage could sacrifice a till.
	byBudget, violations, status := r.Interface.SelectVictimsOnNode(ctx, state, pod, node, eligible, budgets)
	if !status.IsSuccess() || slices.Compare(r.ranksOf(byBudget), r.ranksOf(byRank)) <= 0 {
		return byBudget, violations, status
	}
	chosen := slices.DeleteFunc(eligible, func(v *preemption.DomainVictim) bool { return !slices.Contains(byRank, v.Pods()[0].GetPod()) })
	violating, _ := preemption.FilterVictimsWithPDBViolation(chosen, budgets)
	return byRank, len(violating), status
}

// ranksOf returns the ranks of victims, the highest first.
func (r rankedPreemption) ranksOf(victims []*corev1.Pod) (ranks []rank) {
	for _, pod := range victims {
		ranks = append(ranks, r.ranks[pod.UID])
	}
	slices.Sort(ranks)
	slices.Reverse(ranks)
	return ranks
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
