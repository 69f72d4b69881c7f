package hostnet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/atollhq/atoll/pkg/network/hostnet/ruleset"
)

// followUp is how long the pods are checked after a change. A sandbox that was starting then can be judged only later.
const followUp = 30 * time.Second

// Values of arp_ignore. Hardening guides set the first, under which no pod finds its gateway, a /32. The kernel uses
// the higher of the host's value and the link's, so the second exempts a pod's link and leaves the LAN as it is.
const arpSameSubnet, arpAnyButHostScope = "2", "3"

// podKeeper repairs what the CNI plugins have set up for running pods.
type podKeeper struct {
	Pods
	podRange netip.Prefix
	rules    *ruleset.Conn
	writes   func(ruleset.Table) writes

	changes   uint64
	strictARP bool
	changed   time.Time
	localnet  []sysctl // of the pods with hostPorts; the kernel does not announce this setting
	tampered  bool     // another program has written the table of hostPorts
}

// hostLinks is a snapshot of the host's ends of the pods' links.
type hostLinks struct {
	links  []netlink.Link
	addrs  []netlink.Addr
	routes []netlink.Route
}

func readHostLinks() (h hostLinks, err error) {
	var errs [3]error
	h.links, errs[0] = netlink.LinkList()
	h.addrs, errs[1] = netlink.AddrList(nil, netlink.FAMILY_V4)
	h.routes, errs[2] = netlink.RouteList(nil, netlink.FAMILY_V4)
	err = errors.Join(errs[:]...)
	if errors.Is(err, netlink.ErrDumpInterrupted) {
		return h, errLater
	}
	return h, err
}

// fixes returns the steps that restore a sandbox's link, in order. found is false if the link is gone.
func (h hostLinks) fixes(s *sandbox) (steps []func() error, found bool) {
	i := slices.IndexFunc(h.links, func(l netlink.Link) bool { return l.Attrs().Name == s.link })
	if i < 0 {
		return nil, false
	}
	link, at := h.links[i], h.links[i].Attrs()
	unless := func(sound bool, step func() error) {
		if !sound {
			steps = append(steps, step)
		}
	}
	unless(at.MasterIndex == 0, func() error { return netlink.LinkSetNoMaster(link) })
	unless(cmp.Or(s.mtu(), at.MTU) == at.MTU, func() error { return netlink.LinkSetMTU(link, s.mtu()) })
	unless(at.Flags&net.FlagUp != 0, func() error { return netlink.LinkSetUp(link) })
	unless(slices.ContainsFunc(h.addrs, func(a netlink.Addr) bool { return a.LinkIndex == at.Index && toAddr(a.IP) == s.gateway }),
		func() error { return netlink.AddrReplace(link, &netlink.Addr{IPNet: single(s.gateway)}) })
	route := netlink.Route{LinkIndex: at.Index, Dst: single(s.addr), Scope: netlink.SCOPE_HOST}
	unless(slices.ContainsFunc(h.routes, func(r netlink.Route) bool {
		return r.LinkIndex == at.Index && r.Gw == nil && r.Dst.String() == route.Dst.String()
	}), func() error { return netlink.RouteReplace(&route) })
	return steps, true
}

// repairLinks takes the number of notifications about links so far, and reads next to nothing while that is constant.
func (p *podKeeper) repairLinks(ctx context.Context, changes uint64) (_ []string, fault error) {
	strictARP := linkSysctl("all", "arp_ignore").is(arpSameSubnet)
	unannounced := strictARP != p.strictARP || slices.ContainsFunc(p.localnet, func(s sysctl) bool { return s.differs("1") })
	if changes != p.changes || p.changed.IsZero() || unannounced {
		p.changes, p.strictARP, p.changed = changes, strictARP, time.Now()
	}
	if time.Since(p.changed) > followUp {
		return nil, nil
	}
	defer func() {
		if fault != nil {
			p.changed = time.Now()
		}
	}()
	sandboxes, err := p.sandboxes() // before the links, which then include those of every complete sandbox
	if err != nil {
		return nil, err
	}
	host, err := readHostLinks()
	if err != nil {
		return nil, err
	}
	var r result
	p.localnet = nil
	for _, s := range sandboxes {
		if s == nil {
			continue
		}
		p.repairLink(ctx, host, s, &r)
		r.ensure(linkSysctl(s.link, "forwarding"), "1")
		if key := linkSysctl(s.link, "arp_ignore"); strictARP || key.is(arpSameSubnet) {
			r.ensure(key, arpAnyButHostScope)
		}
		if key := linkSysctl(s.link, "route_localnet"); s.hostPorts() {
			r.ensure(key, "1")
			p.localnet = append(p.localnet, key)
		}
	}
	return r.repaired, r.fault
}

func (p *podKeeper) repairLink(ctx context.Context, host hostLinks, s *sandbox, r *result) {
	steps, found := host.fixes(s)
	if found && len(steps) == 0 {
		return
	}
	what := "the link of " + s.String()
	running, err := p.running(ctx, s)
	switch {
	case err != nil:
	case !running:
		return
	case found:
		for _, step := range steps {
			err = cmp.Or(err, step())
		}
	default:
		if cause := p.reattach(ctx, s); cause != nil {
			what, err = fmt.Sprintf("%s by restarting the pod (%v)", what, cause), p.stop(ctx, s)
		}
	}
	r.add(what, err)
}
