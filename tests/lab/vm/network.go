package vm

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"

	"github.com/vishvananda/netlink"

	"github.com/atollhq/atoll/tests/lab/internal/wiring"
)

// NIC is the machine's eth0, plugged into the switch of a lab's site. The machine reaches the site's other machines
// and nodes and, over the site's uplink, the lab's hub. Nothing outside the lab is reachable.
type NIC struct {
	RouterPID int        // from lab.Site.RouterPID
	Address   netip.Addr // in the site's /24, such as that of a lab node that is not started
	Capture   string     // optional pcap file for all frames in both directions; each run overwrites the file
}

func (n NIC) gateway() netip.Addr { return netip.PrefixFrom(n.Address, 24).Masked().Addr().Next() }

func (n NIC) mac() net.HardwareAddr {
	return append(net.HardwareAddr{0x02, 0x76}, n.Address.AsSlice()...)
}

// plug adds a port to the switch. The port disappears when the file is closed.
func (n NIC) plug() (*os.File, error) {
	if !n.Address.Is4() {
		return nil, errors.New("NIC.Address must be an IPv4 address")
	}
	tap := &netlink.Tuntap{
		LinkAttrs: netlink.LinkAttrs{Name: fmt.Sprintf("vm%d", n.Address.As4()[3])},
		Mode:      netlink.TUNTAP_MODE_TAP, Flags: netlink.TUNTAP_NO_PI,
		Queues: 1, NonPersist: true,
	}
	err := wiring.Namespace{PID: n.RouterPID}.Do(func() error {
		lan, err := netlink.LinkByName("lan")
		if err != nil {
			return err
		}
		if err := netlink.LinkAdd(tap); err != nil {
			return err
		}
		if err := errors.Join(netlink.LinkSetMaster(tap, lan), netlink.LinkSetUp(tap)); err != nil {
			return errors.Join(err, tap.Fds[0].Close())
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("plug %s into the site's switch: %w", n.Address, err)
	}
	return tap.Fds[0], nil
}

func (m Machine) busyboxNetwork() string {
	script := "hostname " + m.Hostname + "\n"
	if m.NIC == nil {
		return script
	}
	return script + fmt.Sprintf(`modprobe virtio_net
ip addr add %s/24 dev eth0
ip link set eth0 up
ip route add default via %s
`, m.NIC.Address, m.NIC.gateway())
}

// debianNetwork returns configuration files by path. A node needs an address and a default route, so a machine without
// a NIC gets a dummy link.
func (m Machine) debianNetwork() map[string]string {
	files := map[string]string{"etc/hostname": m.Hostname + "\n", "etc/hosts": "127.0.0.1 localhost " + m.Hostname + "\n"}
	link, nic := "eth0", m.NIC
	if nic == nil {
		link, nic = "lan0", &NIC{Address: netip.MustParseAddr("10.0.0.2")}
		files["etc/systemd/network/lan0.netdev"] = "[NetDev]\nName=lan0\nKind=dummy\n"
	}
	files["etc/resolv.conf"] = fmt.Sprintf("nameserver %s\n", nic.gateway())
	files["etc/systemd/network/"+link+".network"] = fmt.Sprintf(
		"[Match]\nName=%s\n[Network]\nAddress=%s/24\nGateway=%s\n", link, nic.Address, nic.gateway())
	return files
}
