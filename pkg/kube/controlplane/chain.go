package controlplane

import (
	"fmt"
	"maps"
	"net/http"

	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	apiextensions "k8s.io/apiextensions-apiserver/pkg/apiserver"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/admission"
	"k8s.io/apiserver/pkg/authentication/group"
	"k8s.io/apiserver/pkg/authentication/request/bearertoken"
	"k8s.io/apiserver/pkg/authentication/request/union"
	authorizers "k8s.io/apiserver/pkg/authorization/union"
	"k8s.io/apiserver/pkg/endpoints/filters"
	"k8s.io/apiserver/pkg/registry/generic"
	"k8s.io/apiserver/pkg/registry/rest"
	genericapiserver "k8s.io/apiserver/pkg/server"
	serverstorage "k8s.io/apiserver/pkg/server/storage"
	"k8s.io/apiserver/pkg/util/notfoundhandler"
	"k8s.io/apiserver/pkg/util/webhook"
	"k8s.io/client-go/kubernetes"
	aggregator "k8s.io/kube-aggregator/pkg/apiserver"
	aggregatorscheme "k8s.io/kube-aggregator/pkg/apiserver/scheme"
	openapi "k8s.io/kube-openapi/pkg/common"
	"k8s.io/kubernetes/pkg/api/legacyscheme"
	"k8s.io/kubernetes/pkg/controlplane"
	upstream "k8s.io/kubernetes/pkg/controlplane/apiserver"
	"k8s.io/kubernetes/pkg/controlplane/apiserver/options"
	kubeopenapi "k8s.io/kubernetes/pkg/generated/openapi"

	"github.com/atollhq/atoll/pkg/kube/boot"
)

// chain is the configuration of the three servers that hand requests on: aggregator, own kinds, custom resources.
type chain struct {
	cfg        Config
	generic    *genericapiserver.Config
	own        *upstream.Config
	custom     *apiextensions.Config
	aggregator *aggregator.Config
}

// serverName is what the servers call themselves, in leases among others.
const serverName = "atoll-hub"

// newChain follows upstream's generic sample, which fixes the kinds that are described; ours has those of cfg.Groups besides.
func newChain(opts options.CompletedOptions, cfg Config) (*chain, error) {
	schemes := []*runtime.Scheme{legacyscheme.Scheme, apiextensions.Scheme, aggregatorscheme.Scheme}
	for _, g := range cfg.Groups {
		schemes = append(schemes, g.Scheme)
	}
	generic, informers, storage, err := upstream.BuildGenericConfig(opts, schemes, controlplane.DefaultGenericAPIResourceConfigSource(), definitions(cfg.Groups), nil)
	if err != nil {
		return nil, err
	}
	if cfg.Tokens != nil {
		// Discovery, without which kubectl does nothing, is granted to the group system:authenticated.
		tokens := group.NewAuthenticatedGroupAdder(bearertoken.New(cfg.Tokens))
		generic.Authentication.Authenticator = union.New(tokens, generic.Authentication.Authenticator)
	}
	if cfg.Authorizer != nil {
		generic.Authorization.Authorizer, err = authorizers.New(
			authorizers.NamedAuthorizer{AuthorizerName: "atoll", Authorizer: cfg.Authorizer},
			authorizers.NamedAuthorizer{AuthorizerName: "kubernetes", Authorizer: generic.Authorization.Authorizer})
		if err != nil {
			return nil, err
		}
	}
	if generic.AuditBackend != nil {
		generic.AuditBackend = withoutQuotedBodies{anyPatch{generic.AuditBackend}}
	}
	resolver := webhook.NewDefaultServiceResolver()
	own, initializers, err := upstream.CreateConfig(opts, generic, informers, nil, storage, resolver, nil)
	if err != nil {
		return nil, err
	}
	wrapper := webhook.NewDefaultAuthenticationInfoResolverWrapper(own.ProxyTransport, own.Generic.EgressSelector, own.Generic.LoopbackClientConfig, own.Generic.TracerProvider)
	custom, err := upstream.CreateAPIExtensionsConfig(*own.Generic, own.VersionedInformers, initializers, opts, 1, resolver, wrapper)
	if err != nil {
		return nil, err
	}
	custom.ExtraConfig.CRDRESTOptionsGetter = archivalOptions{custom.ExtraConfig.CRDRESTOptionsGetter, cfg.Archival}
	if cfg.Admission != nil {
		custom.GenericConfig.AdmissionControl = admission.NewChainHandler(custom.GenericConfig.AdmissionControl, cfg.Admission)
	}
	front, err := upstream.CreateAggregatorConfig(*own.Generic, opts, own.VersionedInformers, resolver, own.ProxyTransport, own.PeerProxy, initializers)
	if err != nil {
		return nil, err
	}
	// There are no Services behind which further API servers could be.
	front.ExtraConfig.DisableRemoteAvailableConditionController = true
	if cfg.Front != nil {
		api := front.GenericConfig.BuildHandlerChainFunc
		front.GenericConfig.BuildHandlerChainFunc = func(handler http.Handler, c *genericapiserver.Config) http.Handler {
			return cfg.Front(api(handler, c))
		}
	}
	boot.DeferOpenAPI(own.Generic) // after the other two servers have copied the configuration
	return &chain{cfg: cfg, generic: own.Generic, own: own, custom: custom, aggregator: front}, nil
}

