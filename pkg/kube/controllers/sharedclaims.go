package controllers

import (
	"context"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	corelisters "k8s.io/client-go/listers/core/v1"
	storagelisters "k8s.io/client-go/listers/storage/v1"
	volumehelpers "k8s.io/component-helpers/storage/volume"
	"k8s.io/klog/v2"
	fwk "k8s.io/kube-scheduler/framework"

	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
)

const sharedClaimsName = "AtollSharedClaims"

// sharedClaims is a scheduler plugin that keeps the pods of a replicated claim on one node, because only one node can
// mount the volume.
//
// The plugin reads the scheduler's snapshot, which includes pods that are assigned and not yet bound, so pods that are
// created together stay together. Node affinity on the PersistentVolume would have to be rewritten during a failover,
// and pod affinity would count the pods of a dead node.
type sharedClaims struct {
	claims  corelisters.PersistentVolumeClaimLister
	volumes corelisters.PersistentVolumeLister
	classes storagelisters.StorageClassLister
}

var _ interface {
	fwk.PreFilterPlugin
	fwk.FilterPlugin
	fwk.EnqueueExtensions
	fwk.SignPlugin
} = sharedClaims{}

func newSharedClaims(_ context.Context, _ runtime.Object, handle fwk.Handle) (fwk.Plugin, error) {
	informers := handle.SharedInformerFactory()
	return sharedClaims{
		claims:  informers.Core().V1().PersistentVolumeClaims().Lister(),
		volumes: informers.Core().V1().PersistentVolumes().Lister(),
		classes: informers.Storage().V1().StorageClasses().Lister(),
	}, nil
}

func (sharedClaims) Name() string { return sharedClaimsName }

// claimInUse names the nodes on which other pods use a claim.
type claimInUse struct {
	name  string
	nodes []string
}

// claimsInUse does not change after PreFilter.
type claimsInUse []claimInUse

func (c claimsInUse) Clone() fwk.StateData { return c }

func (s sharedClaims) PreFilter(
	_ context.Context, state fwk.CycleState, pod *corev1.Pod, nodes []fwk.NodeInfo,
) (*fwk.PreFilterResult, *fwk.Status) {
	var inUse claimsInUse
	for _, name := range claimNames(pod) {
		if !s.shareable(pod.Namespace, name) {
			continue
		}
		if using := nodesUsing(nodes, pod.Namespace, name); len(using) > 0 {
			inUse = append(inUse, claimInUse{name, using})
		}
	}
	if len(inUse) == 0 {
		return nil, fwk.NewStatus(fwk.Skip)
	}
	state.Write(sharedClaimsName, inUse)
	return nil, nil
}

func (sharedClaims) PreFilterExtensions() fwk.PreFilterExtensions { return nil }

func (sharedClaims) Filter(_ context.Context, state fwk.CycleState, _ *corev1.Pod, node fwk.NodeInfo) *fwk.Status {
	data, err := state.Read(sharedClaimsName)
	if err != nil {
		return nil // a user's profile has disabled PreFilter
	}
	inUse, _ := data.(claimsInUse)
	for _, claim := range inUse {
		if !slices.Contains(claim.nodes, node.Node().Name) {
			return fwk.NewStatus(fwk.UnschedulableAndUnresolvable,
				fmt.Sprintf("node(s) cannot mount claim %s while a pod on %s uses it", claim.name, strings.Join(claim.nodes, " or ")))
		}
	}
	return nil
}

// EventsToRegister retries a rejected pod as soon as another pod begins to terminate or a node fails.
func (sharedClaims) EventsToRegister(context.Context) ([]fwk.ClusterEventWithHint, error) {
	return []fwk.ClusterEventWithHint{
		{Event: fwk.ClusterEvent{Resource: fwk.Pod, ActionType: fwk.Update | fwk.Delete}, QueueingHintFn: afterPodChange},
		{Event: fwk.ClusterEvent{Resource: fwk.Node, ActionType: fwk.UpdateNodeCondition | fwk.Delete}},
	}, nil
}

// afterPodChange ignores unrelated pods, because each futile attempt lengthens the waiting pod's backoff.
func afterPodChange(_ klog.Logger, waiting *corev1.Pod, before, _ any) (fwk.QueueingHint, error) {
	other, ok := before.(*corev1.Pod)
	shared := func(claim string) bool { return other.Spec.NodeName != "" && uses(other, waiting.Namespace, claim) }
	if ok && !slices.ContainsFunc(claimNames(waiting), shared) {
		return fwk.QueueSkip, nil
	}
	return fwk.Queue, nil
}

// SignPod keeps batching on for pods without claims. A filter without this method turns batching off for all pods.
func (sharedClaims) SignPod(_ context.Context, pod *corev1.Pod) ([]fwk.SignFragment, *fwk.Status) {
	if len(claimNames(pod)) > 0 {
		return nil, fwk.NewStatus(fwk.Unschedulable, "the node of a pod with claims depends on other pods")
	}
	return nil, nil
}

// shareable reports whether a claim is a replicated one that several pods may use. Upstream's plugins reject a pod
// whose claim or volume is missing.
func (s sharedClaims) shareable(namespace, name string) bool {
	claim, err := s.claims.PersistentVolumeClaims(namespace).Get(name)
	if err != nil || slices.Contains(claim.Spec.AccessModes, corev1.ReadWriteOncePod) {
		return false
	}
	if pv, err := s.volumes.Get(claim.Spec.VolumeName); err == nil {
		return pv.Spec.CSI != nil && pv.Spec.CSI.Driver == volumeapi.DriverName
	}
	class, err := s.classes.Get(volumehelpers.GetPersistentVolumeClaimClass(claim))
	return err == nil && class.Provisioner == volumeapi.DriverName
}

// nodesUsing leaves out terminating pods, which are about to release the volume, and silent nodes, from which the
// driver takes the volume. A running pod has the mount, so it outranks a pod that waits on another node.
func nodesUsing(nodes []fwk.NodeInfo, namespace, claim string) []string {
	var running, assigned []string
	for _, node := range nodes {
		if slices.ContainsFunc(node.Node().Status.Conditions, isSilent) {
			continue
		}
		for _, info := range node.GetPods() {
			switch pod := info.GetPod(); {
			case pod.DeletionTimestamp != nil || !uses(pod, namespace, claim):
			case pod.Status.Phase == corev1.PodRunning:
				running = append(running, node.Node().Name)
			default:
				assigned = append(assigned, node.Node().Name)
			}
		}
	}
	if len(running) > 0 {
		assigned = running
	}
	slices.Sort(assigned)
	return slices.Compact(assigned)
}

func isSilent(c corev1.NodeCondition) bool {
	return c.Type == corev1.NodeReady && c.Status == corev1.ConditionUnknown
}

func uses(pod *corev1.Pod, namespace, claim string) bool {
	return pod.Namespace == namespace && slices.Contains(claimNames(pod), claim)
}

func claimNames(pod *corev1.Pod) (names []string) {
	for _, v := range pod.Spec.Volumes {
		if v.PersistentVolumeClaim != nil {
			names = append(names, v.PersistentVolumeClaim.ClaimName)
		} else if v.Ephemeral != nil {
			names = append(names, pod.Name+"-"+v.Name)
		}
	}
	return names
}
