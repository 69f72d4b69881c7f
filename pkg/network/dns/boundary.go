package dns

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coredns/caddy"
	"github.com/coredns/coredns/core/dnsserver"
	"github.com/coredns/coredns/plugin"
	"github.com/coredns/coredns/plugin/pkg/dnsutil"
	"github.com/coredns/coredns/plugin/pkg/nonwriter"
	"github.com/miekg/dns"

	"github.com/atollhq/atoll/internal/contract/corefile"
)

const (
	// boundaryDirective is the name of a plugin that atoll does not link. CoreDNS orders plugins by a fixed list of
	// names, and this one comes after every local source of answers and directly before forward.
	boundaryDirective = "loop"
	// optionalWait is how long an optional query waits for a name server. After a silence the next ones wait only
	// lanWait, which is enough for a router that still answers for its LAN.
	optionalWait = time.Second
	lanWait      = 100 * time.Millisecond
)

// boundary is the CoreDNS plugin that keeps the lookup of a name in the site from depending on a server outside.
//
// A pod's resolver appends each search domain before it tries a name as given. musl gives up when such a query gets
// no answer or an empty one, and every resolver takes the address of a wildcard.
type boundary struct {
	next   plugin.Handler
	domain string         // the cluster's
	search []string       // of all nodes, because a query may come from a pod of any node
	zones  []string       // that have a forwarder or a server block
	ranges []netip.Prefix // of pods and Services
	host   *hostNames
	silent atomic.Bool // the last optional query was not answered in time
}

// localOnly is the context key of a query that must not be forwarded.
type localOnly struct{}

var registerBoundary = sync.OnceFunc(func() { plugin.Register(boundaryDirective, setupBoundary) })

// boundary returns the directive for each block of a Corefile.
func (b base) boundary(blocks []corefile.Block) corefile.Directive {
	zones, ranges := []string{"zones", canonical(b.Domain)}, []string{"ranges"}
	for _, block := range blocks {
		zones = append(zones, block.Zones...)
		for _, d := range block.Directives {
			if d.Name == "forward" && zoneLength(d) > 0 {
				zones = append(zones, canonical(d.Args[0]))
			}
		}
	}
	for _, p := range b.Ranges {
		ranges = append(ranges, p.String())
	}
	body := [][]string{zones, ranges, append([]string{"search"}, b.Search...)}
	for _, line := range [][]string{{"hosts", b.Host.HostsFile}, {"avahi", b.Host.AvahiSocket}} {
		if line[1] != "" {
			body = append(body, line)
		}
	}
	return corefile.Directive{Name: boundaryDirective, Args: []string{canonical(b.Domain)}, Body: body}
}

func setupBoundary(c *caddy.Controller) error {
	var domain string
	if !c.Next() || !c.Args(&domain) {
		return c.ArgErr()
	}
	lines := map[string][]string{}
	for c.NextBlock() {
		key := c.Val()
		lines[key] = c.RemainingArgs()
	}
	var ranges []netip.Prefix
	for _, text := range lines["ranges"] {
		p, err := netip.ParsePrefix(text)
		if err != nil {
			return err
		}
		ranges = append(ranges, p)
	}
	host := &hostNames{HostSources: HostSources{HostsFile: strings.Join(lines["hosts"], ""), AvahiSocket: strings.Join(lines["avahi"], "")}}
	dnsserver.GetConfig(c).AddPlugin(func(next plugin.Handler) plugin.Handler {
		return &boundary{next: next, domain: domain, search: lines["search"], zones: lines["zones"], ranges: ranges, host: host}
	})
	return nil
}

// Name implements plugin.Handler.
func (*boundary) Name() string { return "boundary" }

