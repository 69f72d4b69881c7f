package hostnet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	socket "github.com/mdlayher/netlink"
	"github.com/vishvananda/netlink"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

// watchLinks learns of a new address by its route in the local table.
func (k *Keeper) watchLinks(ctx context.Context, g *errgroup.Group) error {
	const groups = unix.RTMGRP_LINK | unix.RTMGRP_IPV4_IFADDR | unix.RTMGRP_IPV4_ROUTE | 1<<(unix.RTNLGRP_IPV4_NETCONF-1)
	conn, err := socket.Dial(unix.NETLINK_ROUTE, &socket.Config{Groups: groups})
	if err != nil {
		return fmt.Errorf("follow links and routes: %w", err)
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	if err := skipNewAddresses(conn); err != nil {
		return fmt.Errorf("follow links and routes: %w", err)
	}
	g.Go(func() error {
		for {
			messages, err := conn.Receive()
			if err != nil && !errors.Is(err, unix.ENOBUFS) {
				return fmt.Errorf("follow links and routes: %w", err)
			}
			for _, m := range messages {
				k.noteRemovedAddress(m)
			}
			k.linkChanges.Add(1)
			k.notify(onLinks)
			if k.cfg.LinksChanged != nil {
				k.cfg.LinksChanged()
			}
		}
	})
	return nil
}

// result collects the repairs of one check, and its first failure.
type result struct {
	repaired []string
	fault    error
}

func (r *result) add(what string, err error) {
	if err == nil {
		r.repaired = append(r.repaired, what)
	} else if r.fault == nil {
		r.fault = fmt.Errorf("restore %s: %w", what, err)
	}
}

// sysctl is a path below /proc/sys.
type sysctl string

func linkSysctl(link, name string) sysctl { return sysctl("net/ipv4/conf/" + link + "/" + name) }

// differs is false for a missing key, which belongs to a link or a kernel module that is absent.
func (s sysctl) differs(value string) bool {
	have, err := os.ReadFile("/proc/sys/" + string(s))
	return !errors.Is(err, fs.ErrNotExist) && strings.TrimSpace(string(have)) != value
}

func (s sysctl) is(value string) bool {
	have, _ := os.ReadFile("/proc/sys/" + string(s)) // a missing key has no value
	return strings.TrimSpace(string(have)) == value
}

func (r *result) ensure(key sysctl, value string) {
	if key.differs(value) {
		r.add(fmt.Sprintf("sysctl %s=%s", key, value), os.WriteFile("/proc/sys/"+string(key), []byte(value), 0o644))
	}
}

// repairForwarding leaves other interfaces as the owner has set them.
func (k *Keeper) repairForwarding(context.Context) ([]string, error) {
	var r result
	r.ensure("net/ipv4/ip_forward", "1")
	addrs, err := netlink.AddrList(nil, netlink.FAMILY_V4)
	links, own := []string{"default", "flannel.1", "flannel-wg"}, append(k.cfg.FurtherAddresses(), k.cfg.Firewall.NodeIP)
	for _, a := range addrs {
		if slices.Contains(own, toAddr(a.IP)) {
			name, _, _ := strings.Cut(a.Label, ":")
			links = append(links, name)
		}
	}
	for _, link := range links {
		r.ensure(linkSysctl(link, "forwarding"), "1")
	}
	return r.repaired, cmp.Or(r.fault, err)
}

// repairConntrack restores kube-proxy's defaults.
func (k *Keeper) repairConntrack(context.Context) ([]string, error) {
	var r result
	for name, seconds := range map[string]string{"established": "86400", "close_wait": "3600"} {
		chosen := slices.ContainsFunc(k.cfg.KubeProxyArgs, func(arg string) bool {
			flag, _, _ := strings.Cut(strings.TrimLeft(arg, "-"), "=")
			return flag == "config" || strings.ReplaceAll(flag, "-", "_") == "conntrack_tcp_timeout_"+name
		})
		if !chosen {
			r.ensure(sysctl("net/netfilter/nf_conntrack_tcp_timeout_"+name), seconds)
		}
	}
	return r.repaired, r.fault
}

func repairLoopback(context.Context) ([]string, error) {
	lo, err := netlink.LinkByName("lo")
	if err != nil {
		return nil, fmt.Errorf("find link lo: %w", err)
	}
	var r result
	if lo.Attrs().Flags&net.FlagUp == 0 {
		r.add("link lo", netlink.LinkSetUp(lo))
	}
	localhost := &net.IPNet{IP: net.IPv4(127, 0, 0, 1), Mask: net.CIDRMask(8, 32)}
	err = netlink.AddrAdd(lo, &netlink.Addr{IPNet: localhost, Scope: unix.RT_SCOPE_HOST})
	if !errors.Is(err, unix.EEXIST) {
		r.add("address 127.0.0.1", err)
	}
	return r.repaired, r.fault
}

// lanRoute restores only a route that it has seen, because a host with policy routing may have none in the main table.
// A network manager that is reconfiguring the interface gets a moment to finish.
func lanRoute(nodeIP netip.Addr) repairFunc {
	var seen netlink.Route
	var missing time.Time
	return func(context.Context) ([]string, error) {
		since := cmp.Or(missing, time.Now())
		missing = time.Time{}
		addrs, err := netlink.AddrList(nil, netlink.FAMILY_V4)
		i := slices.IndexFunc(addrs, func(a netlink.Addr) bool { return toAddr(a.IP) == nodeIP })
		if i < 0 {
			return nil, err
		}
		link, err := netlink.LinkByIndex(addrs[i].LinkIndex)
		if err != nil || link.Attrs().Flags&net.FlagRunning == 0 {
			return nil, err
		}
		subnet := (&net.IPNet{IP: addrs[i].IP.Mask(addrs[i].Mask), Mask: addrs[i].Mask}).String()
		routes, err := netlink.RouteList(link, netlink.FAMILY_V4)
		for _, r := range routes {
			if r.Dst.String() == subnet {
				seen = netlink.Route{LinkIndex: r.LinkIndex, Dst: r.Dst, Src: nodeIP.AsSlice(), Scope: r.Scope, Protocol: r.Protocol, Priority: r.Priority}
				return nil, nil
			}
		}
		if err != nil || seen.LinkIndex != link.Attrs().Index || seen.Dst.String() != subnet {
			return nil, err
		}
		missing = since
		if time.Since(since) < retryAfter {
			return nil, errLater
		}
		var r result
		r.add("the route to "+subnet, netlink.RouteAppend(&seen))
		return r.repaired, r.fault
	}
}

func toAddr(ip net.IP) netip.Addr {
	addr, _ := netip.AddrFromSlice(ip)
	return addr.Unmap()
}

func single(addr netip.Addr) *net.IPNet { return netlink.NewIPNet(addr.AsSlice()) }
