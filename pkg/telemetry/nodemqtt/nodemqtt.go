// Package nodemqtt runs the MQTT forwarder on a server. The forwarder's first problem is published on the Node, from
// where the problem reaches the site's verdict and the hub.
package nodemqtt

import (
	"context"
	"log/slog"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/network/peers"
	"github.com/atollhq/atoll/pkg/node/registration"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/status/health"
	"github.com/atollhq/atoll/pkg/telemetry/forward"
	"github.com/atollhq/atoll/pkg/telemetry/nodetelemetry"
	"github.com/atollhq/atoll/pkg/telemetry/ship"
	"github.com/atollhq/atoll/pkg/trade"
)

const publishEvery = 10 * time.Second

// Config is what the forwarder needs from the server.
type Config struct {
	DataDir  string
	Settings func() settings.Document
	Leading  func() (term uint64, leads bool)
	Peers    *peers.Network
	Client   kubernetes.Interface // may patch this server's Node
	Health   *health.Registry
	Log      *slog.Logger
}

// Add adds the components. The caller passes the hub, if there is one, to the result.
func Add(g *run.Group, cfg Config) *forward.Forwarder {
	spools := &nodetelemetry.Spools{Peers: cfg.Peers, Route: "/mqtt"}
	f := forward.New(forward.Config{
		Dir: filepath.Join(cfg.DataDir, "agent", "telemetry", "mqtt"), Tick: time.Second,
		Settings: func() settings.Resolved { return cfg.Settings().Accepted },
		Leads:    func() bool { _, leads := cfg.Leading(); return leads },
		Servers:  func() []string { return slices.DeleteFunc(spools.Alive(), cfg.isAgent) },
		Source:   func(node string) ship.Source { return spools.Source(node) },
	})
	spools.Local = f
	spools.Register()
	cfg.Health.Register(status.Note, f.Problems) // the verdict already shows the site as degraded
	g.Add(f, run.Restartable())
	g.Add(run.Func("mqtt-faults", func(ctx context.Context, ready func()) error {
		ready()
		for range loop.Every(ctx, publishEvery) {
			cfg.publish(ctx, annotationFor(f.Problems()))
		}
		return nil
	}), run.Restartable())
	return f
}

func (cfg Config) isAgent(name string) bool {
	node := cfg.Peers.Node(name)
	return node == nil || node.Labels[registration.ServerLabel] == ""
}

// localAddress is in Go's network errors. Its port differs with each attempt, and each new text costs a write and a report.
var localAddress = regexp.MustCompile(`\S+:\d+->`)

func annotationFor(problems []error) string {
	if len(problems) == 0 {
		return ""
	}
	return trade.ForwardingFault(localAddress.ReplaceAllString(problems[0].Error(), ""), remedy.Of(problems[0]))
}

// publish compares with the Node, so that a restarted server also clears its earlier fault.
func (cfg Config) publish(ctx context.Context, fault string) {
	self := cfg.Peers.Node(cfg.Peers.Self())
	if self == nil || self.Annotations[trade.AnnotationForwarding] == fault {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, publishEvery)
	defer cancel()
	annotations := map[string]string{trade.AnnotationForwarding: fault}
	if err := registration.Patch(ctx, cfg.Client, self.Name, registration.Metadata{Annotations: annotations}); err != nil {
		cfg.Log.Debug("the fault of MQTT forwarding is not published yet", "err", err)
	}
}
