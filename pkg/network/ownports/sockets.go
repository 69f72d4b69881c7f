package ownports

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/prometheus/procfs"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/pkg/network/ports"
)

const dnsPort, sshPort = 53, 22

// containerID is how containerd names a container's control group.
var containerID = regexp.MustCompile(`[0-9a-f]{64}`)

// socket is a listener in the host's network.
type socket struct {
	protocol string
	at       netip.AddrPort
	inode    uint64
	owner
}

// owner is the process of a socket. It is zero for a socket of the kernel.
type owner struct {
	program string
	self    bool
	// container and pod are set only for this node's runtime, so that no other cluster's pod is ever stopped.
	container, pod string
}

// scanner lists sockets. Finding an owner reads the descriptors of all processes, so it remembers them.
type scanner struct {
	tasks  string
	owners map[uint64]owner
}

// scan returns the TCP listeners, and the UDP sockets on port 53 or a reserved port.
func (s *scanner) scan(reserved []ports.Reservation) (all []socket, err error) {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return nil, err
	}
	tcp, err := netlink.SocketDiagTCP(unix.AF_INET)
	if err != nil {
		return nil, err
	}
	udp, err := proc.NetUDP()
	if err != nil {
		return nil, err
	}
	tcp6, _ := netlink.SocketDiagTCP(unix.AF_INET6) // the kernel may lack IPv6
	udp6, _ := proc.NetUDP6()
	add := func(protocol string, ip []byte, port, inode uint64) {
		addr, _ := netip.AddrFromSlice(ip)
		if addr = addr.Unmap(); addr.Is4() || addr.IsUnspecified() {
			all = append(all, socket{protocol: protocol, at: netip.AddrPortFrom(addr, uint16(port)), inode: inode})
		}
	}
	for _, l := range slices.Concat(tcp, tcp6) {
		if l.State == netlink.TCP_LISTEN {
			add("tcp", l.ID.Source, uint64(l.ID.SourcePort), uint64(l.INode))
		}
	}
	for _, l := range slices.Concat(udp, udp6) {
		if l.LocalPort == dnsPort || slices.ContainsFunc(reserved, func(r ports.Reservation) bool { return uint64(r.Number) == l.LocalPort }) {
			add("udp", l.LocalAddr, l.LocalPort, l.Inode)
		}
	}
	return all, s.findOwners(proc, all)
}

func (s *scanner) findOwners(proc procfs.FS, all []socket) error {
	owners, unknown := map[uint64]owner{}, map[string]uint64{}
	for _, sock := range all {
		var known bool
		if owners[sock.inode], known = s.owners[sock.inode]; !known {
			unknown[fmt.Sprintf("socket:[%d]", sock.inode)] = sock.inode
		}
	}
	if len(unknown) > 0 {
		processes, err := proc.AllProcs()
		if err != nil {
			return err
		}
		for _, p := range processes {
			links, _ := p.FileDescriptorTargets() // the process may have ended
			for _, link := range links {
				if inode, wanted := unknown[link]; wanted {
					owners[inode] = s.ownerOf(p)
				}
			}
		}
	}
	s.owners = owners
	for i := range all {
		all[i].owner = owners[all[i].inode]
	}
	return nil
}

func (s *scanner) ownerOf(p procfs.Proc) owner {
	o := owner{self: p.PID == os.Getpid()}
	o.program, _ = p.Comm() // the process may have ended
	for _, id := range containersOf(p) {
		var spec struct{ Annotations map[string]string }
		if data, err := os.ReadFile(filepath.Join(s.tasks, id, "config.json")); err == nil && json.Unmarshal(data, &spec) == nil {
			o.container = id
			o.pod = spec.Annotations["io.kubernetes.cri.sandbox-namespace"] + "/" + spec.Annotations["io.kubernetes.cri.sandbox-name"]
			break
		}
	}
	return o
}

// containersOf may return several IDs, because the node itself may run in a container.
func containersOf(p procfs.Proc) (ids []string) {
	groups, _ := p.Cgroups() // the process may have ended
	for _, group := range groups {
		ids = append(ids, containerID.FindAllString(group.Path, -1)...)
	}
	return ids
}

// ssh returns the ports at which the host's SSH server answers on the node's address. Port 22 counts whichever program
// of the host has it, because systemd may listen on the server's behalf.
func ssh(sockets []socket, node netip.Addr) (reserved []ports.Reservation) {
	for _, s := range sockets {
		isSSH := s.at.Port() == sshPort || s.program == "sshd" || s.program == "dropbear"
		if isSSH && s.protocol == "tcp" && s.container == "" && (s.at.Addr().IsUnspecified() || s.at.Addr() == node) {
			reserved = append(reserved, ports.Reservation{Protocol: "tcp", Number: int(s.at.Port()), Address: ports.All, UsedBy: "SSH"})
		}
	}
	return reserved
}
