package team

import (
	"slices"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/api"
)

// Problem is why a site would refuse an object of a team.
type Problem struct {
	Path      []string // of the key in the object; an index is a decimal number
	Text, Try string
}

// Check returns what a site would refuse of an object. Its namespace is set if its kind has one. Values that still hold
// a ${variable} or ciphertext are left to the site.
func Check(t *api.Team, o *unstructured.Unstructured) []Problem {
	if !slices.Contains(t.Spec.Namespaces, o.GetNamespace()) {
		return []Problem{{[]string{"metadata", "namespace"}, "is not a namespace of team " + t.Name, "use one of the team's namespaces"}}
	}
	return nil
}
