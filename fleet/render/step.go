package render

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/internal/manifest"
	"github.com/atollhq/atoll/fleet/repo"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// step is the way from one bundle of an app to another.
type step struct {
	server        *dryrun.Server
	app           *repo.App
	before, after *contents
	// known are the outcomes of objects without variables, which are the same at every site.
	known map[id]objectStep
}

// objectStep is what a step means for an object that both bundles have.
type objectStep struct {
	problems []dryrun.Problem // why the object cannot be changed in place
	forced   bool             // the object asks to be deleted and created again in that case
	keptBy   string           // the marker that forbids a site to delete the object
	// takesClaims is set for a StatefulSet whose claims Kubernetes deletes with it.
	takesClaims bool
}

// guardedKinds lists what guards.allowDelete lacks for a site to delete the object and create it again.
func (s objectStep) guardedKinds(app *repo.App, i id) (kinds []string) {
	if app.Guards.Keeps(wire.Object(i), false) != "" {
		kinds = append(kinds, i.Kind)
	}
	if claim := (wire.Object{Kind: "PersistentVolumeClaim"}); s.takesClaims && app.Guards.Keeps(claim, false) != "" {
		kinds = append(kinds, claim.Kind)
	}
	return kinds
}

// outcome returns the objects that cannot be changed in place, given the values of variables before and after.
func (s *step) outcome(old, now map[string]any) map[id]objectStep {
	old, now = manifest.ValuesIn(s.before.bundle, old), manifest.ValuesIn(s.after.bundle, now)
	out := map[id]objectStep{}
	for i, after := range s.after.objects {
		before := s.before.objects[i]
		if before == nil {
			continue
		}
		result, known := s.known[i]
		if !known {
			result = s.compare(before, after, old, now)
			if !usesVariables(before.data, old) && !usesVariables(after.data, now) {
				s.known[i] = result
			}
		}
		if len(result.problems) > 0 {
			out[i] = result
		}
	}
	return out
}

func (s *step) compare(before, after *object, old, now map[string]any) objectStep {
	i := after.id()
	switch {
	case i.Group == "batch" && i.Kind == "Job": // a site runs a changed Job again
		return objectStep{}
	case before.marked(driftMarker, "ignore"), after.marked(driftMarker, "ignore"): // a site does not apply it
		return objectStep{}
	case after.annotation(SchemaAnnotation) == "off", allowed(s.app.Allow.Schema, after):
		return objectStep{}
	}
	from, to := manifest.Fill(before.data, old), manifest.Fill(after.data, now)
	encrypted := secrets.IsEncrypted(from) || secrets.IsEncrypted(to)
	if i.Group == "" && i.Kind == "Secret" && (encrypted || s.before.bundle.Chart != nil || s.after.bundle.Chart != nil) {
		from, to = withoutSecretData(from), withoutSecretData(to) // ciphertext and placeholders say nothing about a change
	} else if encrypted {
		return objectStep{}
	}
	if to = withClassesOf(from, to); reflect.DeepEqual(from, to) {
		return objectStep{}
	}
	return objectStep{
		problems: s.server.Update(from, to),
		forced:   before.marked(forceMarker, "enabled") || after.marked(forceMarker, "enabled"),
		keptBy:   cmp.Or(before.keptBy(), after.keptBy()),
		takesClaims: before.is("apps", "StatefulSet") &&
			textAt(from, "spec", "persistentVolumeClaimRetentionPolicy", "whenDeleted") == "Delete",
	}
}

// usesVariables reports whether one of the values goes into an object. A chart's dashboards and scripts are large and
// full of ${names} of their own, which are the same at every site.
func usesVariables(node any, values map[string]any) bool {
	switch x := node.(type) {
	case map[string]any:
		for _, child := range x {
			if usesVariables(child, values) {
				return true
			}
		}
	case []any:
		return slices.ContainsFunc(x, func(child any) bool { return usesVariables(child, values) })
	case string:
		for name := range values {
			if strings.Contains(x, "${"+name+"}") {
				return true
			}
		}
	}
	return false
}

func withoutSecretData(secret map[string]any) map[string]any {
	out := maps.Clone(secret)
	for _, key := range []string{"data", "stringData", "sops"} {
		delete(out, key)
	}
	return out
}
