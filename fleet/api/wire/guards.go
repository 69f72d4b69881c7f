package wire

import (
	"fmt"
	"slices"

	"github.com/atollhq/atoll/internal/contract/guarded"
)

// Guards are what keeps a release from deleting more than somebody meant. The hub's plan and the site ask the same methods, so that what the plan says
// is what happens.
type Guards struct {
	// KeepOnRemoval leaves the app's objects where they are when a site no longer has the app.
	KeepOnRemoval bool `json:"keepOnRemoval,omitempty"`
	// AllowDelete lists kinds that may be deleted although they hold data or other objects: those of GuardedKinds.
	AllowDelete []string `json:"allowDelete,omitempty"`
	// MaxDeletePercent of the app's objects may go in one release; 0 means 50, 100 means no limit.
	MaxDeletePercent int `json:"maxDeletePercent,omitempty"`
}

// Object names an object of Kubernetes.
type Object = guarded.Object

// GuardedKinds lists the kinds that stay unless an app allows to delete them.
func GuardedKinds() (kinds []string) {
	for _, o := range guarded.Kinds() {
		kinds = append(kinds, o.Kind)
	}
	return kinds
}

// Keeps says why an object stays that has left its app; nothing when it may go. removed tells that the app as a whole goes.
func (g Guards) Keeps(o Object, removed bool) string {
	allowed := slices.ContainsFunc(g.AllowDelete, func(a string) bool {
		return a == o.Kind || a == o.Kind+"/"+o.Name || a == o.Kind+"/"+o.Namespace+"/"+o.Name
	})
	switch {
	case removed && g.KeepOnRemoval:
		return "keepOnRemoval"
	case o.IsGuarded() && !allowed:
		return "guards.allowDelete does not name " + o.Kind
	}
	return ""
}

const usualPercent = 50

// Holds says why a release deletes nothing: it would be too many, of the objects that the app had. A single one is never too many, or small apps could not
// change; nor is it when the app as a whole goes, which somebody has decided on.
func (g Guards) Holds(deleted, had int, removed bool) string {
	most := g.MaxDeletePercent
	if most == 0 {
		most = usualPercent
	}
	if removed || deleted <= 1 || deleted*100 <= most*had {
		return ""
	}
	return fmt.Sprintf("would delete %d of %d objects, which is more than %d %%; allow it with guards.maxDeletePercent", deleted, had, most)
}
