// Package apiserver runs upstream's kube-apiserver, unchanged, as a component of this process.
//
// It serves on a listener that the caller owns, because the port is shared with the supervisor. It cannot be started twice in one
// process. On a stop it drains requests, cuts watches after two seconds, and returns. Agents may change what is of their own node alone, see ownNode.
package apiserver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	utilerrors "k8s.io/apimachinery/pkg/util/errors"
	"k8s.io/apiserver/pkg/admission"
	"k8s.io/apiserver/pkg/audit"
	genericapiserver "k8s.io/apiserver/pkg/server"
	"k8s.io/apiserver/pkg/server/flagz"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/kubernetes/cmd/kube-apiserver/app"
	"k8s.io/kubernetes/cmd/kube-apiserver/app/options"
	controlplane "k8s.io/kubernetes/pkg/controlplane/apiserver"

	"github.com/atollhq/atoll/pkg/kube/boot"
	"github.com/atollhq/atoll/pkg/kube/process"
)

// identityRenewal is how often a server renews the lease that tells others of it. The lease lasts an hour; upstream's 10 s would be a
// tenth of all writes of an idle node.
const identityRenewal = 10 * time.Minute

// Config is what the API server needs from the node.
type Config struct {
	Args     process.Args // kube-apiserver's own flags
	UserArgs []string     // --kube-apiserver-arg, "name=value"; win over Args
	Listener net.Listener // serves the API; closed by the server when it stops
	// Stale returns nil, or why answers may be old and nothing can be changed, with a remedy. Nil: they never are.
	Stale func() error
	// IsOut keeps nodes from registering; nil keeps none. It is given a client that may read from the first moment, also before anybody has rights.
	IsOut IsOut
	// Ports returns what keeps apps from the nodes' ports; nil admits all.
	Ports func() Ports
	// WrapAudit, if set, may replace the audit backend and policy that the flags describe. Either may be nil.
	WrapAudit func(policyFile string, backend audit.Backend, policy audit.PolicyRuleEvaluator) (audit.Backend, audit.PolicyRuleEvaluator)
}

// New returns the component. It is ready when the API is, its standard roles included.
func New(cfg Config, log *slog.Logger) *Server { return &Server{cfg: cfg, log: log} }

// Server is one API server.
type Server struct {
	cfg Config
	log *slog.Logger
}

// Name implements run.Component.
func (*Server) Name() string { return "kube-apiserver" }

// Check returns what the API server would refuse of a user's arguments.
func Check(userArgs []string) error {
	opts := options.NewServerRunOptions()
	opts.GenericServerRunOptions.ComponentGlobalsRegistry = process.Unshared()
	return process.Check("kube-apiserver", userArgs, opts.Flags())
}

// Run implements run.Component.
func (s *Server) Run(ctx context.Context, ready func()) error {
	ctx = process.Context(ctx, s.Name())
	opts := options.NewServerRunOptions()
	flags := opts.Flags()
	opts.Flagz = flagz.NamedFlagSetsReader{FlagSets: flags} // an assessor finds no command line to read
	if _, err := process.Parse(s.Name(), s.cfg.Args.With(s.cfg.UserArgs), flags); err != nil {
		return err
	}
	opts.SecureServing.Listener = patient(boot.WithIPv4Loopback(s.cfg.Listener))
	globals := opts.GenericServerRunOptions.ComponentGlobalsRegistry
	if err := globals.Set(); err != nil {
		return fmt.Errorf("set feature gates: %w", err)
	}
	completed, err := opts.Complete(ctx)
	if err != nil {
		return fmt.Errorf("complete options: %w", err)
	}
	if errs := completed.Validate(); len(errs) > 0 {
		return fmt.Errorf("check options: %w", utilerrors.NewAggregate(errs))
	}
	globals.AddMetrics()

	controlplane.IdentityLeaseRenewIntervalPeriod = identityRenewal
	config, err := app.NewConfig(completed)
	if err != nil {
		return err
	}
	boot.Replace(config.KubeAPIs.ControlPlane.Generic)
	own := config.KubeAPIs.ControlPlane.Generic
	boot.DeferOpenAPI(own)
	secrets, err := corev1client.NewForConfig(own.LoopbackClientConfig)
	if err != nil {
		return err
	}
	own.AdmissionControl = admission.NewChainHandler(ownNode{s.cfg.IsOut, secrets}, spareSuccessor{secrets.Nodes()}, own.AdmissionControl, ownPorts{s.cfg.Ports})
	outer := config.Aggregator.GenericConfig // all requests come in by the aggregator
	if wrap := s.cfg.WrapAudit; wrap != nil {
		outer.AuditBackend, outer.AuditPolicyRuleEvaluator = wrap(opts.Audit.PolicyFile, outer.AuditBackend, outer.AuditPolicyRuleEvaluator)
	}
	if s.cfg.Stale != nil {
		build := outer.BuildHandlerChainFunc
		outer.BuildHandlerChainFunc = func(handler http.Handler, c *genericapiserver.Config) http.Handler {
			return MarkStale(build(handler, c), s.cfg.Stale)
		}
	}
	chain, err := config.Complete()
	if err != nil {
		return err
	}
	server, err := app.CreateServerChain(chain)
	if err != nil {
		return err
	}
	if err := server.GenericAPIServer.AddPostStartHook(boot.HookName, boot.Hook); err != nil {
		return err
	}
	builtIn, ok := server.GenericAPIServer.NextDelegate().(*genericapiserver.GenericAPIServer)
	if !ok {
		return errors.New("the aggregator does not delegate to the server of the built-in kinds")
	}
	boot.ServeOpenAPIOnDemand(builtIn.Handler, own)
	prepared, err := server.PrepareRun()
	if err != nil {
		return err
	}
	own.OpenAPIV3Config.Definitions = nil // a cache of 5 MiB; without it each build generates its own
	go boot.Await(ctx, server.GenericAPIServer.LoopbackClientConfig, s.log, ready)
	return prepared.Run(ctx)
}
