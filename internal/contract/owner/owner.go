// Package owner tells the objects of a fleet's teams from the platform's, by the labels that the fleet agent sets.
// Where both want the same port or path, a site's controllers serve the platform.
package owner

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	listers "k8s.io/client-go/listers/core/v1"
)

const (
	// TeamLabel names the team of a namespace, and of each object of a team's app.
	TeamLabel = "fleet.atoll.dev/team"
	// AppLabel names the app of an object that the fleet agent has applied.
	AppLabel = "fleet.atoll.dev/app"
	// QuotaName is the name of the ResourceQuota in each of a team's namespaces.
	QuotaName = "atoll-team"
)

// Teams returns the team that has a namespace, or "". A nil Teams judges objects by their own labels alone.
type Teams func(namespace string) string

// TeamsIn reads the teams from a cache of namespaces.
func TeamsIn(namespaces listers.NamespaceLister) Teams {
	return func(name string) string {
		namespace, err := namespaces.Get(name)
		if err != nil { // a lister fails only for a missing object
			return ""
		}
		return namespace.Labels[TeamLabel]
	}
}

// Own reports whether an object is a team's. The namespace decides only for objects of no app, such as those made with
// kubectl, because the platform's apps may have objects in a team's namespace.
func (t Teams) Own(o metav1.Object) bool {
	labels := o.GetLabels()
	return labels[TeamLabel] != "" || (labels[AppLabel] == "" && t != nil && t(o.GetNamespace()) != "")
}

// Compare sorts the platform's objects before those of teams.
func (t Teams) Compare(a, b metav1.Object) int { return PlatformFirst(t.Own(a), t.Own(b)) }

// PlatformFirst compares two things by whether each is a team's.
func PlatformFirst(aOfTeam, bOfTeam bool) int {
	switch {
	case aOfTeam == bOfTeam:
		return 0
	case aOfTeam:
		return 1
	}
	return -1
}
