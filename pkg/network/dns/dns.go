// Package dns answers the cluster's DNS on every node, with CoreDNS as a library inside this process.
//
// It listens on the node's own address in the pod range, port 53, which nobody reaches without a route to pods. The Service kube-dns
// points to it through an EndpointSlice that each node writes for itself; queries are spread over the ready nodes
// while package localdns does not keep them on their own.
// Names outside the cluster resolve as on the host: from its hosts file and Avahi, and then from the servers in its
// resolv.conf, a stub resolver included. A host without servers uses those of the other nodes. When there are none,
// such names fail at once. The site's own names never depend on those servers.
//
// Additions come from files on the node, from K3s's ConfigMap coredns-custom and from the site's hosts and forwarders,
// and win in that order. Each is tried in a second CoreDNS before it goes live. One that fails is reported and
// replaced by its last good version, which is kept on disk, so an addition never takes DNS down.
package dns

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/coredns/caddy"
	"github.com/coredns/coredns/core/dnsserver"
	"github.com/vishvananda/netlink"

	// Plugins that the Corefile may use; corefile.Plugins lists them for users.
	_ "github.com/coredns/coredns/plugin/acl"
	_ "github.com/coredns/coredns/plugin/bind"
	_ "github.com/coredns/coredns/plugin/cache"
	_ "github.com/coredns/coredns/plugin/errors"
	_ "github.com/coredns/coredns/plugin/file"
	_ "github.com/coredns/coredns/plugin/forward"
	_ "github.com/coredns/coredns/plugin/hosts"
	_ "github.com/coredns/coredns/plugin/kubernetes"
	_ "github.com/coredns/coredns/plugin/loadbalance"
	_ "github.com/coredns/coredns/plugin/log"
	_ "github.com/coredns/coredns/plugin/rewrite"
	_ "github.com/coredns/coredns/plugin/template"

	"github.com/atollhq/atoll/internal/contract/corefile"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/network/resolvconf"
)

const (
	// pollEvery is how soon a change of the input is noticed.
	pollEvery = 5 * time.Second
	// retryEvery is for refused additions: a trial can also fail because of a full disk or an overloaded node.
	retryEvery = time.Minute
)

// Config is what the DNS server needs from the node.
type Config struct {
	Listen     func(context.Context) (netip.Addr, error) // waits for the address to listen on
	Domain     string
	Kubeconfig string
	ResolvConf string // the value of --resolv-conf
	Host       HostSources
	Custom     string // directory of the node's *.override and *.server files
	// Started is called after CoreDNS has been set up, which takes klog's output for itself.
	Started func()
	// Publish tells the cluster that this node answers DNS on addr. It is called until it succeeds.
	Publish func(ctx context.Context, addr netip.Addr) error

	// Site returns the site's additions; nil: there are none.
	Site func() Site
	// StateDir keeps the last good additions; empty: a temporary directory.
	StateDir string
	// CheckAPI fails while the API is unreachable. A reload then waits, because it drops the cluster's names until the
	// API has listed them again. nil: reloads never wait.
	CheckAPI func(context.Context) error
	// Peers returns the name servers and search domains of the other nodes; nil: there are none.
	Peers func() (servers, search []string)
	// Ranges are those of pods and Services, for which no outside server is asked.
	Ranges []netip.Prefix
}

// Site is what the site sets for the DNS of all its nodes.
type Site struct {
	Hosts      []Host
	Forwarders []Forwarder
	ConfigMap  map[string]string // the data of coredns-custom
	// Clients are the pods and the nodes. Once there is any addition, only they and this node get answers.
	Clients []netip.Prefix
}

// Host gives names a fixed address.
type Host struct {
	IP    string
	Names []string
}

// Forwarder sends the queries of a zone to servers.
type Forwarder struct {
	Zone    string
	Servers []string
}

// New returns the component. It is ready when queries are answered.
func New(cfg Config, log *slog.Logger) *Server { return &Server{cfg: cfg, log: log} }

