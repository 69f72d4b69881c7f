package access

import (
	"slices"

	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/internal/contract/session"
)

// Replay is the right, in a Grant's sessions, to read the recordings of other users. The other rights are the kinds of
// sessions.
const Replay = "replay"

// SessionRole returns the lowest role with which a Grant may list a right. It returns false for an unknown right.
func SessionRole(right string) (Role, bool) {
	switch kind := session.Kind(right); kind {
	case session.Shell, session.Tunnel, session.Reboot, session.Recover:
		return ParseRole(kind.Role())
	case session.Restore: // the role operator would open the site's pods and Secrets
		return Viewer, true
	}
	return Viewer, right == Replay
}

// AllowsSession reports whether a Grant lists a right for a user at a site with such labels. Neither RBAC nor
// system:masters stands in for that Grant: nobody is to get a root shell by an upgrade of the hub.
func (r *Rules) AllowsSession(who user.Info, right string, site labels.Set) bool {
	needed, ok := SessionRole(right)
	found, _ := r.bindings(who)
	return ok && slices.ContainsFunc(found, func(b binding) bool {
		listed := slices.ContainsFunc(b.sessions, func(s string) bool { return session.Kind(s).Includes(session.Kind(right)) })
		return listed && b.role >= needed && b.selector.Matches(site)
	})
}
