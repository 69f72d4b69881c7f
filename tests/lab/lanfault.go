package lab

import (
	"errors"
	"fmt"
	"net/netip"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/tests/lab/internal/wiring"
)

// SetCable pulls or plugs the node's cable. Unlike with CutLAN, the node sees its carrier go. A power cut plugs it.
func (n *Node) SetCable(plugged bool) error {
	return n.rewire(func(u uplinks, _ wiring.Namespace) error { return wiring.SetCarrier(u.router, n.number, plugged) })
}

// SetIsolated cuts the node off from the other isolated nodes only, until its power is cut or its link is shaped.
func (n *Node) SetIsolated(isolated bool) error {
	return n.rewire(func(u uplinks, _ wiring.Namespace) error { return wiring.SetIsolated(u.router, n.number, isolated) })
}

// Holds reports whether the node's kernel has an address on the LAN, whatever atoll says. A node without power or
// without a carrier holds none.
func (n *Node) Holds(addr netip.Addr) (holds bool, err error) {
	err = n.rewire(func(_ uplinks, node wiring.Namespace) (err error) {
		holds, err = wiring.Holds(node, addr)
		return err
	})
	if errors.Is(err, ErrOff) {
		return false, nil
	}
	return holds, err
}

// Device is a foreign machine on a site's switch, such as a printer. It answers ARP and pings, and has no open port.
type Device struct {
	router wiring.Namespace
	holder process
	addr   netip.Addr
}

// PlugDevice connects a device with an address of the site's LAN, which may be in use.
func (s *Site) PlugDevice(addr netip.Addr) (*Device, error) {
	r, err := s.lab.record()
	if err != nil {
		return nil, err
	}
	d := &Device{addr: addr}
	d.router, err = r.namespace(s.Name())
	if err != nil {
		return nil, err
	}
	h := helper{args: []string{"hold", "device"}, flags: unix.CLONE_NEWNET}
	d.holder, err = h.start(r, func(process) error { return nil }) // the lab's control groups are record enough
	if err == nil {
		err = wiring.PlugDevice(d.router, wiring.Namespace{PID: d.holder.PID}, d.port(), addr)
	}
	if err != nil {
		d.holder.stop()
		return nil, fmt.Errorf("plug a device into %s: %w", s.Name(), err)
	}
	return d, nil
}

func (d *Device) port() string { return fmt.Sprint("d", d.holder.PID) }

// Announce makes the neighbours that know the address send to the device.
func (d *Device) Announce() error {
	return wiring.Announce(wiring.Namespace{PID: d.holder.PID}, d.addr)
}

// Unplug removes the device.
func (d *Device) Unplug() error {
	defer d.holder.stop()
	return wiring.UnplugDevice(d.router, d.port())
}
