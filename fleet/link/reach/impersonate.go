package reach

import (
	"strings"

	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/internal/team"
)

// Impersonation returns who a user of the hub is at a site. The caller limits role to the site's hub-reach.
func Impersonation(user string, role access.Role, session string) rest.ImpersonationConfig {
	return rest.ImpersonationConfig{
		UserName: nameAtSite(user), Groups: groupsOf(role), Extra: map[string][]string{"atoll.dev/session": {session}},
	}
}

// nameAtSite prefixes names of the system, which mean something on the site that they do not mean on the hub.
func nameAtSite(user string) string {
	if strings.HasPrefix(user, "system:") || strings.HasPrefix(user, team.User("")) {
		return "hub:" + user
	}
	return user
}

func groupsOf(role access.Role) []string { return []string{group, groupPrefix + role.String()} }
