package podapi

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metatable "k8s.io/apimachinery/pkg/api/meta/table"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
	"github.com/atollhq/atoll/fleet/hub/runs"
)

const (
	annotationRun = "fleet.atoll.dev/run"
	hidden        = "(hidden)"
)

// render returns a Pod as it was submitted, with its site and its status.
func render(p *runs.Pod, withEnv bool) *corev1.Pod {
	pod := p.Object.DeepCopy()
	pod.TypeMeta, pod.UID, pod.ResourceVersion = typeOf("Pod"), types.UID(p.ID), strconv.FormatInt(p.Version, 10)
	pod.CreationTimestamp, pod.Spec.NodeName = metav1.NewTime(p.Created), p.Site
	metav1.SetMetaDataAnnotation(&pod.ObjectMeta, annotationRun, p.Run)
	if !p.Deleted.IsZero() {
		pod.DeletionTimestamp, pod.DeletionGracePeriodSeconds = new(metav1.NewTime(p.Deleted)), pod.Spec.TerminationGracePeriodSeconds
	}
	if !withEnv {
		delete(pod.Annotations, corev1.LastAppliedConfigAnnotation)
		for _, c := range runapi.Containers(&pod.Spec) { // the copies share Env with the pod
			for i := range c.Env {
				if c.Env[i].Value != "" {
					c.Env[i].Value = hidden
				}
			}
		}
	}
	pod.Status = corev1.PodStatus{
		Phase: phaseOf(p.Progress), Message: p.Progress.Message,
		InitContainerStatuses: statuses(pod.Spec.InitContainers, p.Progress), ContainerStatuses: statuses(pod.Spec.Containers, p.Progress),
	}
	ready := corev1.ConditionFalse
	switch state := p.Progress.State; {
	case pod.Status.Phase == corev1.PodRunning:
		ready = corev1.ConditionTrue
	case state != runapi.Running && state != runapi.Succeeded && state != runapi.Failed:
		pod.Status.Reason = string(state)
	}
	pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodScheduled, Status: corev1.ConditionTrue}, {Type: corev1.PodReady, Status: ready}}
	if !p.Progress.Started.IsZero() {
		pod.Status.StartTime = new(metav1.NewTime(p.Progress.Started))
	}
	return pod
}

func phaseOf(p runapi.Progress) corev1.PodPhase {
	switch {
	case p.State == runapi.Succeeded:
		return corev1.PodSucceeded
	case p.State.Final():
		return corev1.PodFailed
	case p.State == runapi.Unknown:
		return corev1.PodUnknown
	case p.Started.IsZero():
		return corev1.PodPending
	}
	return corev1.PodRunning
}

// statuses uses the pod's times for every container, because a site reports no others.
func statuses(containers []corev1.Container, p runapi.Progress) (all []corev1.ContainerStatus) {
	for _, c := range containers {
		status := corev1.ContainerStatus{Name: c.Name, Image: c.Image}
		switch i := slices.IndexFunc(p.Exits, func(e runapi.Exit) bool { return e.Container == c.Name }); {
		case i >= 0:
			status.State.Terminated = &corev1.ContainerStateTerminated{
				ExitCode: p.Exits[i].Code, Reason: p.Exits[i].Reason, StartedAt: metav1.NewTime(p.Started), FinishedAt: metav1.NewTime(p.Finished),
			}
		case phaseOf(p) == corev1.PodRunning:
			status.State.Running, status.Ready = &corev1.ContainerStateRunning{StartedAt: metav1.NewTime(p.Started)}, true
		default:
			status.State.Waiting = &corev1.ContainerStateWaiting{Reason: string(phaseOf(p)), Message: p.Message}
		}
		all = append(all, status)
	}
	return all
}

func (c *call) wantsTable() bool { return strings.Contains(c.r.Header.Get("Accept"), "as=Table") }

// present returns one Pod in the form that the client accepts.
func (c *call) present(pod *corev1.Pod) any {
	if c.wantsTable() {
		return table(pod.ResourceVersion, []corev1.Pod{*pod})
	}
	return pod
}

func table(version string, pods []corev1.Pod) *metav1.Table {
	t := &metav1.Table{
		TypeMeta: metav1.TypeMeta{APIVersion: metav1.SchemeGroupVersion.String(), Kind: "Table"},
		ListMeta: metav1.ListMeta{ResourceVersion: version},
		ColumnDefinitions: []metav1.TableColumnDefinition{
			{Name: "Name", Type: "string", Format: "name"}, {Name: "Status", Type: "string"}, {Name: "Node", Type: "string"},
			{Name: "Age", Type: "string"}, {Name: "Message", Type: "string"}, {Name: "Run", Type: "string", Priority: 1},
		},
		Rows: []metav1.TableRow{},
	}
	for i := range pods {
		pod := &pods[i]
		status := cmp.Or(pod.Status.Reason, string(pod.Status.Phase))
		if pod.DeletionTimestamp != nil {
			status = "Terminating"
		} else if pod.Status.Phase == corev1.PodSucceeded {
			status = "Completed"
		}
		age := metatable.ConvertToHumanReadableDateType(pod.CreationTimestamp)
		t.Rows = append(t.Rows, metav1.TableRow{
			Cells:  []any{pod.Name, status, pod.Spec.NodeName, age, pod.Status.Message, pod.Annotations[annotationRun]},
			Object: runtime.RawExtension{Object: pod},
		})
	}
	return t
}
