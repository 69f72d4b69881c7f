package verdict

import (
	"cmp"
	"context"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/utils/ptr"

	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/pkg/status/health"
	"github.com/atollhq/atoll/pkg/trade"
)

// cached reads from the API server's cache, which also answers without quorum.
func cached() metav1.ListOptions { return metav1.ListOptions{ResourceVersion: "0"} }

func (m *member) cachesSynced() bool {
	return !slices.ContainsFunc(m.synced, func(synced func() bool) bool { return !synced() })
}

// listWorkloads fills in the apps, the volumes and the backups.
func (m *member) listWorkloads(ctx context.Context, f *trade.Facts) {
	if !m.cachesSynced() {
		f.Unlisted = "server " + m.Node + " is starting"
		return
	}
	f.DiskOverloads = m.diskOverloads()
	workloads, err := m.workloads(ctx)
	var claims *corev1.PersistentVolumeClaimList
	if err == nil {
		claims, err = m.Admin.CoreV1().PersistentVolumeClaims("").List(ctx, cached())
	}
	var namespaces *corev1.NamespaceList
	if err == nil {
		namespaces, err = m.Admin.CoreV1().Namespaces().List(ctx, cached())
	}
	if err != nil {
		f.Unlisted = "the API does not answer on " + m.Node
		return
	}
	pods := m.pods()
	f.Apps, f.Claims = trade.Apps(workloads, pods, health.KnownFault), claims.Items
	f.Webhooks = m.blockingWebhooks(pods, namespaces.Items)
	trade.MarkGuests(f.Apps, namespaces.Items)
	if m.Volumes == nil {
		return
	}
	var backups volumeapi.BackupStatus
	if f.Volumes, err = m.Volumes(ctx); err == nil && m.Store.Status().Group.Leader != 0 { // backups need quorum anyway
		backups, err = m.Backups(ctx)
	}
	if backups.Unconfigured && len(f.Claims) > 0 {
		f.Unsaved, err = m.unsavedClaims(ctx)
	}
	f.Local, f.Enrolled = m.localClaims(ctx, f.Claims), m.Enrolled()
	if f.Backups = backups.Problem; err != nil {
		f.Unlisted = "the state of the volumes and their backups is not known on " + m.Node
	}
}

// localClaims is a recent answer of Site.Local, which lists all workloads for each claim.
type localClaims struct {
	names []string
	at    time.Time
}

// localClaims keeps its last answer after an error: a risk that lasts for months is no reason to doubt the trade.
func (m *member) localClaims(ctx context.Context, all []corev1.PersistentVolumeClaim) (names []string) {
	const freshFor = 10 * time.Second
	last := ptr.Deref(m.local.Load(), localClaims{})
	if m.Local == nil || time.Since(last.at) < freshFor {
		return last.names
	}
	local, err := m.Local(ctx, all)
	if err != nil {
		return last.names
	}
	for _, claim := range local {
		names = append(names, claim.Namespace+"/"+claim.Name)
	}
	slices.Sort(names)
	m.local.Store(&localClaims{names, time.Now()})
	return names
}

// pods returns all pods in a stable order, with the readiness that this node observes while none can be stored.
func (m *member) pods() []corev1.Pod {
	shared, _ := m.Core.Pods().Lister().List(labels.Everything()) // listing a cache does not fail
	slices.SortFunc(shared, func(a, b *corev1.Pod) int {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Name, b.Name))
	})
	pods := make([]corev1.Pod, len(shared))
	for i, pod := range shared {
		pods[i] = *pod
		pods[i].Status.Conditions = slices.Clone(pod.Status.Conditions) // CorrectPods changes them in place
	}
	m.CorrectPods(pods)
	return pods
}

func (m *member) workloads(ctx context.Context) (all []trade.Workload, err error) {
	apps := m.Admin.AppsV1()
	add := func(kind string, meta *metav1.ObjectMeta, replicas int32, selector *metav1.LabelSelector, template *corev1.PodTemplateSpec) {
		all = append(all, trade.Workload{Kind: kind, Meta: meta, Replicas: replicas, Selector: selector, Template: &template.ObjectMeta})
	}
	deployments, err := apps.Deployments("").List(ctx, cached())
	if err != nil {
		return nil, err
	}
	for i := range deployments.Items {
		o := &deployments.Items[i]
		add("Deployment", &o.ObjectMeta, ptr.Deref(o.Spec.Replicas, 1), o.Spec.Selector, &o.Spec.Template)
	}
	statefulSets, err := apps.StatefulSets("").List(ctx, cached())
	if err != nil {
		return nil, err
	}
	for i := range statefulSets.Items {
		o := &statefulSets.Items[i]
		add("StatefulSet", &o.ObjectMeta, ptr.Deref(o.Spec.Replicas, 1), o.Spec.Selector, &o.Spec.Template)
	}
	daemonSets, err := apps.DaemonSets("").List(ctx, cached())
	if err != nil {
		return nil, err
	}
	for i := range daemonSets.Items {
		o := &daemonSets.Items[i]
		add("DaemonSet", &o.ObjectMeta, o.Status.DesiredNumberScheduled, o.Spec.Selector, &o.Spec.Template)
	}
	return all, nil
}