// Server is the node's DNS server.
type Server struct {
	cfg      Config
	log      *slog.Logger
	hookOnce sync.Once

	mu              sync.Mutex
	problems, notes []error
}

// Problems returns the additions that are not in force.
func (s *Server) Problems() []error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.problems
}

// Notes returns the parts of working additions that have no effect.
func (s *Server) Notes() []error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.notes
}

func (s *Server) report(problems, notes []error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, err := range problems {
		if !slices.ContainsFunc(s.problems, func(known error) bool { return known.Error() == err.Error() }) {
			s.log.Warn("DNS settings not in force", "err", err)
		}
	}
	s.problems, s.notes = problems, notes
}

// Name implements run.Component.
func (*Server) Name() string { return "dns" }

// Run implements run.Component.
func (s *Server) Run(ctx context.Context, ready func()) error {
	addr, err := s.cfg.Listen(ctx)
	if err != nil {
		return nil //nolint:nilerr // only when ctx has ended
	}
	caddy.Quiet, dnsserver.Quiet = true, true
	// The kubernetes plugin takes klog while it is set up, and then waits up to five seconds for the API.
	s.hookOnce.Do(func() {
		caddy.RegisterParsingCallback("dns", "kubernetes", func(caddy.Context) error { s.cfg.Started(); return nil })
	})
	live := &running{Server: s, state: s.cfg.StateDir}
	if live.state == "" {
		live.state, _ = os.MkdirTemp("", "atoll-dns-") // a failure shows when an addition is tried
		defer os.RemoveAll(live.state)
	}
	if err := live.apply(ctx, s.read(addr)); err != nil {
		return remedy.Wrap(fmt.Errorf("start DNS on %s: %w", addr, err), "stop what else holds port 53 on %s", addr)
	}
	defer func() { stop(live.instance) }() // a reload replaces the instance
	ready()
	var publishing sync.WaitGroup
	defer publishing.Wait()
	publishing.Go(func() { s.publish(ctx, addr) }) // without quorum this takes long, and reloads must not wait

	tick := time.NewTicker(pollEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		retry := len(s.Problems()) > 0 && time.Since(live.tried) >= retryEvery
		if next := s.read(addr); retry || !reflect.DeepEqual(next, live.applied) {
			if err := live.apply(ctx, next); err != nil && ctx.Err() == nil {
				s.report(append(slices.Clip(live.refused), fmt.Errorf("DNS keeps its previous settings: %w", err)), s.Notes())
			}
		}
	}
}

// desired is all input of the Corefile.
type desired struct {
	base    base
	sources []source
	notes   []error
}

func (s *Server) read(addr netip.Addr) desired {
	var site Site
	if s.cfg.Site != nil {
		site = s.cfg.Site()
	}
	host := s.resolvConf()
	d := desired{base: base{
		Listen: addr, Domain: s.cfg.Domain, Upstreams: host.Servers, Hosts: site.Hosts, Forwarders: site.Forwarders,
		Search: host.Search, Ranges: s.cfg.Ranges, Host: s.cfg.Host,
	}}
	d.sources, d.notes = sources(s.cfg.Custom, site.ConfigMap)
	if len(d.sources)+len(site.Hosts)+len(site.Forwarders) > 0 && len(site.Clients) > 0 {
		onPodLink := func(p netip.Prefix) bool { return p.Addr() == addr && slices.ContainsFunc(site.Clients, p.Overlaps) }
		d.base.Clients = slices.Concat(site.Clients, slices.DeleteFunc(ownAddresses(), onPodLink))
	}
	return d
}

// resolvConf adds the other nodes' search domains to the host's, and their name servers if none is known
// outside the host. A stub resolver may have no server behind it.
func (s *Server) resolvConf() resolvconf.File {
	own := resolvconf.OfHost(s.cfg.ResolvConf)
	var peers resolvconf.File
	if s.cfg.Peers != nil {
		peers.Servers, peers.Search = s.cfg.Peers()
	}
	if len(own.WithoutStubs().Servers) > 0 {
		peers.Servers = nil
	}
	return own.Merge(peers)
}