// definitions joins the descriptions of upstream's kinds with those of the groups.
func definitions(groups []Group) openapi.GetOpenAPIDefinitions {
	return func(ref openapi.ReferenceCallback) map[string]openapi.OpenAPIDefinition {
		all := kubeopenapi.GetOpenAPIDefinitions(ref)
		for _, g := range groups {
			maps.Copy(all, g.Definitions(ref))
		}
		return all
	}
}

// build makes the servers, from the one that is asked last to the one that is asked first.
func (c *chain) build() (*aggregator.APIAggregator, error) {
	nobody := notfoundhandler.New(c.generic.Serializer, filters.NoMuxAndDiscoveryIncompleteKey)
	custom, err := c.custom.Complete().New(genericapiserver.NewEmptyDelegateWithCustomHandler(nobody))
	if err != nil {
		return nil, fmt.Errorf("custom resources: %w", err)
	}
	enabled := c.custom.GenericConfig.MergedResourceConfig.ResourceEnabled(apiextensionsv1.SchemeGroupVersion.WithResource("customresourcedefinitions"))

	completed := c.own.Complete()
	own, err := completed.New(serverName, custom.GenericAPIServer)
	if err != nil {
		return nil, err
	}
	client, err := kubernetes.NewForConfig(c.generic.LoopbackClientConfig)
	if err != nil {
		return nil, err
	}
	providers, err := completed.GenericStorageProviders(client.Discovery())
	if err != nil {
		return nil, err
	}
	if err := own.InstallAPIs(withCore(providers, c.cfg.Core)...); err != nil {
		return nil, err
	}
	priorities := upstream.DefaultGenericAPIServicePriorities()
	for _, g := range c.cfg.Groups {
		// After the standard groups and before the aggregator, which looks at what is there.
		if err := own.GenericAPIServer.InstallAPIGroup(g.Info); err != nil {
			return nil, err
		}
		for _, v := range g.Info.PrioritizedVersions {
			priorities[v] = upstream.APIServicePriority{Group: 2000, Version: 15}
		}
	}
	boot.ServeOpenAPIOnDemand(own.GenericAPIServer.Handler, c.generic)
	crds := custom.Informers.Apiextensions().V1().CustomResourceDefinitions()
	return upstream.CreateAggregatorServer(c.aggregator.Complete(), own.GenericAPIServer, crds, enabled, priorities)
}

// withCore adds resources to the core group.
func withCore(providers []upstream.RESTStorageProvider, core map[string]rest.Storage) []upstream.RESTStorageProvider {
	for i, p := range providers {
		if p.GroupName() == "" && len(core) > 0 {
			providers[i] = coreProvider{p, core}
		}
	}
	return providers
}

type coreProvider struct {
	upstream.RESTStorageProvider
	more map[string]rest.Storage
}

// NewRESTStorage implements upstream.RESTStorageProvider.
func (p coreProvider) NewRESTStorage(source serverstorage.APIResourceConfigSource, getter generic.RESTOptionsGetter) (genericapiserver.APIGroupInfo, error) {
	info, err := p.RESTStorageProvider.NewRESTStorage(source, getter)
	if err == nil {
		maps.Copy(info.VersionedResourcesStorageMap["v1"], p.more)
	}
	return info, err
}
