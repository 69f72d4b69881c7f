package hubapi

import (
	"fmt"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/internal/remedy"
)

// HubRoles are the ClusterRoles that the hub binds on request.
var HubRoles = []string{
	"atoll-fleet-admin", "atoll-fleet-editor", "atoll-fleet-viewer", "atoll-fleet-reviewer", "atoll-fleet-planner", "system:monitoring",
}

// RoleBinding says that a user or group has a ClusterRole at the hub.
type RoleBinding struct {
	Subject api.Subject `json:"subject"`
	Role    string      `json:"role"`
}

// Check refuses a binding that the hub neither creates nor removes on request.
func (b RoleBinding) Check() error {
	switch name := b.Subject.Name; {
	case !slices.Contains(HubRoles, b.Role):
		return remedy.Wrap(fmt.Errorf("there is no hub role %q", b.Role), "choose from %s", strings.Join(HubRoles, ", "))
	case b.Subject.Kind != "User" && b.Subject.Kind != "Group":
		return remedy.Wrap(fmt.Errorf("%q is not a kind of subject", b.Subject.Kind), "use User or Group")
	case name == "" || len(name) > 253:
		return remedy.Wrap(fmt.Errorf("the subject's name has %d bytes", len(name)), "give a name of 1 to 253 bytes")
	case strings.HasPrefix(name, "system:"): // such as system:unauthenticated
		return remedy.Wrap(fmt.Errorf("the name %q is reserved for Kubernetes", name), "name one of your own users or groups")
	}
	return nil
}
