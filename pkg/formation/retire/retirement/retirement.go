// Package retirement connects package retire to a running node: requests travel to the datastore's leader, and the
// leader calls the node that leaves.
package retirement

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/internal/contract/retired"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/formation/retire"
	"github.com/atollhq/atoll/pkg/network/peers"
	"github.com/atollhq/atoll/pkg/node/registration"
	"github.com/atollhq/atoll/pkg/security/pki"
	"github.com/atollhq/atoll/pkg/security/unlock"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/upgrade/maintenance"
)

const (
	agentPath   = retire.StepPath + "/agent"
	stepTimeout = 30 * time.Second
	finishEvery = 5 * time.Second
	// answerWithin lets the leader's answer reach a command that runs on the leaving node.
	answerWithin = 2 * time.Second
)

// Config is what a Service needs.
type Config struct {
	Node  config.Config
	Peers *peers.Network
	Site  *maintenance.Site
	Store func() *datastore.Store // nil on an agent, and until the datastore starts
	Log   *slog.Logger
}

// Service is one node's part in retirements. The status socket may call the zero value.
type Service struct {
	cfg     Config
	left    chan struct{}
	started atomic.Bool

	mu     sync.Mutex
	leader *retire.Coordinator
}

// Component registers the handlers for peers. The component fails when this node has left, which stops all others.
func (s *Service) Component(cfg Config) run.Component {
	s.cfg, s.left = cfg, make(chan struct{}, 1)
	s.started.Store(true)
	cfg.Peers.Handle("POST "+retire.LeavePath, peers.Servers, peers.JSON(s.leave))
	if cfg.Node.Role == config.Server {
		cfg.Peers.Handle("POST "+retire.StepPath, peers.LANMembers, peers.JSON(s.step))
		cfg.Peers.Handle("POST "+agentPath, peers.PodNodes, http.HandlerFunc(s.fromAgent))
	}
	return run.Func("retirement", func(ctx context.Context, ready func()) error {
		ready()
		for {
			select {
			case <-ctx.Done():
				return nil
			case <-s.left:
				retry.Sleep(ctx, answerWithin)
				return errors.New("this node was retired")
			case <-time.After(finishEvery):
				s.finish(ctx)
			}
		}
	})
}

// Routes registers the handlers of the status socket.
func (s *Service) Routes(mux *http.ServeMux) {
	mux.Handle("POST "+retire.StepPath, peers.JSON(s.forward))
	mux.Handle("POST "+retire.LeavePath, peers.JSON(s.leave))
}

var errStarting = remedy.Wrap(errors.New("atoll is still starting"), "see `atoll status`; for --local, you can stop atoll first")

func (s *Service) leave(_ context.Context, r retire.Request) (retired.Keys, error) {
	if !s.started.Load() {
		return "", errStarting
	}
	if r.Node != s.cfg.Peers.Self() {
		return "", fmt.Errorf("this is node %s, not %s", s.cfg.Peers.Self(), r.Node)
	}
	keys, err := retire.Leave(s.cfg.Node.DataDir, unlock.At(s.cfg.Node.DataDir), r.Confirmed)
	if err == nil && r.Confirmed {
		select {
		case s.left <- struct{}{}:
		default:
		}
	}
	return keys, err
}

func (s *Service) fromAgent(w http.ResponseWriter, request *http.Request) {
	peers.JSON(func(ctx context.Context, r retire.Request) (retire.Progress, error) {
		if request.TLS.PeerCertificates[0].Subject.CommonName != pki.UserAgentPrefix+r.Node {
			return retire.Progress{}, remedy.Wrap(errors.New("an agent can retire only itself"), "run the command on a server")
		}
		return s.forward(ctx, r)
	}).ServeHTTP(w, request)
}

// forward takes a request one hop towards the leader.
func (s *Service) forward(ctx context.Context, r retire.Request) (p retire.Progress, err error) {
	if !s.started.Load() {
		return p, errStarting
	}
	if !s.cfg.Node.DatastoreEndpoint.IsEmpty() {
		return p, remedy.Wrap(errors.New("a site with an external datastore cannot check a retirement"),
			"drain the node, run `atoll node retire --local` there, and delete its Node object")
	}
	for _, n := range s.cfg.Peers.Nodes() {
		if s.cfg.Node.Role == config.Agent && n.Labels[registration.ServerLabel] != "" && registration.Ready(n) {
			err = s.cfg.Peers.PodClient(n.Name, peers.PodNodes).Call(ctx, http.MethodPost, agentPath, r, &p)
			return p, err
		}
	}
	routes := s.cfg.Peers.Routes(ctx)
	i := slices.IndexFunc(routes.Members, func(m status.Server) bool { return m.Leader })
	switch {
	case i < 0:
		return p, remedy.Wrap(errors.New("this node reaches no leader of the site"),
			"see `atoll status`; if the site is closed or has removed this node, add --local")
	case routes.Members[i].Here:
		return s.step(ctx, r)
	}
	err = routes.Client(routes.Members[i].Name).Call(ctx, http.MethodPost, retire.StepPath, r, &p)
	return p, err
}
