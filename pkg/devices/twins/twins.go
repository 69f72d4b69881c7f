// Package twins connects package devices to a node: to the API, the datastore's leadership, the other nodes, telemetry
// and `atoll status`.
package twins

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/atollhq/atoll/internal/contract/device"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/devices"
	"github.com/atollhq/atoll/pkg/network/peers"
	"github.com/atollhq/atoll/pkg/node/layout"
	"github.com/atollhq/atoll/pkg/node/membership"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/status/health"
	"github.com/atollhq/atoll/pkg/telemetry/collect"
)

const (
	peerPath = "/v1-atoll/devices"
	// askWithin is short, because a node that has just died delays every list by this much.
	askWithin = 1500 * time.Millisecond
)

// Service answers for the site's devices. The zero value says that the node is starting.
type Service struct {
	peers   *peers.Network
	server  *server // nil on an agent
	devices atomic.Pointer[devices.Service]
}

type server struct {
	store    *datastore.Store
	leads    *membership.Leadership
	client   kubernetes.Interface
	external bool
}

// Register lets servers ask this node for its twins.
func (s *Service) Register(network *peers.Network) {
	s.peers = network
	network.Handle("GET "+peerPath, peers.Servers, peers.HandlerFunc(func(http.ResponseWriter, *http.Request) (any, error) {
		return s.local(), nil
	}))
}

func (s *Service) local() []devices.Twin {
	if d := s.devices.Load(); d != nil {
		return d.Local()
	}
	return nil
}

// OnServer gives a server's means to drive network devices. Call it before Add.
func (s *Service) OnServer(store *datastore.Store, leads *membership.Leadership, controller kubernetes.Interface, externalDatastore bool) {
	s.server = &server{store, leads, controller, externalDatastore}
}

// Add adds the component, which needs no quorum. site is ready when the API knows the kinds and the roles.
func (s *Service) Add(g *run.Group, site *run.Handle, paths layout.Paths, document func() settings.Document, h *health.Registry, log *slog.Logger) (err error) {
	cfg := devices.Config{
		Node: s.peers.Self(), Role: s.server.role, Log: log.With("component", "devices"),
		Broker: func() settings.Broker { return document().Accepted.Broker },
		Others: func(context.Context) []devices.Twin { return nil },
	}
	if cfg.Objects, err = connect(paths.AgentKubeconfig); err != nil {
		return err
	}
	if s.server != nil {
		cfg.Confirm, cfg.Secret, cfg.Others = s.server.leads.Confirm, s.server.secret, s.others
		if cfg.Statuses, err = connect(paths.ControllerKubeconfig); err != nil {
			return err
		}
	}
	d := devices.New(cfg)
	s.devices.Store(d)
	// Never Failing, which would roll an upgrade back.
	h.Register(status.Degraded, func() []error { return s.problems(d) })
	g.Add(d, run.Needs(site), run.Restartable())
	return nil
}

func connect(kubeconfig string) (dynamic.Interface, error) {
	cfg, err := clientcmd.BuildConfigFromFlags("", kubeconfig)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", kubeconfig, err)
	}
	return dynamic.NewForConfig(cfg)
}

func (s *server) role() devices.Role {
	switch {
	case s == nil || s.external:
		return devices.Follower
	case s.leads.Settled():
		return devices.Leader
	case s.leads.Leads() || s.store.Status().Group.Leader == 0:
		return devices.Leaderless
	}
	return devices.Follower
}

// secret reads from the API server's cache, which also answers without quorum.
func (s *server) secret(ctx context.Context, name string) (map[string][]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	secret, err := s.client.CoreV1().Secrets(metav1.NamespaceSystem).Get(ctx, name, metav1.GetOptions{ResourceVersion: "0"})
	if err != nil {
		return nil, err
	}
	return secret.Data, nil
}

// others also asks nodes that are called dead, because no Node is updated without quorum.
func (s *Service) others(ctx context.Context) (all []devices.Twin) {
	routes := s.peers.Routes(ctx)
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, node := range s.peers.Nodes() {
		if node.Name == s.peers.Self() {
			continue
		}
		asking.Go(func() {
			var twins []devices.Twin
			if routes.Client(node.Name).Call(ctx, http.MethodGet, peerPath, nil, &twins) == nil { // else its devices are shown as bad
				mu.Lock()
				defer mu.Unlock()
				all = append(all, twins...)
			}
		})
	}
	asking.Wait()
	return all
}

// List returns the twins of all devices of the site, those with problems first.
func (s *Service) List(ctx context.Context) ([]devices.Twin, error) {
	d := s.devices.Load()
	switch {
	case d == nil:
		return nil, remedy.Wrap(errors.New("this node is starting"), "`sudo atoll status` says what the node waits for")
	case s.server == nil:
		return nil, remedy.Wrap(errors.New("this node is an agent"), "run the command on a server")
	}
	return d.List(ctx)
}

// Route serves `atoll device list` on the node's socket.
func (s *Service) Route(mux *http.ServeMux) {
	mux.Handle("GET "+devices.SocketPath, peers.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) (any, error) {
		return s.List(r.Context())
	}))
}

func (s *Service) problems(d *devices.Service) (all []error) {
	if s.server != nil && s.server.external && d.Declared() {
		return []error{remedy.Wrap(errors.New("with an external datastore no server drives network devices or writes the status of Devices"),
			"use the built-in datastore, or remove the Devices")}
	}
	var names []string
	var first string
	for _, t := range d.Known() {
		if t.Summary() == "" {
			continue
		}
		if names = append(names, t.Name); first == "" {
			first = "device " + t.Name + ": " + t.Summary()
		}
	}
	if len(names) == 0 {
		return nil
	} else if len(names) > 1 {
		first += " (other devices with problems: " + prose.List(names[1:]) + ")"
	}
	return []error{remedy.Wrap(errors.New(first), "have the device checked; `sudo atoll device list` on a server shows the readings")}
}

// WithMetrics adds the metrics of this node's twins to the node's own. A bad value has no sample.
func (s *Service) WithMetrics(host func() []collect.Metric) func() []collect.Metric {
	return func() []collect.Metric { return append(host(), metrics(s.local())...) }
}

func metrics(twins []devices.Twin) (all []collect.Metric) {
	gauge := map[bool]float64{true: 1}
	for _, t := range twins {
		good := 0
		for name, r := range t.Reported {
			if r.Quality != devices.Good {
				continue
			}
			good++
			if value, err := strconv.ParseFloat(r.Value, 64); err == nil && device.Number(r.Value).Rat() != nil { // "NaN" is text
				all = append(all, collect.Metric{Name: "atoll_device_value", Labels: []string{"device", t.Name, "property", name}, Value: value})
			}
		}
		all = append(all,
			collect.Metric{Name: "atoll_device_up", Labels: []string{"device", t.Name}, Value: gauge[good == len(t.Reported)]},
			collect.Metric{Name: "atoll_device_alarm", Labels: []string{"device", t.Name}, Value: gauge[t.Alarm != ""]})
	}
	return all
}
