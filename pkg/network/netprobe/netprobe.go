// Package netprobe tests with real packets that a pod on this node reaches Services and the cluster DNS.
//
// The probe is a network namespace without a process, attached as a pod is. It connects to a Service whose only
// endpoint is the probe itself, so the packet takes kube-proxy's translation, the forward hook and masquerading, and
// needs no app, other node or quorum. A lasting fault is published on the Node, where the verdict, the endpoint views
// and the other servers read it. Nothing is on disk, and the namespace ends with the process.
package netprobe

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	coreinformers "k8s.io/client-go/informers/core/v1"
	"k8s.io/client-go/kubernetes"
	discoverylisters "k8s.io/client-go/listers/discovery/v1"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/network/cni"
	"github.com/atollhq/atoll/pkg/network/podprobe"
	"github.com/atollhq/atoll/pkg/node/registration"
	"github.com/atollhq/atoll/pkg/version"
)

const (
	passPause = 5 * time.Second
	failPause = time.Second
	// rulesPatience ends the wait for a kube-proxy that never writes its rules, which is a fault too.
	rulesPatience = time.Minute
	callTimeout   = 2 * time.Second
)

// Config is what a Probe needs from the node.
type Config struct {
	NodeName   string
	PodRange   func(context.Context) (netip.Prefix, error) // waits for the node's range
	ServiceIP  netip.Addr
	DNSIP      netip.Addr
	Domain     string
	Components func() []run.Status
	AwaitRules func(context.Context) // returns when kube-proxy has written its rules once
	Core       coreinformers.Interface
	Slices     discoverylisters.EndpointSliceLister // the node's view
	Client     kubernetes.Interface                 // may annotate the Node
	Log        *slog.Logger
	Report     func(repaired []string, fault error) // learns of repairs of the probe's link
	// LANBlocked reports what no packet from inside the node can show: that the host's firewall shuts out the LAN.
	LANBlocked func() bool
	// Firewalls names the host's tables that may drop packets.
	Firewalls func() []string
}

// Probe is the component. It is ready at once, so that a fault delays neither a start nor an upgrade.
type Probe struct {
	cfg Config

	mu        sync.Mutex
	history   history
	firewalls []string // found after the last round that failed
	untested  error    // why the last round could not be made
}

// New returns the component.
func New(cfg Config) *Probe {
	return &Probe{cfg: cfg, untested: errors.New("the node is starting")}
}

// Name implements run.Component.
func (*Probe) Name() string { return "pod-probe" }

// Run implements run.Component.
func (p *Probe) Run(ctx context.Context, ready func()) error {
	ready()
	podRange, err := p.cfg.PodRange(ctx)
	if err != nil || !p.awaitStart(ctx) {
		return nil //nolint:nilerr // only when ctx has ended
	}
	s := &sandbox{addr: podprobe.Address(podRange), gateway: cni.Gateway(podRange)}
	defer s.detach()
	for {
		attached := s.namespace != nil
		fault, err := s.test(ctx, p.targets(s.gateway))
		if attached && s.namespace == nil && s.attach() == nil {
			p.cfg.Report([]string{"link " + hostLink}, nil)
		}
		if ctx.Err() != nil {
			return nil
		}
		fault.Firewall = !fault.Failing() && p.cfg.LANBlocked()
		if fault.Failing() {
			p.findFirewalls()
		}
		h := p.record(fault, err)
		// A restart does not withdraw a fault before a round has passed.
		if h.failures == 0 || h.fault.Failing() {
			p.publish(ctx, h.fault)
		}
		pause := passPause
		if h.failures > 0 || h.fault.Failing() {
			pause = failPause
		}
		if !retry.Sleep(ctx, pause) {
			return nil
		}
	}
}

// awaitStart returns when the probe's Service should work. The status reports a component that does not start.
func (p *Probe) awaitStart(ctx context.Context) bool {
	for !p.runs("kube-proxy") || !p.serves(podprobe.ServiceName) {
		if !retry.Sleep(ctx, failPause/2) {
			return false
		}
	}
	waiting, cancel := context.WithTimeout(ctx, rulesPatience)
	defer cancel()
	p.cfg.AwaitRules(waiting)
	return ctx.Err() == nil
}

