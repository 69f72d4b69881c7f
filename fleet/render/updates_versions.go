package render

import (
	"fmt"
	"slices"

	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// onlyDropsStoredVersions reports whether a step fails only because a CustomResourceDefinition lacks a version in which
// objects may be stored. A site keeps such a version, and applies the rest.
func (s objectStep) onlyDropsStoredVersions(i id) bool {
	other := func(p dryrun.Problem) bool { return !slices.Contains(p.Path, "storedVersions") }
	return i.Group == "apiextensions.k8s.io" && !s.forced && len(s.problems) > 0 && !slices.ContainsFunc(s.problems, other)
}

func droppedVersionWarning(o appObject) string {
	return fmt.Sprintf("app %s: %s drops a version in which objects may be stored: a site keeps that version while "+
		"status.storedVersions lists it, and a site older than 0.6 cannot apply the app", o.app, o.id)
}
