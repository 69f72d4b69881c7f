// Package retention works out which objects must stay at a site although they have left their app or manifest:
// those whose deletion would take data along, and those that a workload needs which stays.
//
// A guard keeps a StatefulSet, but its pods start again only if their Secrets, ConfigMaps and account are still there.
// The agent and a node's manifests ask this package about live objects, and the hub's plan about rendered ones, so the
// plan says what happens.
package retention

import (
	"cmp"
	"encoding/json"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/internal/contract/guarded"
	"github.com/atollhq/atoll/internal/retention/podconfigs"
)

// Manifest is a Kubernetes object of any kind, as decoded JSON.
type Manifest = map[string]any

// Needed returns the objects of leaving that a workload among kept needs: by index in leaving, the workload's index in
// kept. removed means that the whole app goes. Only then do NetworkPolicies stay, because in an app that goes on a
// policy may select the new pods too.
func Needed(kept, leaving []Manifest, removed bool) map[int]int {
	needed := map[int]int{}
	for k := 0; k < len(kept) && len(needed) < len(leaving); k++ {
		w, ok := workloadOf(kept[k])
		if !ok {
			continue
		}
		// A binding is needed through its account, and a role through its binding, whatever their order in leaving.
		for more := true; more; {
			more = false
			for i, o := range leaving {
				if _, known := needed[i]; !known && w.needs(o, removed) {
					needed[i], more = k, true
					w.follow(o)
				}
			}
		}
	}
	return needed
}

// workload is what the pods of a kept object refer to.
type workload struct {
	namespace string
	labels    labels.Set
	names     map[guarded.Object]bool
	service   string // that governs a StatefulSet
	// account is set once the pods' ServiceAccount is among the needed objects. The bindings of an account that the app
	// still has are deleted, because a release that drops a binding means to revoke those rights.
	account string
}

func workloadOf(o Manifest) (w *workload, ok bool) {
	id, path := idOf(o), []string{"spec", "template"}
	switch id.Group + "/" + id.Kind {
	case "/Pod":
		path = nil
	case "batch/CronJob":
		path = []string{"spec", "jobTemplate", "spec", "template"}
	}
	field, _, _ := unstructured.NestedFieldNoCopy(o, path...)
	template := convert[corev1.PodTemplateSpec](field)
	pod := &template.Spec
	if len(pod.Containers) == 0 {
		return operandOf(o)
	}
	w = &workload{namespace: id.Namespace, labels: template.Labels, names: map[guarded.Object]bool{}}
	for _, config := range podconfigs.OfPod(pod) {
		w.refer(config.Kind, config.Name)
	}
	w.referToPullSecrets(pod.ImagePullSecrets)
	w.refer("ServiceAccount", cmp.Or(pod.ServiceAccountName, pod.DeprecatedServiceAccount, "default"))
	w.referToClass("scheduling.k8s.io", "PriorityClass", &pod.PriorityClassName)
	w.referToClass("node.k8s.io", "RuntimeClass", pod.RuntimeClassName)
	for _, v := range pod.Volumes {
		switch {
		case v.PersistentVolumeClaim != nil:
			w.refer("PersistentVolumeClaim", v.PersistentVolumeClaim.ClaimName)
		case v.CSI != nil && v.CSI.NodePublishSecretRef != nil:
			w.refer("Secret", v.CSI.NodePublishSecretRef.Name)
		case v.Ephemeral != nil && v.Ephemeral.VolumeClaimTemplate != nil:
			w.referToClass("storage.k8s.io", "StorageClass", v.Ephemeral.VolumeClaimTemplate.Spec.StorageClassName)
		}
	}
	if id.Kind == "StatefulSet" {
		w.service = convert[appsv1.StatefulSet](o).Spec.ServiceName
	}
	return w, true
}

func (w *workload) refer(kind, name string) {
	w.names[guarded.Object{Kind: kind, Namespace: w.namespace, Name: name}] = true
}

func (w *workload) referToPullSecrets(secrets []corev1.LocalObjectReference) {
	for _, secret := range secrets {
		w.refer("Secret", secret.Name)
	}
}

func (w *workload) referToClass(group, kind string, name *string) {
	if name != nil {
		w.names[guarded.Object{Group: group, Kind: kind, Namespace: noNamespace, Name: *name}] = true
	}
}

func (w *workload) needs(o Manifest, removed bool) bool {
	id := idOf(o)
	switch id.Group + "/" + id.Kind {
	case "/Service": // the pods find each other through it; one with ports on the nodes would block its successor
		if id.Namespace != w.namespace || id.Name != w.service {
			return false
		}
		kind := convert[corev1.Service](o).Spec.Type
		return kind == "" || kind == corev1.ServiceTypeClusterIP
	case "networking.k8s.io/NetworkPolicy":
		selector, err := metav1.LabelSelectorAsSelector(&convert[networkingv1.NetworkPolicy](o).Spec.PodSelector)
		return removed && id.Namespace == w.namespace && err == nil && selector.Matches(w.labels)
	case rbacv1.GroupName + "/RoleBinding", rbacv1.GroupName + "/ClusterRoleBinding":
		return w.account != "" && slices.ContainsFunc(convert[rbacv1.RoleBinding](o).Subjects, func(s rbacv1.Subject) bool {
			return s.Kind == rbacv1.ServiceAccountKind && s.Name == w.account && cmp.Or(s.Namespace, id.Namespace) == w.namespace
		})
	}
	return w.names[id]
}

// follow adds what a needed object refers to.
func (w *workload) follow(o Manifest) {
	switch id := idOf(o); id.Kind {
	case "ServiceAccount":
		w.account = id.Name
		w.referToPullSecrets(convert[corev1.ServiceAccount](o).ImagePullSecrets)
	case "RoleBinding", "ClusterRoleBinding":
		role := convert[rbacv1.RoleBinding](o).RoleRef
		if role.Kind == "ClusterRole" {
			id.Namespace = noNamespace
		}
		w.names[guarded.Object{Group: rbacv1.GroupName, Kind: role.Kind, Namespace: id.Namespace, Name: role.Name}] = true
	}
}

// noNamespace stands for a missing namespace. Without the API, a cluster-scoped object looks like a manifest that is
// meant for the default namespace.
const noNamespace = metav1.NamespaceDefault

func idOf(manifest Manifest) guarded.Object {
	o := unstructured.Unstructured{Object: manifest}
	gvk := o.GroupVersionKind()
	return guarded.Object{Group: gvk.Group, Kind: gvk.Kind, Namespace: cmp.Or(o.GetNamespace(), noNamespace), Name: o.GetName()}
}

// convert returns as much of a value as fits its Go type: a manifest may have a variable in place of a number.
func convert[T any](value any) *T {
	var typed T
	if data, err := json.Marshal(value); err == nil {
		_ = json.Unmarshal(data, &typed) // fields that do not fit stay empty
	}
	return &typed
}
