package clusterdns

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/miekg/dns"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/network/resolvconf"
)

const (
	// The uplink may be metered, so search domains are checked rarely, except after somebody has read the status.
	wildcardEvery     = time.Hour
	wildcardWhenAsked = 30 * time.Second
	// wildcardPoll also gives the DNS server time to load a changed resolv.conf before the check.
	wildcardPoll = 6 * time.Second

	wildcardRemedy = "remove the search domain from DHCP, or set resolv-conf to a file without it, and restart the pods; " +
		"names in the cluster are not affected"
)

// Wildcards is the component that finds search domains which answer for every name.
type Wildcards struct {
	ResolvConf string                                    // the value of --resolv-conf
	Server     func(context.Context) (netip.Addr, error) // waits for the address of this node's DNS server

	mu              sync.Mutex
	asked           bool
	problems, notes []error
}

// Name implements run.Component.
func (*Wildcards) Name() string { return "dns-search" }

// Run implements run.Component.
func (w *Wildcards) Run(ctx context.Context, ready func()) error {
	ready()
	server, err := w.Server(ctx)
	if err != nil {
		return nil //nolint:nilerr // only when ctx has ended
	}
	seen := resolvconf.OfHost(w.ResolvConf)
	var checked time.Time
	for range loop.Every(ctx, wildcardPoll) {
		if file := resolvconf.OfHost(w.ResolvConf); file.String() != seen.String() {
			seen, checked = file, time.Time{}
		} else if w.due(time.Since(checked)) {
			w.check(ctx, netip.AddrPortFrom(server, 53).String(), file.Search)
			checked = time.Now()
		}
	}
	return nil
}

func (w *Wildcards) due(age time.Duration) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return age >= wildcardEvery || (w.asked && age >= wildcardWhenAsked)
}

func (w *Wildcards) check(ctx context.Context, server string, search []string) {
	var problems, notes []error
	for _, domain := range search {
		query := new(dns.Msg).SetQuestion(rand.Text()+".invalid."+domain+".", dns.TypeA)
		answer, err := dns.ExchangeContext(ctx, query, server)
		switch {
		case err != nil || answer.Rcode != dns.RcodeSuccess:
		case slices.ContainsFunc(answer.Answer, func(r dns.RR) bool { return r.Header().Rrtype == dns.TypeA }):
			err = fmt.Errorf("the search domain %s answers for every name, so pods get its wildcard's address for outside names", domain)
			problems = append(problems, remedy.Wrap(err, wildcardRemedy))
		default:
			err = fmt.Errorf("the search domain %s answers for every name without an address, so pods with musl (Alpine) find no outside names", domain)
			notes = append(notes, remedy.Wrap(err, wildcardRemedy))
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.asked, w.problems, w.notes = false, problems, notes
}

// Problems returns the search domains that mislead every pod.
func (w *Wildcards) Problems() []error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.asked = true
	return w.problems
}

// Notes returns the search domains that mislead only musl.
func (w *Wildcards) Notes() []error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.notes
}
