// Package virtualip tracks the site's virtual IP on a node, and decides when a server is fit to hold the address.
// Package vip announces the address on the LAN.
package virtualip

import (
	"log/slog"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/atollhq/atoll/pkg/atomicfile"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/network/vip"
	"github.com/atollhq/atoll/pkg/status"
)

// Address is the virtual IP as far as the node knows it. With --vip=auto, the site chooses the address at run time.
type Address struct {
	addr atomic.Pointer[netip.Addr]
	file string // stores a chosen address, so that the first certificate after a restart includes it

	configured   string        // the node's vip
	fromSettings func() string // spec.virtualIP

	mu     sync.Mutex
	notify func()
	holder *vip.Holder // nil while the site has no virtual IP
}

// Load returns the configured address, or with --vip=auto the one stored in file.
func Load(cfg config.Config, file string) *Address {
	a := &Address{file: file, configured: cfg.VIP}
	a.Follow(func() string { return "" })
	return a
}

// known returns the address of a choice as far as the node knows it without the datastore, or the zero address.
func (a *Address) known(choice string) netip.Addr {
	if choice == config.AutoVIP {
		text, _ := os.ReadFile(a.file) // missing until the site has chosen
		choice = strings.TrimSpace(string(text))
	}
	addr, _ := netip.ParseAddr(choice)
	return addr
}

// Get returns the virtual IP, or the zero address.
func (a *Address) Get() netip.Addr { return *a.addr.Load() }

// URL returns the URL of the API at the virtual IP, or "".
func (a *Address) URL(port int) string {
	addr := a.Get()
	if !addr.IsValid() {
		return ""
	}
	return "https://" + net.JoinHostPort(addr.String(), strconv.Itoa(port))
}

// OnChange sets the function to call when the address becomes known or changes.
func (a *Address) OnChange(notify func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.notify = notify
}

func (a *Address) hold(h *vip.Holder) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.holder = h
}

// Status returns nil on a node that never holds the virtual IP.
func (a *Address) Status() *status.Shared {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.holder == nil {
		return nil
	}
	now := a.holder.Status()
	out := &status.Shared{Here: now.Holding}
	if now.Address.IsValid() {
		out.Address = now.Address.String()
	}
	return out
}

func (a *Address) set(addr netip.Addr, certify func() error, log *slog.Logger) {
	if old := a.addr.Swap(&addr); *old != addr {
		log.Info("the site's address", "address", addr)
		if addr.IsValid() && a.choice() == config.AutoVIP {
			if err := atomicfile.Write(a.file, []byte(addr.String()+"\n"), 0o600); err != nil {
				log.Warn("the site's address is not remembered", "err", err)
			}
		}
		// Clients need the address in the certificate now, not at the next renewal.
		if err := certify(); err != nil {
			log.Warn("the site's address is not in the certificate yet, trying again", "err", err)
		}
	}
	a.mu.Lock()
	notify := a.notify
	a.mu.Unlock()
	if notify != nil {
		notify()
	}
}
