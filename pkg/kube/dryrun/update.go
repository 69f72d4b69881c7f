package dryrun

import (
	"maps"
	"reflect"
	"slices"
	"strings"

	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/apiserver/pkg/endpoints/request"
	"k8s.io/apiserver/pkg/registry/rest"
	"k8s.io/kubernetes/pkg/apis/core"
)

// Update reports why an API server that has the object before would refuse to change it into after. Both get their
// defaults. Problems that after has on its own are left to Create. Objects that cannot be read, and kinds that nobody
// has defined, have no problems. Problem.Try is empty: the remedy depends on how the caller applies objects.
func (s *Server) Update(before, after map[string]any) []Problem {
	if kindOf(before) != kindOf(after) && s.custom[kindOf(after)] != nil {
		return nil // converting a custom kind may take a webhook
	}
	before, after = withoutSchemas(before), withoutSchemas(after)
	var problems []Problem
	for _, e := range s.updateErrors(before, after) {
		detail, _, _ := strings.Cut(e.Detail, "\n") // some go on with a diff of Go values
		path := pathOf(e.Field)
		paths := [][]string{path}
		if slices.Equal(path, []string{"spec"}) {
			if culprits := s.culprits(before, after); len(culprits) > 0 {
				paths = culprits
			}
		}
		for _, p := range paths {
			problems = appendNew(problems, Problem{Path: p, Text: detail})
		}
	}
	return problems
}

// culprits finds the keys to blame where upstream refuses a spec as a whole, by changing one key at a time.
func (s *Server) culprits(before, after map[string]any) (paths [][]string) {
	old, _ := before["spec"].(map[string]any)
	now, _ := after["spec"].(map[string]any)
	keys := slices.AppendSeq(slices.Collect(maps.Keys(old)), maps.Keys(now))
	slices.Sort(keys)
	for _, key := range slices.Compact(keys) {
		if old == nil || reflect.DeepEqual(old[key], now[key]) {
			continue
		}
		trial, spec := maps.Clone(before), maps.Clone(old)
		spec[key], trial["spec"] = now[key], spec
		if slices.ContainsFunc(s.updateErrors(before, trial), func(e *field.Error) bool { return e.Field == "spec" }) {
			paths = append(paths, []string{"spec", key})
		}
	}
	return paths
}

// updateErrors leaves out the errors of an update that changes nothing: those are not caused by the step.
func (s *Server) updateErrors(before, after map[string]any) field.ErrorList {
	errs := s.validateUpdate(before, after)
	if len(errs) == 0 {
		return nil
	}
	own := s.validateUpdate(after, after)
	return slices.DeleteFunc(errs, func(e *field.Error) bool {
		return slices.ContainsFunc(own, func(o *field.Error) bool { return o.Field == e.Field && o.Detail == e.Detail })
	})
}

// validateUpdate does what rest.BeforeUpdate does.
func (s *Server) validateUpdate(before, after map[string]any) (errs field.ErrorList) {
	defer func() {
		if recover() != nil {
			errs = nil // Create reports objects on which upstream's code panics
		}
	}()
	old, ctx, creator, err := s.read(before)
	if err != nil || old == nil {
		return nil
	}
	now, _, creatorNow, err := s.read(after)
	if err != nil || now == nil {
		return nil
	}
	if custom, ok := creatorNow.(*customKind); ok {
		creatorNow = custom.RESTCreateStrategy
	}
	strategy, ok := creatorNow.(rest.RESTUpdateStrategy)
	if !ok {
		return nil
	}
	stored, err := meta.Accessor(old)
	if err != nil {
		return nil
	}
	sent, err := meta.Accessor(now)
	if err != nil {
		return nil
	}
	kind := kindOf(after)
	ctx = request.WithNamespace(ctx, stored.GetNamespace())
	rest.FillObjectMetaSystemFields(stored)
	creator.PrepareForCreate(ctx, old)
	stored.SetResourceVersion("1")
	sent.SetResourceVersion("1")
	sent.SetUID(stored.GetUID())
	sent.SetGeneration(stored.GetGeneration())
	sent.SetCreationTimestamp(stored.GetCreationTimestamp())
	addClusterState(old, now)
	ctx = request.WithRequestInfo(ctx, &request.RequestInfo{
		IsResourceRequest: true, Verb: "update", APIGroup: kind.Group, APIVersion: kind.Version,
	})
	strategy.PrepareForUpdate(ctx, now, old)
	return strategy.ValidateUpdate(ctx, now, old)
}

// addClusterState adds what controllers and allocators put into a stored object, where validation depends on that.
func addClusterState(stored, sent runtime.Object) {
	switch old := stored.(type) {
	case *core.PersistentVolumeClaim:
		old.Status.Phase, old.Status.Capacity = core.ClaimBound, old.Spec.Resources.Requests.DeepCopy()
	case *core.Service:
		if now, ok := sent.(*core.Service); ok {
			allocate(&old.Spec, &now.Spec)
		}
	case *apiextensions.CustomResourceDefinition:
		apiextensions.SetCRDCondition(old, apiextensions.CustomResourceDefinitionCondition{
			Type: apiextensions.Established, Status: apiextensions.ConditionTrue,
		})
	}
}

// allocate fills in what the registry of Services allocates and carries over to an update. An allocated value is not
// known here, so it is taken to be the one that the update names.
func allocate(old, now *core.ServiceSpec) {
	if old.Type == core.ServiceTypeExternalName || now.Type == core.ServiceTypeExternalName {
		return
	}
	if old.ClusterIP == "" && now.ClusterIP == core.ClusterIPNone {
		old.ClusterIP = "192.0.2.1" // any address: a Service that has one cannot become headless
	}
	fillFromOther(&old.ClusterIP, &now.ClusterIP)
	fillFromOther(&old.IPFamilies, &now.IPFamilies)
	fillFromOther(&old.IPFamilyPolicy, &now.IPFamilyPolicy)
	fillFromOther(&old.HealthCheckNodePort, &now.HealthCheckNodePort)
	if old.ClusterIP != "" {
		old.ClusterIPs, now.ClusterIPs = []string{old.ClusterIP}, []string{now.ClusterIP}
	}
}

func fillFromOther[T any](a, b *T) {
	switch {
	case reflect.ValueOf(a).Elem().IsZero():
		*a = *b
	case reflect.ValueOf(b).Elem().IsZero():
		*b = *a
	}
}

// withoutSchemas saves decoding and compiling a definition's schemas, which may be megabytes and may change in any way.
func withoutSchemas(object map[string]any) map[string]any {
	spec, _ := object["spec"].(map[string]any)
	versions, _ := spec["versions"].([]any)
	if kindOf(object).GroupKind() != apiextensions.Kind("CustomResourceDefinition") || versions == nil {
		return object
	}
	object, spec, versions = maps.Clone(object), maps.Clone(spec), slices.Clone(versions)
	object["spec"], spec["versions"] = spec, versions
	delete(spec, "conversion") // may change too, and a site leaves out a placeholder for the webhook's CA
	for i, v := range versions {
		if version, ok := v.(map[string]any); ok {
			version = maps.Clone(version)
			version["schema"], versions[i] = map[string]any{"openAPIV3Schema": map[string]any{"type": "object"}}, version
		}
	}
	return object
}
