// Package controlplane runs upstream's API server without nodes and pods: namespaces, RBAC, secrets, admission, audit, custom resources,
// and groups that the caller serves from storage of its own. The hub is built on it.
//
// It serves on a listener that the caller owns. The caller may put a handler of its own before the API, on the same port and with the
// same certificates. The controllers without which such an API is not whole (namespaces that go away, owners, quotas, service accounts,
// aggregated roles) run in the same process, on one of several at a time.
//
// It cannot be started twice in one process. On a stop it drains requests, cuts watches after a second, and returns; the datastore must
// live until then.
package controlplane

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	utilerrors "k8s.io/apimachinery/pkg/util/errors"
	"k8s.io/apiserver/pkg/admission"
	"k8s.io/apiserver/pkg/authentication/authenticator"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/authorization/authorizer"
	"k8s.io/apiserver/pkg/registry/rest"
	genericapiserver "k8s.io/apiserver/pkg/server"
	restclient "k8s.io/client-go/rest"
	cliflag "k8s.io/component-base/cli/flag"
	openapi "k8s.io/kube-openapi/pkg/common"
	upstream "k8s.io/kubernetes/pkg/controlplane/apiserver"
	sample "k8s.io/kubernetes/pkg/controlplane/apiserver/samples/generic/server"

	"github.com/atollhq/atoll/pkg/kube/boot"
	"github.com/atollhq/atoll/pkg/kube/process"
)

// identityRenewal is how often the server renews the lease that tells others of it; the lease lasts an hour.
const identityRenewal = 10 * time.Minute

// Group is an API group that is served from storage of the caller's.
type Group struct {
	Scheme *runtime.Scheme
	Info   *genericapiserver.APIGroupInfo
	// Definitions describe the group's types.
	Definitions openapi.GetOpenAPIDefinitions
}

// Args are flags of upstream's generic control plane, name to value.
type Args = process.Args

// Config is what the control plane needs.
type Config struct {
	Args     Args         // flags of the generic control plane, such as etcd-servers
	Listener net.Listener // closed by the server when it stops
	Groups   []Group
	// Front, when set, answers requests before the API does; it is given the API's own handler for all others.
	Front func(api http.Handler) http.Handler
	// Tokens, when set, knows bearer tokens beyond upstream's. It is asked first.
	Tokens authenticator.Token
	// Authorizer, when set, is asked before RBAC; what it has no opinion about is RBAC's.
	Authorizer authorizer.Authorizer
	// Admission, when set, sees changes of custom resources after upstream's own plugins.
	Admission admission.Interface
	// Core are further resources of the core group, by name, such as "nodes".
	Core map[string]rest.Storage
	// Archival are custom resources whose number only grows. They cost no memory: they have no watch cache, and the
	// garbage collector holds only those that have owners or are being deleted.
	Archival []schema.GroupResource
	// Identity elects one of several processes for the controllers; empty when there is only one.
	Identity string
}

// New returns the component. It is ready when the API is, its standard roles included.
func New(cfg Config, log *slog.Logger) *Server { return &Server{cfg: cfg, log: log} }

// Server is one control plane.
type Server struct {
	cfg Config
	log *slog.Logger

	mu       sync.Mutex
	access   *Access
	loopback *restclient.Config
	started  bool
}

// Name implements run.Component.
func (*Server) Name() string { return "control-plane" }

