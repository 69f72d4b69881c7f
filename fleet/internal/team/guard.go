package team

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/intstr"
	psa "k8s.io/pod-security-admission/api"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/lan"
	"github.com/atollhq/atoll/internal/contract/owner"
	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/quantity"
	"github.com/atollhq/atoll/internal/versioned"
)

const (
	// ObjectName is the name of the quota, the LimitRange and the NetworkPolicy in each of a team's namespaces.
	ObjectName = owner.QuotaName
	// AnnotationBounds, on a team's admission policy, holds what the guard was made of. The agent reads the team's
	// namespaces from the annotation, and makes a guest's guard from it.
	AnnotationBounds = api.GroupName + "/team-bounds"

	boundsFormat versioned.Format = 1

	labelApp   = owner.AppLabel
	localClass = "local-path"
)

// Guard returns the manifests of a team's GuardApp, as YAML. Equal teams give equal bytes.
func Guard(t *api.Team) ([]byte, error) {
	objects, err := Objects(t)
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	for _, o := range objects {
		text, err := yaml.Marshal(o)
		if err != nil {
			return nil, fmt.Errorf("encode the guard of team %s: %w", t.Name, err)
		}
		out.WriteString("---\n")
		out.Write(text)
	}
	return out.Bytes(), nil
}

// Objects returns the objects of a team's GuardApp.
func Objects(t *api.Team) ([]wire.Manifest, error) {
	hard, err := quota(t)
	if err != nil {
		return nil, err
	}
	typed := []any{policy(t), binding(t)}
	for _, namespace := range t.Spec.Namespaces {
		typed = append(typed, confine(t, namespace, hard)...)
	}
	var objects []wire.Manifest
	for _, o := range typed {
		object, err := runtime.DefaultUnstructuredConverter.ToUnstructured(o)
		if err != nil {
			return nil, fmt.Errorf("encode the guard of team %s: %w", t.Name, err)
		}
		delete(object, "status")
		objects = append(objects, object)
	}
	return objects, nil
}

// quota never allows a local or an automatic volume, whose size nothing enforces. A team without a quota has no other limit.
func quota(t *api.Team) (corev1.ResourceList, error) {
	hard := corev1.ResourceList{}
	for _, name := range slices.Sorted(maps.Keys(t.Spec.Quota)) {
		amount, err := quantity.Parse(t.Spec.Quota[name])
		if err != nil {
			return nil, fmt.Errorf("quota %s of team %s: %w", name, t.Name, err)
		}
		hard[corev1.ResourceName(name)] = amount
	}
	for _, class := range []string{localClass, volumeapi.AutomaticClass} {
		hard[corev1.ResourceName(class+".storageclass.storage.k8s.io/persistentvolumeclaims")] = resource.MustParse("0")
	}
	return hard, nil
}

// NamespaceLabels are those that the guard gives to a team's namespaces.
func NamespaceLabels(team string) map[string]string {
	return map[string]string{
		api.LabelTeam: team, psa.EnforceLevelLabel: string(psa.LevelRestricted), psa.EnforceVersionLabel: psa.VersionLatest,
	}
}

func confine(t *api.Team, namespace string, hard corev1.ResourceList) []any {
	core := func(kind string) metav1.TypeMeta { return metav1.TypeMeta{APIVersion: "v1", Kind: kind} }
	meta := metav1.ObjectMeta{Namespace: namespace, Name: ObjectName}
	isolated := meta
	if len(t.Spec.LAN) > 0 {
		isolated.Annotations = map[string]string{lan.TeamAnnotation: strings.Join(t.Spec.LAN, " ")}
	}
	objects := []any{
		&corev1.Namespace{TypeMeta: core("Namespace"), ObjectMeta: metav1.ObjectMeta{Name: namespace, Labels: NamespaceLabels(t.Name)}},
		&corev1.ResourceQuota{TypeMeta: core("ResourceQuota"), ObjectMeta: meta, Spec: corev1.ResourceQuotaSpec{Hard: hard}},
		&networkingv1.NetworkPolicy{
			TypeMeta:   metav1.TypeMeta{APIVersion: networkingv1.SchemeGroupVersion.String(), Kind: "NetworkPolicy"},
			ObjectMeta: isolated, Spec: isolation(t),
		},
	}
	if defaults := containerDefaults(hard); len(defaults.DefaultRequest) > 0 {
		spec := corev1.LimitRangeSpec{Limits: []corev1.LimitRangeItem{defaults}}
		objects = append(objects, &corev1.LimitRange{TypeMeta: core("LimitRange"), ObjectMeta: meta, Spec: spec})
	}
	subject := func(kind, name string) rbacv1.Subject {
		return rbacv1.Subject{APIGroup: rbacv1.GroupName, Kind: kind, Name: name}
	}
	return slices.Concat(objects,
		role(namespace, RoleViewer, viewerRights(t), subject(rbacv1.GroupKind, Group(t.Name, RoleViewer))),
		role(namespace, RoleOperator, rights(t), subject(rbacv1.GroupKind, Group(t.Name, RoleOperator)), subject(rbacv1.UserKind, User(t.Name))))
}

