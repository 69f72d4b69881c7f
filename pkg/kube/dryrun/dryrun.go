// Package dryrun tells what an API server would say of a new object, without one.
//
// Objects are decoded, defaulted, converted and validated by the code that Kubernetes' own API server runs before it stores them: the strategies of
// its registries, and for custom kinds those of the server of CustomResourceDefinitions, with schemas and CEL rules. What depends on the state of a
// cluster is not looked at: names and addresses that are taken, quotas, webhooks. Keys that a kind does not have are not looked at either.
//
// The rules are those of the Kubernetes that this program carries. A panic in them is a problem of the object that caused it.
package dryrun

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/go-logr/logr"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/api/validate/content"
	"k8s.io/apimachinery/pkg/api/validation"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/apiserver/pkg/endpoints/deprecation"
	"k8s.io/apiserver/pkg/endpoints/request"
	"k8s.io/apiserver/pkg/registry/rest"
	"k8s.io/klog/v2"
	"k8s.io/kubernetes/pkg/api/legacyscheme"
	"k8s.io/kubernetes/pkg/apis/core"
	"k8s.io/kubernetes/pkg/capabilities"

	"github.com/atollhq/atoll/internal/quantity"
)

// Server knows the built-in kinds, and custom ones once they are defined. Create may be called from several goroutines, Define not beside it.
type Server struct {
	builtin map[schema.GroupKind]rest.RESTCreateStrategy
	custom  map[schema.GroupVersionKind]*customKind
	readers []runtime.Decoder
}

// New returns a server that knows the built-in kinds.
func New() *Server {
	capabilities.Setup(true, 0) // as the API servers of sites have it, for which Pod Security decides. Once for a process, which then ignores this
	definitions := definitionScheme()
	return &Server{
		builtin: builtin(definitions),
		custom:  map[schema.GroupVersionKind]*customKind{},
		readers: []runtime.Decoder{legacyscheme.Codecs.UniversalDecoder(), serializer.NewCodecFactory(definitions).UniversalDecoder()},
	}
}

// Create tells what is wrong with a new object, and what its author should know although it would be taken. The object is not changed. Kinds that
// nobody has defined have no problems.
func (s *Server) Create(object map[string]any) (problems, warnings []Problem) {
	defer func() {
		if reason := recover(); reason != nil {
			problems, warnings = []Problem{{Text: fmt.Sprintf("makes Kubernetes' own check fail: %v", reason), Try: "take away what is unusual in it; such an object could stop the API server of a site"}}, nil
		}
	}()
	o, ctx, strategy, err := s.read(object)
	switch {
	case err != nil:
		return []Problem{{Text: "cannot be read: " + err.Error(), Try: "give each key a value of its type"}}, nil
	case o == nil:
		return nil, nil
	}
	problems, warnings = create(ctx, strategy, o, object)
	if text := outdated(object); text != "" {
		warnings = append(warnings, Problem{Path: []string{"apiVersion"}, Text: text})
	}
	return problems, warnings
}

func kindOf(object map[string]any) schema.GroupVersionKind {
	apiVersion, _ := object["apiVersion"].(string)
	kind, _ := object["kind"].(string)
	return schema.FromAPIVersionAndKind(apiVersion, kind)
}

// outdated is what API servers say of built-in kinds that will go, or nothing.
func outdated(object map[string]any) string {
	o, err := legacyscheme.Scheme.New(kindOf(object))
	if err != nil {
		return "" // a custom kind
	}
	o.GetObjectKind().SetGroupVersionKind(kindOf(object))
	return deprecation.WarningMessage(o)
}

// read returns an object as registries have it, with defaults. Nothing when its kind is not known.
func (s *Server) read(object map[string]any) (runtime.Object, context.Context, rest.RESTCreateStrategy, error) {
	kind := kindOf(object)
	ctx := request.WithRequestInfo(klog.NewContext(context.Background(), logr.Discard()), &request.RequestInfo{
		IsResourceRequest: true, Verb: "create", APIGroup: kind.Group, APIVersion: kind.Version,
	})
	if custom := s.custom[kind]; custom != nil {
		o, err := custom.read(object)
		return o, ctx, custom, err
	}
	strategy := s.builtin[kind.GroupKind()]
	if strategy == nil {
		return nil, nil, nil, nil
	}
	text, err := json.Marshal(object)
	if err != nil {
		return nil, nil, nil, err
	}
	for _, reader := range s.readers {
		o, err := quantity.Decode(reader, text, &kind, nil)
		if runtime.IsNotRegisteredError(err) {
			continue
		}
		return o, ctx, strategy, err
	}
	return nil, nil, nil, nil // a version that this Kubernetes does not have
}

// create does what rest.BeforeCreate does, but says all that is wrong, and where.
func create(ctx context.Context, strategy rest.RESTCreateStrategy, o runtime.Object, written map[string]any) (problems, warnings []Problem) {
	m, err := meta.Accessor(o)
	if err != nil {
		return []Problem{{Text: err.Error(), Try: "begin with apiVersion, kind and metadata"}}, nil
	}
	ctx = request.WithNamespace(ctx, m.GetNamespace())
	rest.FillObjectMetaSystemFields(m)
	if service, ok := o.(*core.Service); ok {
		reserve(&service.Spec)
	}
	strategy.PrepareForCreate(ctx, o)
	errs := strategy.Validate(ctx, o)
	errs = append(errs, validation.ValidateObjectMetaAccessor(m, strategy.NamespaceScoped(), pathSegment, field.NewPath("metadata"))...)
	for _, e := range errs {
		if e.Type == field.ErrorTypeInvalid && e.BadValue == nil && e.Field == "<nil>" && len(errs) > 1 {
			continue // says only that rules were not tried because of the others
		}
		problems = appendNew(problems, problemOf(e, written))
	}
	if len(problems) > 0 {
		return problems, nil // what warns expects that all is valid
	}
	for _, text := range strategy.WarningsOnCreate(ctx, o) {
		warnings = appendNew(warnings, warningOf(text, written))
	}
	return nil, warnings
}

// pathSegment is what names of all kinds have in common; kinds say themselves what more they want.
func pathSegment(name string, prefix bool) []string {
	if prefix {
		return content.IsPathSegmentPrefix(name)
	}
	return content.IsPathSegmentName(name)
}

// reserve fills in what the registry allocates for a Service before it validates.
func reserve(spec *core.ServiceSpec) {
	if spec.ClusterIP != "" && len(spec.ClusterIPs) == 0 {
		spec.ClusterIPs = []string{spec.ClusterIP}
	}
	local := spec.ExternalTrafficPolicy == core.ServiceExternalTrafficPolicyLocal
	if spec.Type == core.ServiceTypeLoadBalancer && local && spec.HealthCheckNodePort == 0 {
		spec.HealthCheckNodePort = 30000 // any port
	}
}