// Run implements run.Component.
func (s *Server) Run(ctx context.Context, ready func()) error {
	ctx = process.Context(ctx, s.Name())
	opts := sample.NewOptions()
	var flags cliflag.NamedFlagSets
	opts.AddFlags(&flags)
	if _, err := process.Parse(s.Name(), s.cfg.Args, flags); err != nil {
		return err
	}
	opts.SecureServing.Listener = boot.WithIPv4Loopback(s.cfg.Listener)
	globals := opts.GenericServerRunOptions.ComponentGlobalsRegistry
	if err := globals.Set(); err != nil {
		return fmt.Errorf("set feature gates: %w", err)
	}
	completed, err := opts.Complete(ctx, nil, nil)
	if err != nil {
		return fmt.Errorf("complete options: %w", err)
	}
	if errs := completed.Validate(); len(errs) > 0 {
		return fmt.Errorf("check options: %w", utilerrors.NewAggregate(errs))
	}
	upstream.IdentityLeaseRenewIntervalPeriod = identityRenewal
	chain, err := newChain(completed, s.cfg)
	if err != nil {
		return fmt.Errorf("configure control plane: %w", err)
	}
	loopback := restclient.CopyConfig(chain.generic.LoopbackClientConfig)
	loopback.QPS, loopback.Burst = -1, 0 // calls of this process to itself: the server's own queues bound them
	s.mu.Lock()
	s.loopback = loopback
	s.access = &Access{chain.generic.Authentication.Authenticator, chain.generic.Authorization.Authorizer}
	s.mu.Unlock()
	boot.Replace(chain.own.Generic)
	server, err := chain.build()
	if err != nil {
		return fmt.Errorf("build control plane: %w", err)
	}
	stopped := make(chan struct{})
	err = server.GenericAPIServer.AddPostStartHook("atoll-controllers", func(hook genericapiserver.PostStartHookContext) error {
		go func() {
			defer close(stopped)
			s.runControllers(hook.Context, loopback)
		}()
		return nil
	})
	if err != nil {
		return err
	}
	if err := server.GenericAPIServer.AddPostStartHook(boot.HookName, boot.Hook); err != nil {
		return err
	}
	prepared, err := server.PrepareRun()
	if err != nil {
		return err
	}
	chain.generic.OpenAPIV3Config.Definitions = nil // a cache of 5 MiB; without it each build generates its own
	go boot.Await(ctx, loopback, s.log, func() {
		s.mu.Lock()
		s.started = true
		s.mu.Unlock()
		ready()
	})
	if err := prepared.Run(ctx); err != nil {
		return err
	}
	<-stopped // the hook ran, or Run would have failed
	return nil
}

// Started tells whether the component was ready once.
func (s *Server) Started() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.started
}

// Access answers whose a request is and what they may do. It is nil until the component has configured itself, which is before its
// listener is served.
func (s *Server) Access() *Access {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.access
}

// Loopback returns the configuration of a client in this process with all rights, once the component is ready.
func (s *Server) Loopback() *restclient.Config {
	s.mu.Lock()
	defer s.mu.Unlock()
	return restclient.CopyConfig(s.loopback)
}

// Access is the API's own authentication and authorization, for requests that are not the API's.
type Access struct {
	requests authenticator.Request
	rules    authorizer.Authorizer
}

// ErrNobody is returned for requests without valid credentials.
var ErrNobody = errors.New("no valid credentials")

// Who returns the user that a request proves to come from: by client certificate or bearer token. The error is ErrNobody, or wraps it.
func (a *Access) Who(r *http.Request) (user.Info, error) {
	response, ok, err := a.requests.AuthenticateRequest(r)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNobody, err)
	}
	if !ok || response.User.GetName() == user.Anonymous {
		return nil, ErrNobody
	}
	return response.User, nil
}

// May tells whether a user may do something to a cluster-wide resource: resource is "sources" or "sources/git", name may be empty.
func (a *Access) May(ctx context.Context, who user.Info, verb, group, resource, name string) (bool, error) {
	attributes := authorizer.AttributesRecord{User: who, Verb: verb, APIGroup: group, APIVersion: "*", Name: name, ResourceRequest: true}
	attributes.Resource, attributes.Subresource = splitResource(resource)
	decision, _, err := a.rules.Authorize(ctx, attributes)
	if decision == authorizer.DecisionAllow {
		return true, nil
	}
	return false, err
}

func splitResource(s string) (resource, sub string) {
	for i := range s {
		if s[i] == '/' {
			return s[:i], s[i+1:]
		}
	}
	return s, ""
}
