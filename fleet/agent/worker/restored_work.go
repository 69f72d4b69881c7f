package worker

import (
	"cmp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/atollhq/atoll/fleet/agent/apply"
	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/guest"
)

// pastWork decides which Jobs and hooks of a release a restore covers: they had succeeded, and their results are back.
// A nil pastWork covers nothing.
type pastWork struct {
	*records.Restored
	release      string                       // App.Key
	objects      []*unstructured.Unstructured // of the release, with its hooks
	dependencies []cluster.Ref                // the objects of the apps in its dependsOn
}

func (p *pastWork) coversJob(o *unstructured.Unstructured) bool {
	return p != nil && cluster.IsJob(o) && p.RanJob(p.release, apply.RunOf(o)) && p.hasResult(o)
}

func (p *pastWork) coversHook(o *unstructured.Unstructured, h wire.Hook) bool {
	return p != nil && runsToEnd(o) && p.RanHook(p.release, hookName(h), h) && p.hasResult(o)
}

func hookName(h wire.Hook) string {
	o := unstructured.Unstructured{Object: h.Object}
	return cmp.Or(o.GetName(), o.GetGenerateName())
}

func (p *pastWork) hasResult(o *unstructured.Unstructured) bool {
	return apply.CanComplete(o) && !p.startsEmpty(o) && !p.configuresCluster(o)
}

// withUpgradeHooks is for a newer release that is installed without the backup's before it. The data still needs the
// hooks that only upgrades run, so those follow the installation, together with the objects that they may need.
func (p *pastWork) withUpgradeHooks(action records.Action, hooks []wire.Hook) []wire.Hook {
	if p == nil || action != records.ActionInstall || !p.WasInstalled() || p.release == p.Healthy {
		return hooks
	}
	hooks = slices.Clone(hooks)
	for i, h := range hooks {
		o := &unstructured.Unstructured{Object: h.Object}
		upgrades := slices.Contains(h.Events, wire.PreUpgrade) || slices.Contains(h.Events, wire.PostUpgrade)
		installed := slices.Contains(h.Events, wire.PreInstall) && (runsToEnd(o) || !h.Deletes(wire.HookSucceeded))
		if upgrades && !installed {
			hooks[i].Events = append(slices.Clip(h.Events), wire.PostInstall)
		}
	}
	return hooks
}

// startsEmpty reports whether the data that a Job or Pod works on is gone. The nearest claims decide: those that it
// mounts, its app's, those of the app's dependencies, or those in the namespaces of both. Among these, one restored claim
// outweighs any empty ones, because a seed could overwrite it.
func (p *pastWork) startsEmpty(o *unstructured.Unstructured) bool {
	own := cluster.RefsOf(p.objects)
	for _, o := range p.objects {
		own = append(own, mountedClaims(o)...)
	}
	nearby := func(claim string) bool {
		return slices.ContainsFunc(slices.Concat(own, p.dependencies), func(r cluster.Ref) bool { return strings.HasPrefix(claim, r.Namespace+"/") })
	}
	for _, uses := range []func(string) bool{claimsAmong(mountedClaims(o)), claimsAmong(own), claimsAmong(p.dependencies), nearby} {
		if slices.ContainsFunc(p.Filled, uses) {
			return false
		}
		if slices.ContainsFunc(p.Empty, uses) {
			return true
		}
	}
	return false
}

// claimsAmong returns a test of whether a claim is one of some objects, or was made by a StatefulSet among them.
func claimsAmong(objects []cluster.Ref) func(claim string) bool {
	return func(claim string) bool {
		namespace, name, _ := strings.Cut(claim, "/")
		return slices.ContainsFunc(objects, func(r cluster.Ref) bool {
			made := r.GroupKind() == "apps/StatefulSet" && strings.HasSuffix(strings.TrimRight(name, "0123456789"), "-"+r.Name+"-")
			return r.Namespace == namespace && (made || (r.IsClaim() && r.Name == name))
		})
	}
}

// typed returns the zero value for content that does not fit, which the apply reports.
func typed[T any](content map[string]any) (value T) {
	if runtime.DefaultUnstructuredConverter.FromUnstructured(content, &value) != nil {
		return *new(T)
	}
	return value
}

