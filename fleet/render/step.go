package render

import (
	"cmp"
	"maps"
	"reflect"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/holes"
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// step is the way from one bundle of an app to another.
type step struct {
	server        *dryrun.Server
	checks        *valueChecks
	app           *repo.App
	before, after *contents
	// fixed are the objects without variables that cannot be changed in place, which are the same at every site.
	fixed   map[id]objectStep
	varying []*varyingStep
}

// varyingStep is an object with variables in either bundle.
type varyingStep struct {
	before, after *object
	from, to      holes.Set
	at            []holes.Hole          // of both
	byClass       map[string]objectStep // by the classes of both sets, and by which holes change
}

func (w *work) newStep(app *repo.App, before, after *contents) *step {
	s := &step{server: w.server.Server, checks: &w.valueChecks, app: app, before: before, after: after, fixed: map[id]objectStep{}}
	for i, now := range after.objects {
		old := before.objects[i]
		if old == nil {
			continue
		}
		v := &varyingStep{before: old, after: now, at: append(holes.Find(old.data), holes.Find(now.data)...), byClass: map[string]objectStep{}}
		if len(v.at) > 0 {
			v.from.Add(old.data, w.kinds)
			v.to.Add(now.data, w.kinds)
			s.varying = append(s.varying, v)
		} else if result := s.compare(old, now, nil, nil); len(result.problems) > 0 {
			s.fixed[i] = result
		}
	}
	return s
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

// outcome returns the objects that a group of sites cannot change in place. The caller must not change the map.
func (s *step) outcome(g *valueGroup) map[id]objectStep {
	out := s.fixed
	if len(s.varying) == 0 {
		return out
	}
	old, now := manifest.ValuesIn(s.before.bundle, g.old), manifest.ValuesIn(s.after.bundle, g.now)
	for _, v := range s.varying {
		class := v.from.Class(old, s.checks.names) + v.to.Class(now, s.checks.names) + holes.Changed(v.at, v.before.data, v.after.data, old, now)
		result, known := v.byClass[class]
		if !known && s.checks.spend(s.app.Name, g.first) {
			result = s.compare(v.before, v.after, old, now)
			v.byClass[class] = result
		}
		if len(result.problems) > 0 {
			out = maps.Clone(out)
			out[v.after.id()] = result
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

func withoutSecretData(secret map[string]any) map[string]any {
	out := maps.Clone(secret)
	for _, key := range []string{"data", "stringData", "sops"} {
		delete(out, key)
	}
	return out
}
