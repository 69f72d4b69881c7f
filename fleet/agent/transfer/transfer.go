// Package transfer does the work in a site's cluster when apps leave it or arrive: it stops and resumes pods, exports the
// objects that Git does not hold, and brings those objects and the claims back. Every operation can be repeated.
package transfer

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/internal/guest"
)

const (
	fieldManager = "atoll-recovery"
	// labelApp marks what the fleet's agent applies, and so what comes back from Git.
	labelApp = "fleet.atoll.dev/app"
)

// Scope is the part of a cluster that holds the apps of one site.
type Scope struct {
	// Guest is nil for the cluster's own apps, which have every namespace but Kubernetes' own and those of Guests.
	Guest  *guest.Map
	Guests []string
}

// Has reports whether a namespace is in the scope.
func (s Scope) Has(namespace string) bool {
	if namespace == "" || guest.System(namespace) {
		return false
	}
	if s.Guest != nil {
		return s.Guest.Has(namespace)
	}
	return !slices.ContainsFunc(s.Guests, func(site string) bool { return (&guest.Map{Site: site}).Has(namespace) })
}

// StoreNamespace is where the agent keeps the releases and generated values of the scope's charts.
func (s Scope) StoreNamespace() string {
	if s.Guest == nil {
		return metav1.NamespaceSystem
	}
	return metav1.NamespaceSystem + guest.Suffix(s.Guest.Site)
}

// Namespaces lists the scope's namespaces that are not being deleted.
func (s Scope) Namespaces(ctx context.Context, c client.Client) (names []string, err error) {
	var list corev1.NamespaceList
	if err := c.List(ctx, &list); err != nil {
		return nil, fmt.Errorf("list the namespaces: %w", err)
	}
	for _, n := range list.Items {
		if s.Has(n.Name) && n.DeletionTimestamp == nil {
			names = append(names, n.Name)
		}
	}
	return names, nil
}

// EnsureNamespace creates a namespace if it is missing.
func EnsureNamespace(ctx context.Context, c client.Client, name string) error {
	err := c.Create(ctx, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name}}, client.FieldOwner(fieldManager))
	if client.IgnoreAlreadyExists(err) != nil {
		return fmt.Errorf("create namespace %s: %w", name, err)
	}
	return nil
}