func podSpecOf(o *unstructured.Unstructured) corev1.PodSpec {
	path := []string{"spec", "template", "spec"}
	if cluster.RefOf(o).GroupKind() == "/Pod" {
		path = path[:1]
	}
	spec, _, _ := unstructured.NestedFieldNoCopy(o.Object, path...)
	content, _ := spec.(map[string]any)
	return typed[corev1.PodSpec](content)
}

func mountedClaims(o *unstructured.Unstructured) (claims []cluster.Ref) {
	for _, v := range podSpecOf(o).Volumes {
		if v.PersistentVolumeClaim != nil {
			claims = append(claims, cluster.Ref{Kind: "PersistentVolumeClaim", Namespace: o.GetNamespace(), Name: v.PersistentVolumeClaim.ClaimName})
		}
	}
	return claims
}

// configuresCluster recognises a Job such as a chart's certgen, whose result no backup holds. It mounts no claim, and its
// release lets it write to objects that come back from Git as they were written there, or not at all.
func (p *pastWork) configuresCluster(o *unstructured.Unstructured) bool {
	if len(mountedClaims(o)) > 0 {
		return false
	}
	account := cmp.Or(podSpecOf(o).ServiceAccountName, "default")
	for _, candidate := range p.objects {
		if candidate.GroupVersionKind().Group != rbacv1.GroupName || !strings.HasSuffix(candidate.GetKind(), "Binding") {
			continue
		}
		binding := typed[rbacv1.RoleBinding](candidate.Object)
		binds := slices.ContainsFunc(binding.Subjects, func(s rbacv1.Subject) bool {
			return s.Kind == rbacv1.ServiceAccountKind && s.Name == account && cmp.Or(s.Namespace, binding.Namespace) == o.GetNamespace()
		})
		if binds && slices.ContainsFunc(p.rulesOf(binding), func(rule rbacv1.PolicyRule) bool {
			return allows(rule.Verbs, "create", "update", "patch") &&
				((binding.Namespace == "" && extendsAPI(rule)) || p.writesUnsavedConfig(rule, cmp.Or(binding.Namespace, o.GetNamespace())))
		}) {
			return true
		}
	}
	return false
}

func (p *pastWork) rulesOf(binding rbacv1.RoleBinding) []rbacv1.PolicyRule {
	role := cluster.Ref{Group: rbacv1.GroupName, Kind: binding.RoleRef.Kind, Name: binding.RoleRef.Name}
	if role.Kind == "Role" {
		role.Namespace = binding.Namespace
	} else if role.Name == "cluster-admin" {
		all := []string{"*"}
		return []rbacv1.PolicyRule{{APIGroups: all, Resources: all, Verbs: all}}
	}
	for _, o := range p.objects {
		if cluster.RefOf(o).Is(role) {
			return typed[rbacv1.Role](o.Object).Rules
		}
	}
	return nil
}

func allows(granted []string, anyOf ...string) bool {
	return slices.ContainsFunc(granted, func(one string) bool { return one == "*" || slices.Contains(anyOf, one) })
}

// extendsAPI reports whether a rule covers webhooks, CustomResourceDefinitions or APIServices, which all take a caBundle.
func extendsAPI(rule rbacv1.PolicyRule) bool {
	return allows(rule.APIGroups, "admissionregistration.k8s.io", "apiextensions.k8s.io", "apiregistration.k8s.io")
}

// writesUnsavedConfig reports whether a rule covers a Secret or ConfigMap that a backup leaves out: one in a system
// namespace, or a placeholder of the release. Those that a Job creates in an app's namespace are restored.
func (p *pastWork) writesUnsavedConfig(rule rbacv1.PolicyRule, namespace string) bool {
	if !allows(rule.APIGroups, "") || !allows(rule.Resources, "secrets", "configmaps") {
		return false
	}
	return guest.System(namespace) || slices.ContainsFunc(p.objects, func(o *unstructured.Unstructured) bool {
		if !cluster.RefOf(o).IsConfig() || o.GetNamespace() != namespace || !allows(rule.Resources, strings.ToLower(o.GetKind())+"s") {
			return false
		}
		if len(rule.ResourceNames) > 0 {
			return slices.Contains(rule.ResourceNames, o.GetName())
		}
		data, _, _ := unstructured.NestedStringMap(o.Object, "data")
		for _, value := range data {
			if value != "" {
				return false
			}
		}
		return o.Object["binaryData"] == nil
	})
}
