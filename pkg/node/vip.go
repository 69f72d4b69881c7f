package node

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/pkg/atomicfile"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/network/vip"
	"github.com/atollhq/atoll/pkg/node/internal/health"
	"github.com/atollhq/atoll/pkg/pki"
	"github.com/atollhq/atoll/pkg/run"
	"github.com/atollhq/atoll/pkg/status"
)

// vipAddress is the address that always leads to a living server, as far as it is known: the site may choose it.
type vipAddress struct {
	addr atomic.Pointer[netip.Addr]
	file string // remembers one that was chosen, so that the first certificate of a start has it

	mu     sync.Mutex
	look   func()      // tells who gives it to Services
	holder *vip.Holder // nil while there is none
}

func newVIPAddress(cfg config.Config, file string) *vipAddress {
	s := &vipAddress{file: file}
	addr := cfg.SharedAddress()
	if cfg.VIP == config.AutoVIP {
		if text, err := os.ReadFile(file); err == nil {
			addr, _ = netip.ParseAddr(strings.TrimSpace(string(text)))
		}
	}
	s.addr.Store(&addr)
	return s
}

// Get returns it, or the zero address.
func (s *vipAddress) Get() netip.Addr { return *s.addr.Load() }

// onChange says who is told of another address.
func (s *vipAddress) onChange(look func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.look = look
}

func (s *vipAddress) hold(h *vip.Holder) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.holder = h
}

// status is nil on a node that takes no part in it.
func (s *vipAddress) status() *status.Shared {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.holder == nil {
		return nil
	}
	now := s.holder.Status()
	out := &status.Shared{Here: now.Holding}
	if now.Address.IsValid() {
		out.Address = now.Address.String()
	}
	return out
}

// vipChanged is told the address when it becomes known and when it changes.
func (n *Node) vipChanged(addr netip.Addr) {
	if old := n.vip.addr.Swap(&addr); *old != addr {
		n.log.Info("the site's address", "address", addr)
		if err := atomicfile.Write(n.vip.file, []byte(addr.String()+"\n"), 0o600); err != nil {
			n.log.Warn("the site's address is not remembered", "err", err)
		}
		// Clients of the address want to find it in the certificate now, and not when the renewer looks again.
		if set, err := pki.Ensure(n.cfg.DataDir, n.subject(), n.clock, n.log); err != nil {
			n.log.Warn("the site's address is not in the certificate yet, trying again", "err", err)
		} else {
			n.notePKI(set)
		}
	}
	n.vip.mu.Lock()
	look := n.vip.look
	n.vip.mu.Unlock()
	if look != nil {
		look()
	}
}

// vipRestartGrace covers the time between two processes. After a stop, the API is missing at the virtual IP for this long.
const vipRestartGrace = 30 * time.Second

// addVIP adds what keeps the site's address on one living server.
func (n *Node) addVIP(g *run.Group, site *siteServer, store *run.Handle) error {
	if n.cfg.VIP == "" {
		return nil
	}
	local := &health.APIProbe{URL: n.cfg.LocalURL() + "/readyz", CAFile: n.paths.ServerCA.Cert, CertFile: n.paths.AgentClient, Leads: site.leads.Leads}
	lan := vip.OnLANOf(func() netip.Addr { return n.addr })
	began := time.Now()
	serves := func() bool { return health.ServesTraffic(g.Status(), time.Since(began)) }
	cfg := vip.Config{
		Address: n.cfg.SharedAddress(), Leadership: site.leads, LAN: lan,
		Healthy: func() bool { return local.Healthy() && serves() }, Changed: n.vipChanged,
		Survivor: &vip.Survivor{LAN: lan, Leaderless: func() bool { return site.store.Degraded() != nil }},
		Restart: &vip.Restart{Grace: vipRestartGrace, Kept: lan.Kept, Reclaim: func(ctx context.Context) {
			if serves() && local.Check(ctx) == nil {
				site.store.RequestLeadership()
			}
		}},
		Yield: func(ctx context.Context) {
			n.log.Warn("this server cannot serve the virtual IP; handing over the leadership")
			if err := site.store.TransferLeader(ctx); err != nil {
				n.log.Warn("no other server leads", "err", err)
			}
		},
	}
	if n.cfg.VIP == config.AutoVIP {
		cfg.Memory = vip.InDatastore(site.client)
	}
	holder, err := vip.New(cfg, n.log)
	if err != nil {
		return err
	}
	n.trouble(holder.Problems, n.vipTrouble(holder))
	n.vip.hold(holder)
	g.Add(run.Func("api-health", local.Run))
	g.Add(holder, run.Needs(store), run.Restartable())
	return nil
}

// vipTrouble tells what a person must be told who waits for the address.
func (n *Node) vipTrouble(h *vip.Holder) func() []error {
	return func() []error {
		if s := h.Status(); !s.Address.IsValid() && s.Err == nil {
			return []error{errors.New("the site looks for a free address of the LAN")}
		}
		return nil
	}
}

// vipURL is the URL of the API at the site's address, or "".
func (n *Node) vipURL() string {
	addr := n.vip.Get()
	if !addr.IsValid() {
		return ""
	}
	return "https://" + net.JoinHostPort(addr.String(), strconv.Itoa(n.cfg.HTTPSPort))
}
