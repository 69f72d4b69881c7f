package team

import (
	"fmt"
	"slices"

	"github.com/atollhq/atoll/fleet/api"
)

// Grants lists the namespaces, hosts and ports of a team, which may be nil. Sites store these texts.
func Grants(t *api.Team) (all []string) {
	if t == nil {
		return nil
	}
	for _, namespace := range t.Spec.Namespaces {
		all = append(all, "namespace "+namespace)
	}
	for _, host := range t.Spec.Hosts {
		all = append(all, "host "+host)
	}
	for _, port := range t.Spec.Ports {
		all = append(all, fmt.Sprint("port ", port))
	}
	return all
}

// Revokes reports whether a team has lost one of its Grants.
func Revokes(before, after []string) bool {
	return slices.ContainsFunc(before, func(grant string) bool { return !slices.Contains(after, grant) })
}
