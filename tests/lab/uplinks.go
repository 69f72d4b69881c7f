package lab

import (
	"errors"
	"net/netip"

	"github.com/atollhq/atoll/tests/lab/internal/wiring"
)

// uplinks is what the wiring of a site's uplinks needs.
type uplinks struct {
	plan          wiring.Plan
	world, router wiring.Namespace
}

func (s *Site) uplinks() (uplinks, error) {
	r, err := s.lab.record()
	if err != nil {
		return uplinks{}, err
	}
	world, worldErr := r.namespace("world")
	router, err := r.namespace(s.Name())
	return uplinks{r.plan(), world, router}, errors.Join(worldErr, err)
}

// AddBackupLink gives the site's router a second uplink, and returns the address from which the hub sees the site there.
func (s *Site) AddBackupLink() (netip.Addr, error) {
	u, err := s.uplinks()
	if err != nil {
		return netip.Addr{}, err
	}
	return u.plan.BackupAddress(s.number), wiring.AddBackupLink(u.plan, u.world, u.router, s.number)
}

// UseBackupLink cuts the main link and routes over the backup link, or undoes both. Nodes see no change: their
// connections over the main link go silent, and those that began on the backup link keep working.
func (s *Site) UseBackupLink(backup bool) error {
	u, err := s.uplinks()
	if err != nil {
		return err
	}
	return errors.Join(s.setWAN(backup), wiring.UseBackupLink(u.plan, u.router, s.number, backup))
}

// UplinkBytes returns what the router has sent and received on its two uplinks.
func (s *Site) UplinkBytes() (main, backup int64, err error) {
	u, err := s.uplinks()
	if err != nil {
		return 0, 0, err
	}
	main, mainErr := wiring.Bytes(u.router, wiring.MainLink)
	backup, err = wiring.Bytes(u.router, wiring.BackupLink)
	return main, backup, errors.Join(mainErr, err)
}

// rewire changes the network of a node that has power. The change lasts until the power is cut.
func (n *Node) rewire(change func(u uplinks, node wiring.Namespace) error) error {
	u, siteErr := n.site.uplinks()
	r, err := n.record()
	if err = errors.Join(siteErr, err); err != nil {
		return err
	}
	if !r.Init.alive() {
		return ErrOff
	}
	return change(u, wiring.Namespace{PID: r.Init.PID})
}

// AddModem gives the node an uplink of its own, the interface wwan0.
func (n *Node) AddModem() error {
	return n.rewire(func(u uplinks, node wiring.Namespace) error {
		return wiring.AddModem(u.plan, u.world, node, n.site.number, n.number)
	})
}

// UseModem moves the node's default route to its modem, or back to the router.
func (n *Node) UseModem(modem bool) error {
	return n.rewire(func(u uplinks, node wiring.Namespace) error {
		return wiring.UseModem(u.plan, node, n.site.number, n.number, modem)
	})
}

// ModemBytes returns what the node's modem has sent and received.
func (n *Node) ModemBytes() (total int64, err error) {
	err = n.rewire(func(_ uplinks, node wiring.Namespace) (err error) {
		total, err = wiring.Bytes(node, wiring.Modem)
		return err
	})
	return total, err
}

// AddIPv6 adds IPv6 to the node, its router and the world, and returns the world's IPv6 address.
func (n *Node) AddIPv6() (world netip.Addr, err error) {
	err = n.rewire(func(u uplinks, node wiring.Namespace) error {
		world = wiring.IPv6(u.plan.World())
		return wiring.AddIPv6(u.plan, u.world, u.router, node, n.site.number, n.number)
	})
	return world, err
}