// ownAddresses are the sources that a pod in the host's network may have. Only the first address of each interface
// counts, so that a virtual IP that comes and goes causes no reload.
func ownAddresses() []netip.Prefix {
	addrs, _ := netlink.AddrList(nil, netlink.FAMILY_V4) // an interrupted dump is corrected by the next poll
	var own []netip.Prefix
	seen := map[int]bool{}
	for _, a := range addrs {
		if addr, ok := netip.AddrFromSlice(a.IP.To4()); ok && !seen[a.LinkIndex] {
			seen[a.LinkIndex] = true
			own = append(own, netip.PrefixFrom(addr, addr.BitLen()))
		}
	}
	return own
}

// running is the CoreDNS of one Run.
type running struct {
	*Server
	state    string
	instance *caddy.Instance
	text     string // its Corefile
	applied  desired
	tried    time.Time
	refused  []error // of applied
}

// apply starts or reloads CoreDNS with the additions that work.
func (r *running) apply(ctx context.Context, d desired) error {
	if r.instance != nil && r.cfg.CheckAPI != nil {
		if err := r.cfg.CheckAPI(ctx); err != nil {
			r.applied = desired{} // so that the report is replaced even if the change is undone
			return remedy.Wrap(errors.New("the Kubernetes API is unreachable"), "the change is loaded when a server answers")
		}
	}
	defer r.cfg.Started()
	if len(d.sources) > 0 {
		_ = os.MkdirAll(r.state, 0o700) // a failure shows in the trials
	}
	chosen := choose(d.sources, loadLastGood(r.state), r.state, func(additions []parsed) error {
		return d.base.trial(ctx, r.state, additions)
	})
	cluster := corefile.Directive{
		Name: "kubernetes", Args: []string{r.cfg.Domain, "in-addr.arpa", "ip6.arpa"},
		Body: [][]string{{"kubeconfig", r.cfg.Kubeconfig}, {"pods", "insecure"}, {"fallthrough", "in-addr.arpa", "ip6.arpa"}, {"ttl", "5"}},
	}
	text, notes := d.base.compose(53, cluster, chosen.parsed)
	r.applied, r.tried, r.refused = d, time.Now(), chosen.problems
	if err := r.load(text); err != nil {
		if r.instance != nil {
			return err
		}
		plain, _ := base{Listen: d.base.Listen, Domain: d.base.Domain, Upstreams: d.base.Upstreams, Ranges: d.base.Ranges}.compose(53, cluster, nil)
		r.report([]error{fmt.Errorf("DNS runs without any addition: %w", err)}, nil)
		return r.load(plain)
	}
	if ctx.Err() == nil { // otherwise trials have failed through no fault of the additions
		if err := saveLastGood(r.state, chosen.sources); err != nil {
			r.log.Warn("last good DNS additions not saved", "err", err)
		}
	}
	r.report(chosen.problems, append(notes, d.notes...))
	return nil
}

func (r *running) load(text string) (err error) {
	switch {
	case r.instance == nil:
		r.instance, err = start(text)
	case text != r.text:
		var next *caddy.Instance
		if next, err = r.instance.Restart(input(text)); next == nil {
			err = errors.New("CoreDNS cannot load the new ones") // Restart has recovered from a panic
		} else if r.instance = next; err == nil {
			r.log.Info("DNS settings changed")
		}
	}
	if err == nil {
		r.text = text
	}
	return err
}

func (s *Server) publish(ctx context.Context, addr netip.Addr) {
	for ctx.Err() == nil {
		err := s.cfg.Publish(ctx, addr)
		if err == nil {
			return
		}
		s.log.Debug("cannot publish the DNS endpoint yet", "err", err)
		select {
		case <-ctx.Done():
		case <-time.After(time.Second):
		}
	}
}
