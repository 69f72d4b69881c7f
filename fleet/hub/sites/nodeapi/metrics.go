package nodeapi

import (
	"context"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metainternal "k8s.io/apimachinery/pkg/apis/meta/internalversion"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apiserver/pkg/registry/rest"
	genericapiserver "k8s.io/apiserver/pkg/server"
	"k8s.io/kube-openapi/pkg/common"
	"k8s.io/metrics/pkg/apis/metrics/v1beta1"
	"sigs.k8s.io/metrics-server/pkg/api/generated/openapi"

	"github.com/atollhq/atoll/fleet/api"
)

// MetricsGroup is what `kubectl top` asks.
const MetricsGroup = v1beta1.GroupName

// Metrics returns the API group of `kubectl top nodes`, with its scheme.
func Metrics(cfg Config) (*runtime.Scheme, *genericapiserver.APIGroupInfo, error) {
	scheme := runtime.NewScheme()
	internal := schema.GroupVersion{Group: MetricsGroup, Version: runtime.APIVersionInternal}
	for _, gv := range []schema.GroupVersion{v1beta1.SchemeGroupVersion, internal} {
		scheme.AddKnownTypes(gv, &v1beta1.NodeMetrics{}, &v1beta1.NodeMetricsList{})
	}
	metav1.AddToGroupVersion(scheme, v1beta1.SchemeGroupVersion)
	metav1.AddToGroupVersion(scheme, schema.GroupVersion{Version: "v1"})
	if err := metainternal.AddToScheme(scheme); err != nil {
		return nil, nil, err
	}
	if err := scheme.SetVersionPriority(v1beta1.SchemeGroupVersion); err != nil {
		return nil, nil, err
	}
	info := genericapiserver.NewDefaultAPIGroupInfo(MetricsGroup, scheme, runtime.NewParameterCodec(scheme), serializer.NewCodecFactory(scheme))
	info.VersionedResourcesStorageMap[v1beta1.SchemeGroupVersion.Version] = map[string]rest.Storage{
		"nodes": &metrics{TableConvertor: rest.NewDefaultTableConvertor(v1beta1.Resource("nodes")), cfg: cfg},
	}
	return scheme, &info, nil
}

// Definitions describe the types of the group. Metrics-server's descriptions are taken for them alone: it has all that its own refer to.
func Definitions(ref common.ReferenceCallback) map[string]common.OpenAPIDefinition {
	all, out := openapi.GetOpenAPIDefinitions(ref), map[string]common.OpenAPIDefinition{}
	for _, name := range []string{v1beta1.NodeMetrics{}.OpenAPIModelName(), v1beta1.NodeMetricsList{}.OpenAPIModelName()} {
		out[name] = all[name]
	}
	return out
}

// metrics is the resource "nodes" of the group.
type metrics struct {
	rest.TableConvertor
	cfg Config
}

var (
	_ rest.Getter               = &metrics{}
	_ rest.Lister               = &metrics{}
	_ rest.Scoper               = &metrics{}
	_ rest.SingularNameProvider = &metrics{}
)

func (*metrics) New() runtime.Object     { return &v1beta1.NodeMetrics{} }
func (*metrics) NewList() runtime.Object { return &v1beta1.NodeMetricsList{} }
func (*metrics) Destroy()                {}
func (*metrics) NamespaceScoped() bool   { return false }
func (*metrics) GetSingularName() string { return "" }

// Get implements rest.Getter.
func (m *metrics) Get(ctx context.Context, name string, _ *metav1.GetOptions) (runtime.Object, error) {
	if site, ok := m.cfg.one(ctx, name); ok {
		if u := m.cfg.usageOf(site); u != nil {
			return u, nil
		}
	}
	return nil, apierrors.NewNotFound(v1beta1.Resource("nodes"), name)
}

// List implements rest.Lister.
func (m *metrics) List(ctx context.Context, o *metainternal.ListOptions) (runtime.Object, error) {
	all, _ := m.cfg.picked(ctx, o)
	list := &v1beta1.NodeMetricsList{Items: []v1beta1.NodeMetrics{}}
	for _, site := range all {
		if u := m.cfg.usageOf(site); u != nil {
			list.Items = append(list.Items, *u)
		}
	}
	return list, nil
}

// told is how often at most a site says what it uses.
const told = 10 * time.Minute

// usageOf is what the boxes of a site used when they said so last; nothing when they have not, or when the site is away.
func (c Config) usageOf(site *api.Site) *v1beta1.NodeMetrics {
	var cpu, memory int64
	for i := range site.Status.Nodes {
		cpu += site.Status.Nodes[i].UsedCPU
		memory += site.Status.Nodes[i].UsedMemory
	}
	if cpu == 0 && memory == 0 || site.Status.Phase != api.PhaseConnected {
		return nil
	}
	return &v1beta1.NodeMetrics{
		ObjectMeta: metav1.ObjectMeta{Name: site.Name, CreationTimestamp: c.heard(site), Labels: site.Labels},
		Timestamp:  c.heard(site), Window: metav1.Duration{Duration: told},
		Usage: corev1.ResourceList{
			corev1.ResourceCPU: *resource.NewMilliQuantity(cpu, resource.DecimalSI), corev1.ResourceMemory: *resource.NewQuantity(memory, resource.BinarySI),
		},
	}
}
