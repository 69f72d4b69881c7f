package timesync

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

// hubName is the name of the hub as a Source.
const hubName = "the hub"

// Upstream chooses the sources of time outside the site. No public server is built in: the NTP Pool's terms forbid
// products to ship its names.
type Upstream struct {
	// Node and Site are the servers that are set on this node and for the site. The first that is not empty replaces
	// Host and Gateway. The name "none" turns off every source outside the site.
	Node []string
	Site func() []string
	// Host returns the servers of the host's own configuration; see HostServers.
	Host    func() []string
	Gateway func() (address string, ok bool)
	// Synchronised reports whether a time service keeps the clock; nil: the kernel is asked.
	Synchronised func() bool

	poller Poller

	mu       sync.Mutex
	hub      Source
	host     []string
	hostRead time.Time
	names    []string // of the NTP servers in use
}

// UseHub adds the hub's clock as the last resort.
func (u *Upstream) UseHub(now func(context.Context) (time.Time, error)) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.hub = hubClock(now)
}

// Sources returns what to ask in the round that follows the one with the status last.
func (u *Upstream) Sources(last Status) []Source {
	u.mu.Lock()
	defer u.mu.Unlock()
	kept := synchronised
	if u.Synchronised != nil {
		kept = u.Synchronised
	}
	servers := u.Node
	if len(servers) == 0 {
		servers = u.Site()
	}
	u.names = nil
	if slices.ContainsFunc(servers, func(name string) bool { return strings.EqualFold(name, "none") }) {
		return nil
	}
	if len(servers) == 0 {
		if !kept() { // otherwise the host's time service polls these already
			servers = u.hostServers()
		}
		if gateway, ok := u.Gateway(); ok {
			servers = append(servers, gateway)
		}
	}
	var sources []Source
	for _, server := range servers {
		if source := NTP(server); !slices.Contains(u.names, source.Name()) {
			u.names = append(u.names, source.Name())
			sources = append(sources, u.poller.Limit(source, ntpInterval))
		}
	}
	answered := func(name string) bool { return slices.Contains(last.Agree, name) }
	if u.hub != nil && !last.At.IsZero() && !kept() && !slices.ContainsFunc(u.names, answered) {
		sources = append(sources, u.poller.Limit(u.hub, hubInterval))
	}
	return sources
}

// hostServers reads the host's files at most once a minute; a DHCP lease may arrive after the start.
func (u *Upstream) hostServers() []string {
	if u.hostRead.IsZero() || time.Since(u.hostRead) >= time.Minute {
		u.host, u.hostRead = u.Host(), time.Now()
	}
	return slices.Clone(u.host)
}

// Problems returns the NTP servers in use that have refused this node.
func (u *Upstream) Problems() []error {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.poller.denied(u.names)
}

type hubClock func(context.Context) (time.Time, error)

func (hubClock) Name() string { return hubName }

func (now hubClock) Ask(ctx context.Context) (Sample, error) {
	sent := time.Now()
	said, err := now(ctx)
	if err != nil {
		return Sample{}, fmt.Errorf("ask the hub for the time: %w", err)
	}
	s := measured(sent, time.Now(), said)
	s.Bound += 100 * time.Millisecond // what the time service of the hub's machine promises easily
	s.NTP = true                      // authenticated, so at least as good
	return s, nil
}