func role(namespace, name string, rules []rbacv1.PolicyRule, subjects ...rbacv1.Subject) []any {
	version, meta := rbacv1.SchemeGroupVersion.String(), metav1.ObjectMeta{Namespace: namespace, Name: ObjectName + "-" + name}
	return []any{
		&rbacv1.Role{TypeMeta: metav1.TypeMeta{APIVersion: version, Kind: "Role"}, ObjectMeta: meta, Rules: rules},
		&rbacv1.RoleBinding{
			TypeMeta: metav1.TypeMeta{APIVersion: version, Kind: "RoleBinding"}, ObjectMeta: meta,
			RoleRef: rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "Role", Name: meta.Name}, Subjects: subjects,
		},
	}
}

// isolation limits which pods the team's pods connect to: the team's own, and DNS. The agent adds all addresses outside
// the pod network, whose ranges only the site knows, and atoll's nodes take the LAN and themselves out of those.
// Limiting egress also protects the platform's pods, and leaves alone whatever connects to the team: the ingress proxy,
// LoadBalancer clients, probes, health rules and the platform's pods.
func isolation(t *api.Team) networkingv1.NetworkPolicySpec {
	in := func(namespaces ...string) []networkingv1.NetworkPolicyPeer {
		return []networkingv1.NetworkPolicyPeer{{NamespaceSelector: &metav1.LabelSelector{MatchExpressions: []metav1.LabelSelectorRequirement{
			{Key: corev1.LabelMetadataName, Operator: metav1.LabelSelectorOpIn, Values: namespaces},
		}}}}
	}
	dns := new(intstr.FromInt32(53))
	return networkingv1.NetworkPolicySpec{
		PolicyTypes: []networkingv1.PolicyType{networkingv1.PolicyTypeEgress},
		Egress: []networkingv1.NetworkPolicyEgressRule{
			{To: in(t.Spec.Namespaces...)},
			{To: in(metav1.NamespaceSystem), Ports: []networkingv1.NetworkPolicyPort{
				{Protocol: new(corev1.ProtocolUDP), Port: dns}, {Protocol: new(corev1.ProtocolTCP), Port: dns},
			}},
		},
	}
}

// containerDefaults fills in what a quota demands of every container: an eighth of a quota on limits, and a 32nd of
// the smaller quota as the request.
func containerDefaults(hard corev1.ResourceList) corev1.LimitRangeItem {
	item := corev1.LimitRangeItem{Type: corev1.LimitTypeContainer, Default: corev1.ResourceList{}, DefaultRequest: corev1.ResourceList{}}
	for _, name := range []corev1.ResourceName{corev1.ResourceCPU, corev1.ResourceMemory, corev1.ResourceEphemeralStorage} {
		part := func(q resource.Quantity, n int64) resource.Quantity {
			if name == corev1.ResourceCPU {
				return *resource.NewMilliQuantity(max(q.MilliValue()/n, 1), resource.DecimalSI)
			}
			return *resource.NewQuantity(max(q.Value()/n>>20, 1)<<20, resource.BinarySI)
		}
		if q, ok := hard["limits."+name]; ok {
			item.Default[name] = part(q, 8)
		}
		for _, key := range []corev1.ResourceName{name, "requests." + name, "limits." + name} {
			q, ok := hard[key]
			if before, set := item.DefaultRequest[name]; ok && (!set || before.Cmp(part(q, 32)) > 0) {
				item.DefaultRequest[name] = part(q, 32)
			}
		}
	}
	return item
}

// bounds is the content of AnnotationBounds. Sites and variables are left out, so that changing them changes no guard.
// So is LAN: a site of 0.6 would not read it, and would wait for another ProbeAnswer.
type bounds struct {
	Name string       `json:"name"`
	Spec api.TeamSpec `json:"spec"`
}

func encode(t *api.Team) string {
	b := bounds{t.Name, t.Spec}
	b.Spec.Sites, b.Spec.Variables, b.Spec.LAN = "", nil, nil
	text, _ := boundsFormat.Marshal(b) // strings and numbers always encode
	return string(text)
}

// Guarded returns the team whose admission policy is among the objects, or nil.
func Guarded(objects ...wire.Manifest) (*api.Team, error) {
	for _, object := range objects {
		o := unstructured.Unstructured{Object: object}
		if o.GetKind() != "ValidatingAdmissionPolicy" {
			continue
		}
		text := []byte(o.GetAnnotations()[AnnotationBounds])
		if len(text) == 0 {
			continue
		}
		if err := boundsFormat.Check("the policy "+o.GetName(), text); err != nil {
			return nil, err
		}
		var b bounds
		if err := json.Unmarshal(text, &b); err != nil {
			return nil, fmt.Errorf("read %s of the policy %s: %w", AnnotationBounds, o.GetName(), err)
		}
		b.Spec.LAN = targetsIn(objects)
		return &api.Team{ObjectMeta: metav1.ObjectMeta{Name: b.Name}, Spec: b.Spec}, nil
	}
	return nil, nil
}

func targetsIn(guard []wire.Manifest) []string {
	for _, object := range guard {
		o := unstructured.Unstructured{Object: object}
		if text := o.GetAnnotations()[lan.TeamAnnotation]; o.GetKind() == "NetworkPolicy" && text != "" {
			return strings.Fields(text)
		}
	}
	return nil
}

// HasHost reports whether a team may serve a host name.
func HasHost(t *api.Team, host string) bool {
	return matches(hostPattern(t), host)
}
