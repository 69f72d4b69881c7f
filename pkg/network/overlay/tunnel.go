package overlay

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"

	"github.com/flannel-io/flannel/pkg/lease"
	"github.com/flannel-io/flannel/pkg/subnet"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

const tunnelName = "flannel.1"

// tunnel is the VXLAN link as flannel has set it up.
type tunnel struct {
	link netlink.Vxlan
	addr net.IP
}

// GetNetworkConfig implements subnet.Manager. flannel calls it only to recreate a deleted tunnel, and v0.28.10 then
// omits the routes to other nodes. The call therefore never succeeds, and RepairTunnel does the work.
func (k *keeper) GetNetworkConfig(ctx context.Context) (*subnet.Config, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// ReportRoutes sets the function that learns which routes to other nodes were restored, and which are missing. Call
// ReportRoutes before Run.
func (o *Overlay) ReportRoutes(report func(repaired []string, fault error)) { o.report = report }

func (o *Overlay) rememberTunnel(own *lease.Lease) error {
	if o.cfg.Backend != "vxlan" {
		return nil
	}
	link, err := netlink.LinkByName(tunnelName)
	if err != nil {
		return fmt.Errorf("find %s: %w", tunnelName, err)
	}
	if v, ok := link.(*netlink.Vxlan); ok {
		// flannel goes on using the index, and the other nodes the MAC address.
		attrs := netlink.LinkAttrs{Name: v.Name, Index: v.Index, MTU: v.MTU, HardwareAddr: v.HardwareAddr}
		o.tunnel.Store(&tunnel{
			link: netlink.Vxlan{LinkAttrs: attrs, VxlanId: v.VxlanId, VtepDevIndex: v.VtepDevIndex, SrcAddr: v.SrcAddr, Port: v.Port},
			addr: own.Subnet.IP.ToIP(),
		})
	}
	return nil
}

// RepairTunnel restores the VXLAN link while Run runs, and returns what it has changed. It needs no API.
func (o *Overlay) RepairTunnel() (repaired []string, fault error) {
	t := o.tunnel.Load()
	if t == nil {
		return nil, nil
	}
	note := func(what string, err error) {
		if err == nil {
			repaired = append(repaired, what+tunnelName)
		} else if fault == nil {
			fault = fmt.Errorf("restore %s%s: %w", what, tunnelName, err)
		}
	}
	want := t.link
	lan, err := netlink.LinkByIndex(want.VtepDevIndex)
	if err != nil {
		return nil, fmt.Errorf("find the interface below %s: %w", tunnelName, err)
	}
	want.MTU = min(want.MTU, lan.Attrs().MTU-Header) // the kernel refuses more
	link, err := netlink.LinkByIndex(want.Index)
	if errors.As(err, new(netlink.LinkNotFoundError)) {
		link = &want
		note("link ", netlink.LinkAdd(link))
	} else if err != nil {
		return nil, err
	}
	if link.Attrs().MTU != want.MTU {
		note("the MTU of ", netlink.LinkSetMTU(link, want.MTU))
	}
	if !bytes.Equal(link.Attrs().HardwareAddr, want.HardwareAddr) {
		note("the MAC address of ", netlink.LinkSetHardwareAddr(link, want.HardwareAddr))
	}
	if link.Attrs().Flags&net.FlagUp == 0 {
		note("the state of ", netlink.LinkSetUp(link))
	}
	err = netlink.AddrAdd(link, &netlink.Addr{IPNet: netlink.NewIPNet(t.addr)})
	if !errors.Is(err, unix.EEXIST) {
		note("the address of ", err)
	}
	return repaired, fault
}

// tunnelLeadsTo reports whether the tunnel has a node's neighbour and FDB entries. In doubt the result is true.
func tunnelLeadsTo(node lease.Lease) bool {
	var data struct{ VtepMAC string }
	link, err := netlink.LinkByName(tunnelName)
	if err != nil || json.Unmarshal(node.Attrs.BackendData, &data) != nil {
		return true
	}
	has := func(family int, addr net.IP) bool {
		entries, err := netlink.NeighList(link.Attrs().Index, family)
		return err != nil || slices.ContainsFunc(entries, func(n netlink.Neigh) bool {
			return n.IP.Equal(addr) && n.HardwareAddr.String() == data.VtepMAC
		})
	}
	return has(unix.AF_INET, node.Subnet.IP.ToIP()) && has(unix.AF_BRIDGE, node.Attrs.PublicIP.ToIP())
}