// ServeDNS implements plugin.Handler.
func (b *boundary) ServeDNS(ctx context.Context, w dns.ResponseWriter, r *dns.Msg) (int, error) {
	if records, known := b.host.answer(ctx, r.Question[0]); known {
		m := new(dns.Msg).SetReply(r)
		m.Authoritative, m.Answer = true, records // without RecursionAvailable, as answersLocally expects
		return dns.RcodeSuccess, w.WriteMsg(m)
	}
	if ctx.Value(localOnly{}) != nil {
		return dns.RcodeRefused, nil // which the cache does not store
	}
	name := canonical(r.Question[0].Name)
	addr, _ := netip.ParseAddr(dnsutil.ExtractAddressFromReverse(name + ".")) // zero for other names
	stem, searched := b.cutSearch(name)
	// known is the name or zone of the site that precedes a search domain. A single label there may well be part of a
	// real name, as in www.example.com, so the domain's server is still asked.
	known := ""
	if searched {
		known = b.zoneOf(stem)
		if answersLocally(ctx, w, stem) {
			known = stem
		}
	}
	if kind := r.Question[0].Qtype; (kind == dns.TypeA || kind == dns.TypeAAAA) && name != "" && !strings.Contains(name, ".") {
		if records := b.completed(ctx, w, r); records != nil {
			return reply(w, r, dns.RcodeSuccess, records...)
		}
	}
	inCluster := slices.ContainsFunc(b.ranges, func(p netip.Prefix) bool { return p.Contains(addr) })
	switch {
	case b.extendsClusterName(name), strings.Contains(known, "."), inCluster:
		return reply(w, r, dns.RcodeNameError)
	case known != "", addr.IsPrivate(), addr.IsLinkLocalUnicast(), addr.IsLoopback():
		// Databases and web servers look up the address of each client, which is a node or a till.
		return b.optional(ctx, w, r, dns.RcodeNameError)
	case r.Question[0].Qtype == dns.TypeAAAA && (strings.Count(stem, ".") < 2 || strings.HasSuffix(stem, ".svc")):
		// A Service has no IPv6 address, so a client that asks for one first takes a short name through the whole search.
		return b.optional(ctx, w, r, dns.RcodeSuccess)
	case searched:
		return b.searched(ctx, w, r, stem)
	}
	return plugin.NextOrFailure(b.Name(), b.next, ctx, w, r)
}

// extendsClusterName reports whether name is a full cluster name with any suffix, which covers the search domains of a
// pod's dnsConfig and those that the host had when the pod started.
func (b *boundary) extendsClusterName(name string) bool {
	return strings.Contains(name, ".svc."+b.domain+".") || strings.Contains(name, ".pod."+b.domain+".") ||
		strings.Contains(name, ".svc."+clustersetZone+".")
}

// cutSearch removes the longest search domain from the end of name.
func (b *boundary) cutSearch(name string) (stem string, found bool) {
	stem = name
	for _, domain := range b.search {
		if rest, ok := strings.CutSuffix(name, "."+domain); ok && len(rest) < len(stem) {
			stem = rest
		}
	}
	return stem, stem != name
}

// zoneOf returns the longest zone or search domain that contains name, or "".
func (b *boundary) zoneOf(name string) (longest string) {
	for _, zone := range slices.Concat(b.zones, b.search) {
		if len(zone) > len(longest) && strings.HasSuffix("."+name, "."+zone) {
			longest = zone
		}
	}
	return longest
}

// answersLocally reports whether this server has an address for name without forwarding. Asking the server covers
// every plugin that the site's additions may use.
func answersLocally(ctx context.Context, w dns.ResponseWriter, name string) bool {
	server, ok := ctx.Value(dnsserver.Key{}).(*dnsserver.Server)
	if !ok {
		return false
	}
	answer := nonwriter.New(w)
	server.ServeDNS(context.WithValue(ctx, localOnly{}, true), answer, new(dns.Msg).SetQuestion(name+".", dns.TypeA))
	// Only a recursive server sets that flag, so it marks an outside name from the cache.
	return answer.Msg != nil && len(answer.Msg.Answer) > 0 && !answer.Msg.RecursionAvailable
}

// optional forwards a query whose client can do without an answer, and replies with fallback if none comes soon.
// SERVFAIL would not help, because resolvers repeat such a query until their own timeout.
func (b *boundary) optional(ctx context.Context, w dns.ResponseWriter, r *dns.Msg, fallback int) (int, error) {
	done := make(chan *dns.Msg, 1)
	go func(answer <-chan *dns.Msg) { // a late answer also ends the silence
		m := <-answer
		if usable(m) {
			b.silent.Store(false)
		}
		done <- m
	}(b.forward(ctx, w, r.Copy()))
	select {
	case m := <-done:
		if usable(m) {
			return dns.RcodeSuccess, w.WriteMsg(m)
		}
	case <-time.After(b.wait()):
		b.silent.Store(true)
	}
	return reply(w, r, fallback)
}

func (b *boundary) wait() time.Duration {
	if b.silent.Load() {
		return lanWait
	}
	return optionalWait
}

func usable(m *dns.Msg) bool {
	return m != nil && (m.Rcode == dns.RcodeSuccess || m.Rcode == dns.RcodeNameError)
}

func reply(w dns.ResponseWriter, r *dns.Msg, rcode int, records ...dns.RR) (int, error) {
	m := new(dns.Msg).SetRcode(r, rcode)
	m.Authoritative, m.RecursionAvailable, m.Answer = true, true, records
	return dns.RcodeSuccess, w.WriteMsg(m)
}
