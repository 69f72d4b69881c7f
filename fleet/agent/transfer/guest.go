package transfer

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/internal/guest"
)

const isolationPolicy = "atoll-guest"

// Isolate keeps a guest's pods from connecting to the host's. An address that renaming has missed, such as one that is
// compiled in, then fails instead of writing one shop's sales into the other's database.
func Isolate(ctx context.Context, c client.Client, s Scope) error {
	namespaces, err := s.Namespaces(ctx, c)
	if err != nil {
		return err
	}
	var nodes corev1.NodeList
	if err := c.List(ctx, &nodes); err != nil {
		return fmt.Errorf("list the nodes: %w", err)
	}
	spec := isolation(namespaces, nodes.Items)
	for _, namespace := range namespaces {
		if err := isolate(ctx, c, namespace, spec); err != nil {
			return fmt.Errorf("isolate namespace %s: %w", namespace, err)
		}
	}
	return nil
}

func isolation(namespaces []string, nodes []corev1.Node) networkingv1.NetworkPolicySpec {
	v4, v6 := &networkingv1.IPBlock{CIDR: "0.0.0.0/0"}, &networkingv1.IPBlock{CIDR: "::/0"}
	for _, node := range nodes {
		for _, text := range node.Spec.PodCIDRs {
			if pods, err := netip.ParsePrefix(text); err == nil && pods.Addr().Is4() {
				v4.Except = append(v4.Except, text)
			} else if err == nil {
				v6.Except = append(v6.Except, text)
			}
		}
	}
	reachable := &metav1.LabelSelector{MatchExpressions: []metav1.LabelSelectorRequirement{{
		Key: corev1.LabelMetadataName, Operator: metav1.LabelSelectorOpIn, Values: append(slices.Clone(namespaces), metav1.NamespaceSystem),
	}}}
	return networkingv1.NetworkPolicySpec{
		PolicyTypes: []networkingv1.PolicyType{networkingv1.PolicyTypeEgress},
		Egress:      []networkingv1.NetworkPolicyEgressRule{{To: []networkingv1.NetworkPolicyPeer{{NamespaceSelector: reachable}, {IPBlock: v4}, {IPBlock: v6}}}},
	}
}

// isolate leaves a namespace with egress policies of its own to those: policies add up, so one more would widen them.
func isolate(ctx context.Context, c client.Client, namespace string, spec networkingv1.NetworkPolicySpec) error {
	var list networkingv1.NetworkPolicyList
	if err := c.List(ctx, &list, client.InNamespace(namespace)); err != nil {
		return err
	}
	i := slices.IndexFunc(list.Items, func(p networkingv1.NetworkPolicy) bool { return p.Name == isolationPolicy })
	hasOwn := slices.ContainsFunc(list.Items, func(p networkingv1.NetworkPolicy) bool {
		return p.Name != isolationPolicy && slices.Contains(p.Spec.PolicyTypes, networkingv1.PolicyTypeEgress)
	})
	switch {
	case hasOwn && i >= 0:
		return client.IgnoreNotFound(c.Delete(ctx, &list.Items[i]))
	case hasOwn:
		return nil
	case i < 0:
		policy := &networkingv1.NetworkPolicy{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: isolationPolicy}, Spec: spec}
		return c.Create(ctx, policy, client.FieldOwner(fieldManager))
	case equality.Semantic.DeepEqual(list.Items[i].Spec, spec):
		return nil
	}
	list.Items[i].Spec = spec
	return c.Update(ctx, &list.Items[i], client.FieldOwner(fieldManager))
}

// Remove deletes a guest's namespaces, except those with a bound claim that backedUp does not vouch for, and returns
// the ones that it has kept.
func Remove(ctx context.Context, c client.Client, s Scope, backedUp func(namespace, claim string) bool) (kept []string, err error) {
	namespaces, err := s.Namespaces(ctx, c)
	if err != nil {
		return nil, err
	}
	for _, namespace := range append(namespaces, s.StoreNamespace()) {
		var claims corev1.PersistentVolumeClaimList
		if err := c.List(ctx, &claims, client.InNamespace(namespace)); err != nil {
			return nil, fmt.Errorf("list the claims in namespace %s: %w", namespace, err)
		}
		onlyCopy := func(claim corev1.PersistentVolumeClaim) bool {
			return claim.Spec.VolumeName != "" && !backedUp(namespace, claim.Name)
		}
		if slices.ContainsFunc(claims.Items, onlyCopy) {
			kept = append(kept, namespace)
		} else if err := c.Delete(ctx, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: namespace}}); client.IgnoreNotFound(err) != nil {
			return nil, fmt.Errorf("delete namespace %s: %w", namespace, err)
		}
	}
	if err := c.DeleteAllOf(ctx, &rbacv1.ClusterRoleBinding{}, client.MatchingLabels{guest.Label: s.Guest.Site}); err != nil {
		return nil, fmt.Errorf("delete the role bindings of %s: %w", s.Guest.Site, err)
	}
	if len(kept) > 0 { // the policies of the guest's teams still have a job
		return kept, nil
	}
	for _, kind := range []client.Object{&admissionv1.ValidatingAdmissionPolicyBinding{}, &admissionv1.ValidatingAdmissionPolicy{}} {
		if err := c.DeleteAllOf(ctx, kind, client.MatchingLabels{guest.Label: s.Guest.Site}); err != nil {
			return nil, fmt.Errorf("delete the admission policies of the teams of %s: %w", s.Guest.Site, err)
		}
	}
	return nil, nil
}
