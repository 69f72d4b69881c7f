// Package virtualip tracks the site's virtual IP on a node, and decides when a server is fit to hold the address.
// Package vip announces the address on the LAN. Former addresses that are not released yet are held in the same way.
package virtualip

import (
	"cmp"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/network/vip"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/trade"
)

// Address is the virtual IP as far as the node knows it. With --vip=auto, the site chooses the address at run time.
type Address struct {
	served atomic.Pointer[[]netip.Addr]
	own    atomic.Pointer[netip.Addr] // that configured stands for
	file   string                     // stores a chosen address, so that the first certificate after a restart includes it
	chosen chan struct{}              // wakes follow

	configured string // the node's vip
	settings   func() settings.Document

	onNetworks sync.Map // *vip.Holder by networkAddress

	mu        sync.Mutex
	listeners []func()
	holders   map[string]*vip.Holder        // by choice
	faults    map[string]trade.AddressFault // by choice
}

// Load returns the configured address, or with --vip=auto the one stored in file.
func Load(cfg config.Config, file string) *Address {
	a := &Address{
		file: file, configured: cfg.VIP, chosen: make(chan struct{}, 1),
		holders: map[string]*vip.Holder{}, faults: map[string]trade.AddressFault{},
	}
	own := cfg.VIP
	if own == config.AutoVIP {
		text, _ := os.ReadFile(file) // missing until the site has chosen
		own = strings.TrimSpace(string(text))
	}
	addr, _ := netip.ParseAddr(own)
	a.own.Store(&addr)
	a.Follow(func() settings.Document { return settings.Document{} })
	return a
}

// known returns the addresses of the choices, as far as the node knows them without the datastore.
func (a *Address) known(choices []string) (all []netip.Addr) {
	for _, choice := range choices {
		addr, _ := netip.ParseAddr(choice)
		if choice == config.AutoVIP {
			addr = *a.own.Load()
		}
		if addr.IsValid() {
			all = append(all, addr)
		}
	}
	return all
}

// All returns every address on which the site answers, the primary one first. Callers must not modify the result.
func (a *Address) All() []netip.Addr { return *a.served.Load() }

// Get returns the primary virtual IP: the one that is set, else the latest former one, else the zero address.
func (a *Address) Get() netip.Addr { return cmp.Or(a.All()...) }

// Secondary returns All without the primary address.
func (a *Address) Secondary() []netip.Addr {
	all := a.All()
	return all[min(1, len(all)):]
}

// URL returns the URL of the API at the virtual IP, or "".
func (a *Address) URL(port int) string {
	addr := a.Get()
	if !addr.IsValid() {
		return ""
	}
	return "https://" + net.JoinHostPort(addr.String(), strconv.Itoa(port))
}

// OnChange adds a function to call when the addresses or their faults change.
func (a *Address) OnChange(listener func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.listeners = append(a.listeners, listener)
}

func (a *Address) notify() {
	a.mu.Lock()
	listeners := a.listeners
	a.mu.Unlock()
	for _, listener := range listeners {
		listener()
	}
}

// running returns the holders, that of the primary address first.
func (a *Address) running() (holders []*vip.Holder) {
	choices := a.choices()
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, choice := range choices {
		if h := a.holders[choice]; h != nil {
			holders = append(holders, h)
		}
	}
	return holders
}

// Status describes the primary address. It returns nil on a node that never holds the virtual IP.
func (a *Address) Status() *status.Shared {
	holders := a.running()
	if len(holders) == 0 {
		return nil
	}
	now := holders[0].Status()
	out := &status.Shared{Here: now.Holding}
	if now.Address.IsValid() {
		out.Address = now.Address.String()
	}
	return out
}

// Facts returns what the verdict needs.
func (a *Address) Facts() trade.VirtualIP {
	d, choices := a.settings(), a.choices()
	facts := trade.VirtualIP{Primary: cmp.Or(a.known(choices)...), Former: a.former(d)}
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, choice := range choices {
		if fault := a.faults[choice]; fault.Address.IsValid() {
			facts.Faults = append(facts.Faults, fault)
		}
	}
	return facts
}

// remember stores the address that the site has chosen for --vip=auto.
func (a *Address) remember(addr netip.Addr, log *slog.Logger) {
	if old := a.own.Swap(&addr); *old == addr {
		return
	}
	if err := atomicfile.Write(a.file, []byte(addr.String()+"\n"), 0o600); err != nil {
		log.Warn("the site's address is not remembered", "err", err)
	}
	loop.Wake(a.chosen)
}

func (a *Address) set(all []netip.Addr, certify func() error, log *slog.Logger) {
	if old := a.served.Swap(&all); slices.Equal(*old, all) {
		return
	}
	log.Info("the site's address", "address", a.Get(), "former", a.Secondary())
	// Clients need the address in the certificate now, not at the next renewal.
	if err := certify(); err != nil {
		log.Warn("the site's address is not in the certificate yet, trying again", "err", err)
	}
	a.notify()
}
