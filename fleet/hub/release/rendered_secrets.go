package release

import (
	"context"
	"crypto/rand"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/internal/manifest"
	"github.com/atollhq/atoll/fleet/render"
)

// secretMask hides the clear values of Secrets from the users who could not read them in the repository either.
type secretMask struct {
	gate *auth.Gate
	// key lasts as long as the process. The leader renders both sides of a diff, so equal values still compare equal.
	key []byte
}

func newSecretMask(gate *auth.Gate) secretMask { return secretMask{gate, []byte(rand.Text())} }

// mayClone reports whether a user may read the repository of a team, or the platform's for "". A failure means no.
func (m secretMask) mayClone(ctx context.Context, who user.Info, team string) bool {
	return m.gate.May(ctx, who, "get", "sources/git", sourceOf(team)) == nil
}

func (m secretMask) hide(objects ...wire.Manifest) {
	for _, object := range objects {
		manifest.Mask(object, m.key)
	}
}

func (m secretMask) hideIn(views ...render.View) {
	for _, view := range views {
		m.hide(view.Objects...)
		for _, hook := range view.Hooks {
			m.hide(hook.Object)
		}
	}
}
