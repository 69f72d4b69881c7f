package trade

import (
	"cmp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/internal/contract/need"
	"github.com/atollhq/atoll/internal/contract/operation"
	"github.com/atollhq/atoll/internal/contract/owner"
)

// NeedLabel, on a workload or its pod template, says whether the shop can trade without the app.
const NeedLabel = need.Label

// Need says whether the shop can trade without an app.
type Need int

// The values of NeedLabel: absent, "true" and "false".
const (
	Unstated Need = iota
	Needed
	NotNeeded
	Guest // of another site; see MarkGuests
)

// App is a workload that should be running.
type App struct {
	Name      string // with the namespace if another app has the same name
	Namespace string
	Object    string // as kubectl takes it: statefulset/db
	Need      Need
	Running   bool
	Started   bool     // a pod has come as far as the node can bring it, and yet is not ready
	Why       string   // the app is not running, if that is known
	Claims    []string // of its pods, as NAMESPACE/NAME
	FleetApp  string   // that the workload belongs to, if any
	Stuck     Stuck
	Pod       string   // that Stuck describes
	Nodes     []string // of its pods that are not ready
}

// Workload is what Deployments, StatefulSets and DaemonSets have in common.
type Workload struct {
	Kind     string
	Meta     *metav1.ObjectMeta
	Replicas int32
	Selector *metav1.LabelSelector
	Template *metav1.ObjectMeta
}

// Apps lists what should run outside Kubernetes' own namespaces, by name. An app runs if one of its pods is ready.
// whyStuck explains a pod that is not ready, or returns "".
func Apps(workloads []Workload, pods []corev1.Pod, whyStuck func(*corev1.Pod) string) []App {
	byNamespace := map[string][]*corev1.Pod{}
	for i := range pods {
		pod := &pods[i]
		finished := pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed
		if !finished && pod.Labels[operation.RunLabel] == "" { // like a Job, a run neither stops nor proves trade
			byNamespace[pod.Namespace] = append(byNamespace[pod.Namespace], pod)
		}
	}
	var apps []App
	claimed := map[*corev1.Pod]bool{}
	for _, w := range workloads {
		selector, err := metav1.LabelSelectorAsSelector(w.Selector)
		if err != nil {
			selector = labels.Nothing()
		}
		app := newApp(w.Kind, w.Meta.Namespace, w.Meta.Name, need.Of(w.Meta.Labels[NeedLabel], w.Template.Labels[NeedLabel]))
		app.FleetApp = w.Meta.Labels[owner.AppLabel]
		hasPods := false
		for _, pod := range byNamespace[w.Meta.Namespace] {
			if selector.Matches(labels.Set(pod.Labels)) {
				claimed[pod], hasPods = true, true
				app.add(pod, whyStuck)
			}
		}
		switch {
		case w.Replicas == 0 && app.Need != Needed:
			continue
		case w.Replicas == 0 && w.Kind != "DaemonSet":
			app.Why, app.Stuck = "scaled to 0", ScaledToZero
		case !hasPods:
			app.Why, app.Stuck = noPod, NotCreated
		}
		apps = append(apps, app)
	}
	for i := range pods { // bare pods, and those of operators
		pod := &pods[i]
		kind, name := "Pod", pod.Name
		if controller := metav1.GetControllerOf(pod); controller != nil {
			kind, name = controller.Kind, controller.Name
		}
		if claimed[pod] || kind == "Job" || pod.DeletionTimestamp != nil || !slices.Contains(byNamespace[pod.Namespace], pod) {
			continue
		}
		app := newApp(kind, pod.Namespace, name, need.Of("", pod.Labels[NeedLabel]))
		app.FleetApp = pod.Labels[owner.AppLabel]
		at := slices.IndexFunc(apps, func(a App) bool { return a.Namespace == app.Namespace && a.Object == app.Object })
		if at < 0 {
			at, apps = len(apps), append(apps, app)
		}
		apps[at].add(pod, whyStuck)
	}
	return named(slices.DeleteFunc(apps, func(a App) bool { return strings.HasPrefix(a.Namespace, "kube-") }))
}

// MarkGuests marks the apps that a failover has brought from another site. They neither stop nor prove this site's
// trade.
func MarkGuests(apps []App, namespaces []corev1.Namespace) {
	for _, namespace := range namespaces {
		for i, app := range apps {
			if app.mayTrade() && need.MarksGuest(namespace.Name, app.Namespace) {
				apps[i].Need = Guest
			}
		}
	}
}

func (a *App) mayTrade() bool { return a.Need == Unstated || a.Need == Needed }

func newApp(kind, namespace, name string, label need.Value) App {
	app := App{Name: name, Namespace: namespace, Object: strings.ToLower(kind) + "/" + name}
	switch label {
	case need.Needed:
		app.Need = Needed
	case need.NotNeeded:
		app.Need = NotNeeded
	}
	return app
}

func (a *App) add(pod *corev1.Pod, whyStuck func(*corev1.Pod) string) {
	ready := func(c corev1.PodCondition) bool { return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue }
	if pod.DeletionTimestamp == nil && slices.ContainsFunc(pod.Status.Conditions, ready) {
		a.Running = true
	} else {
		if a.Why == "" {
			a.Why, a.Stuck, a.Pod = whyStuck(pod), stuckAt(pod), pod.Name
		}
		if node := pod.Spec.NodeName; node != "" && !slices.Contains(a.Nodes, node) {
			a.Nodes = append(a.Nodes, node)
		}
	}
	a.Started = a.Started || startedInVain(pod)
	for _, v := range pod.Spec.Volumes {
		if claim := v.PersistentVolumeClaim; claim != nil {
			a.Claims = append(a.Claims, pod.Namespace+"/"+claim.ClaimName)
		}
	}
}

// startedInVain reports whether a pod's own containers keep it unready. The pod of a dead node does not count: its
// containers were ready when the kubelet last reported.
func startedInVain(pod *corev1.Pod) bool {
	onItsWay := func(c corev1.ContainerStatus) bool {
		waiting, ended := c.State.Waiting, c.State.Terminated
		beingCreated := waiting != nil && slices.Contains([]string{"", "ContainerCreating", "PodInitializing"}, waiting.Reason)
		lostInBoot := ended != nil && ended.Reason == "Unknown"
		return beingCreated || lostInBoot
	}
	unready := func(c corev1.ContainerStatus) bool { return !c.Ready }
	containers := pod.Status.ContainerStatuses
	return pod.DeletionTimestamp == nil && slices.ContainsFunc(containers, unready) && !slices.ContainsFunc(containers, onItsWay)
}

// named makes the names unambiguous, and sorts by them.
func named(apps []App) []App {
	uses := map[string]int{}
	for _, a := range apps {
		uses[a.Name]++
	}
	for i := range apps {
		if a := &apps[i]; uses[a.Name] > 1 {
			a.Name += " (" + a.Namespace + ")"
		}
	}
	slices.SortFunc(apps, func(a, b App) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(a.Object, b.Object))
	})
	return apps
}