// targets leaves DNS out while this node's server is disabled, starting or drained. Otherwise the Service kube-dns has
// at least one endpoint that does not depend on another node.
func (p *Probe) targets(gateway netip.Addr) targets {
	t := targets{service: p.cfg.ServiceIP, name: "kubernetes.default.svc." + p.cfg.Domain}
	if !p.serves("kube-dns-"+p.cfg.NodeName) || !p.runs("dns") {
		return t
	}
	t.dns = []netip.Addr{gateway, p.cfg.DNSIP}
	return t
}

func (p *Probe) runs(component string) bool {
	return slices.ContainsFunc(p.cfg.Components(), func(s run.Status) bool { return s.Name == component && s.State == run.Ready })
}

// serves reports whether the view has a ready endpoint in the named slice of kube-system.
func (p *Probe) serves(name string) bool {
	slice, err := p.cfg.Slices.EndpointSlices(metav1.NamespaceSystem).Get(name)
	return err == nil && slices.ContainsFunc(slice.Endpoints, endpointReady)
}

func endpointReady(e discoveryv1.Endpoint) bool {
	return e.Conditions.Ready == nil || *e.Conditions.Ready
}

// record adds a round. A probe that cannot be set up says nothing about pods, so the node neither passes nor fails.
func (p *Probe) record(fault podprobe.Fault, err error) history {
	p.mu.Lock()
	defer p.mu.Unlock()
	before := p.history.fault
	p.history, p.untested = p.history.after(fault), err
	switch now := p.history.fault; {
	case err != nil:
		p.history = history{}
	case now == before:
	case now.Failing():
		p.cfg.Log.Warn("the pod network probe fails", "services", now.Services, "dns", now.DNS, "firewall", now.Firewall)
	default:
		p.cfg.Log.Info("the pod network probe passes again")
	}
	return p.history
}

// publish compares with the Node, so that a replacement also clears the fault of its predecessor.
func (p *Probe) publish(ctx context.Context, fault podprobe.Fault) {
	text := fault.Encode(version.Version, p.Firewalls()...)
	self, err := p.cfg.Core.Nodes().Lister().Get(p.cfg.NodeName)
	if err != nil || self.Annotations[podprobe.Annotation] == text {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	err = registration.Patch(ctx, p.cfg.Client, p.cfg.NodeName, registration.Metadata{Annotations: map[string]string{podprobe.Annotation: text}})
	if err != nil {
		p.cfg.Log.Debug("the probe's result is not published yet", "err", err)
	}
}

func (p *Probe) current() history {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.history
}

// Fault returns this node's lasting fault, also while it cannot be published.
func (p *Probe) Fault() podprobe.Fault { return p.current().fault }

func (p *Probe) findFirewalls() {
	found := p.cfg.Firewalls()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.firewalls = found
}

// Firewalls names the host's tables that may explain a fault.
func (p *Probe) Firewalls() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.firewalls
}

// Problems reports a fault some seconds before the site acts on it.
func (p *Probe) Problems() []error {
	fault := p.current().shown()
	if !fault.Failing() || fault.Firewall { // package hostnet names the chain
		return nil
	}
	err := fmt.Errorf("%s: test packets get no answer", fault.Text(p.cfg.NodeName))
	if found := p.Firewalls(); len(found) > 0 {
		return []error{remedy.Wrap(err, "run `sudo atoll check-config`; the host's firewall (%s) must forward the pod range, and accept it on UDP port 53",
			strings.Join(found, ", "))}
	}
	return []error{remedy.Wrap(err, "the host has no packet filter; look for another program's NAT rules in `nft list ruleset`, and for routing rules in `ip rule`")}
}

// Notes reports that the status does not rest on a packet.
func (p *Probe) Notes() []error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.untested == nil {
		return nil
	}
	return []error{remedy.Wrap(fmt.Errorf("the pod network is not tested: %w", p.untested), "if this lasts, run `sudo atoll check-config`")}
}
