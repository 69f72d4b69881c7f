package verdict

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/contract/diskkey"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/node/membership"
	"github.com/atollhq/atoll/pkg/node/registration"
	"github.com/atollhq/atoll/pkg/trade"
)

// PeerPath is where a server tells the others how the checks are doing from there.
const PeerPath = "/v1-atoll/trade-checks"

// hurryQuery asks a server to hurry its checks.
const hurryQuery = "hurry"

// peerAnswer crosses releases: add fields, and never change what one means.
type peerAnswer struct {
	Checks []trade.Result `json:"checks"`
}

// ServeHTTP answers at PeerPath.
func (s *Service) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var answer peerAnswer
	if m := s.site.Load(); m != nil {
		if r.URL.Query().Has(hurryQuery) {
			m.checker.Hurry()
		}
		answer.Checks = m.checker.Results()
		m.recordGrowth() // a follower may make no verdict of its own before it is the last survivor
	}
	_ = json.NewEncoder(w).Encode(answer) // the caller goes on without it
}

// askServers fills in the servers, the quorum and the checks.
func (m *member) askServers(ctx context.Context, f *trade.Facts) {
	ready := m.serverNodes()
	var results [][]trade.Result
	if m.Store == nil {
		for name, working := range ready {
			f.Servers = append(f.Servers, trade.Server{Name: name, Working: working})
		}
		f.ExpectedServers = len(f.Servers)
	} else if state := m.Store.Status(); state.Serving {
		f.NoQuorum = state.Group.Leader == 0
		f.Servers, results = m.askMembers(ctx)
		for i := range f.Servers {
			// Nobody updates a Node without quorum.
			if s := &f.Servers[i]; ready != nil && !f.NoQuorum {
				s.Working = s.Working && ready[s.Name]
			}
		}
		f.ExpectedServers = m.installedServers()
	}
	if t := m.Settings().Accepted.Spec.Trade; t != nil && t.Servers > 0 && len(f.Servers) > 0 {
		f.ExpectedServers = t.Servers
	}
	for i, s := range f.Servers {
		f.Servers[i].Locked = !s.Working && m.isLocked(ctx, s.Name)
		if m.Sickness != nil && !f.Servers[i].Locked {
			f.Servers[i].Sickness = m.Sickness(s.Name)
		}
	}
	slices.SortFunc(f.Servers, func(a, b trade.Server) int { return strings.Compare(a.Name, b.Name) })
	f.Checks = trade.Combine(m.checker.Results(), results...)
}

// serverNodes returns whether each server's Node is ready, or nil while the Nodes are not known.
func (m *member) serverNodes() map[string]bool {
	nodes, err := m.Core.Nodes().Lister().List(labels.Everything())
	if err != nil || !m.cachesSynced() {
		return nil
	}
	ready := map[string]bool{}
	for _, node := range nodes {
		if _, server := node.Labels[registration.ServerLabel]; server {
			ready[node.Name] = nodeReady(node)
		}
	}
	return ready
}

// nodesDown must follow askServers. A node that says itself that it is not ready is not down.
func (m *member) nodesDown(f trade.Facts) (down []string) {
	nodes, _ := m.Core.Nodes().Lister().List(labels.Everything()) // listing a cache does not fail
	silent := func(c corev1.NodeCondition) bool {
		return c.Type == corev1.NodeReady && c.Status == corev1.ConditionUnknown
	}
	for _, node := range nodes {
		server := slices.IndexFunc(f.Servers, func(s trade.Server) bool { return s.Name == node.Name })
		explained := server >= 0 && (f.Servers[server].Locked || (f.Servers[server].Sickness.Moved && !f.Servers[server].Sickness.Silent))
		if !explained && slices.ContainsFunc(node.Status.Conditions, silent) {
			down = append(down, node.Name)
		}
	}
	slices.Sort(down)
	return down
}

func nodeReady(node *corev1.Node) bool {
	return slices.ContainsFunc(node.Status.Conditions, func(c corev1.NodeCondition) bool {
		return c.Type == corev1.NodeReady && c.Status == corev1.ConditionTrue
	})
}

func (m *member) askMembers(ctx context.Context) ([]trade.Server, [][]trade.Result) {
	var (
		mu      sync.Mutex
		asking  sync.WaitGroup
		working = map[string]bool{m.Node: true}
		votes   = map[string]bool{}
		results [][]trade.Result
	)
	for _, peer := range m.Store.Members() {
		votes[peer.Name] = votes[peer.Name] || !peer.IsLearner
		if peer.Name == "" || peer.Name == m.Node { // a new member has no name until it has started
			continue
		}
		asking.Go(func() {
			checks, answers := m.ask(ctx, formation.PathOn(formation.BoxOf(peer.PeerURLs), m.peerPath()))
			mu.Lock()
			defer mu.Unlock()
			// A replacement and the dead server whose name it has taken are both members for a moment.
			working[peer.Name], results = working[peer.Name] || answers, append(results, checks)
		})
	}
	asking.Wait()
	var servers []trade.Server
	for name, answers := range working {
		voter, listed := votes[name]
		servers = append(servers, trade.Server{Name: name, Working: answers, Learner: listed && !voter})
	}
	return servers, results
}

// isLocked asks an encrypted server whether it waits for its disk's key.
func (m *member) isLocked(ctx context.Context, name string) bool {
	node, err := m.Core.Nodes().Lister().Get(name)
	if err != nil || node.Annotations[diskkey.ModeAnnotation] == "" {
		return false
	}
	// A short deadline of its own, because waiting for a silent server may have used up that of the verdict.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 100*time.Millisecond)
	defer cancel()
	return slices.ContainsFunc(node.Status.Addresses, func(a corev1.NodeAddress) bool {
		addr, err := netip.ParseAddr(a.Address)
		return err == nil && a.Type == corev1.NodeInternalIP && diskkey.Locked(ctx, addr)
	})
}

// ask returns a server's results. One of an older release answers, but without any.
func (m *member) ask(ctx context.Context, url string) (checks []trade.Result, answers bool) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, false
	}
	response, err := m.Peers.Do(request)
	if err != nil {
		return nil, false
	}
	defer func() { _ = response.Body.Close() }()
	var answer peerAnswer
	body, err := io.ReadAll(io.LimitReader(response.Body, 64<<10))
	if err != nil || response.StatusCode != http.StatusOK || json.Unmarshal(body, &answer) != nil {
		return nil, true
	}
	return answer.Checks, true
}

// installedServers is how many servers the site was installed with, or has begun to grow to.
func (m *member) installedServers() int {
	if m.recordGrowth() {
		return membership.Voters(m.TokenServers)
	}
	return 1
}

// recordGrowth reports whether the site has ever had several servers, and keeps that fact for after their loss.
func (m *member) recordGrowth() bool {
	if (m.TokenServers > 1 && !exists(m.BeganAlone)) || exists(m.HadPeers) {
		return true
	}
	peer := func(p *etcdserverpb.Member) bool { return p.Name != "" && p.Name != m.Node }
	if m.Store == nil || !m.Store.Status().Serving || !slices.ContainsFunc(m.Store.Members(), peer) {
		return false
	}
	if err := atomicfile.Write(m.HadPeers, nil, 0o600); err != nil {
		m.Log.Debug("the site's growth is not recorded yet", "err", err)
	}
	return true
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
