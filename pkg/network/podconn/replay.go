package podconn

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

const (
	// maxWaiting bounds the SYNs that are kept, and those that one turn of the loop reads. Clients repeat the others.
	maxWaiting = 4096
	// maxSYNBytes holds both headers with all options.
	maxSYNBytes = 120
	// loopbackIndex is the same in every network namespace.
	loopbackIndex = 1
)

// replayer keeps the SYNs that pods send to delayed Services, and sends them again when the delay ends. A client would
// do that itself, but only after up to 8 s. The zero value is closed.
type replayer struct {
	fd      int
	waiting map[connection]packet // nil while closed
}

func (r *replayer) busy() bool { return r.waiting != nil }

func (r *replayer) close() {
	if r.busy() {
		_ = unix.Close(r.fd) // nothing is buffered for writing
		r.waiting = nil
	}
}

// listen has a packet socket open exactly while there are Services to listen for.
func (r *replayer) listen(services map[netip.AddrPort]bool) error {
	if len(services) == 0 {
		r.close()
	} else if !r.busy() {
		fd, err := openSYNs()
		if err != nil {
			return fmt.Errorf("listen for delayed connections: %w", err)
		}
		r.fd, r.waiting = fd, map[connection]packet{}
	}
	return nil
}

// replay reads what has arrived, and sends the unanswered SYNs of the Services whose value is true.
//
// They enter through the loopback interface, and so pass kube-proxy's rules and the NetworkPolicies like the original.
func (r *replayer) replay(services map[netip.AddrPort]bool, podRange netip.Prefix) {
	if !r.busy() {
		return
	}
	buffer := make([]byte, maxSYNBytes)
	for range maxWaiting {
		n, err := unix.Read(r.fd, buffer)
		if err != nil {
			break
		}
		p := parse(buffer[:n])
		if p == nil {
			continue
		}
		if p.tcp()[tcpFlags]&flagACK != 0 {
			delete(r.waiting, connection{living: p.to(), peer: p.from()})
		} else if _, delayed := services[p.to()]; delayed && podRange.Contains(p.from().Addr()) && len(r.waiting) < maxWaiting {
			// A pod leaves the checksum to its interface, which has none to compute.
			r.waiting[connection{living: p.from(), peer: p.to()}] = slices.Clone(p).seal()
		}
	}
	loopback := &unix.SockaddrLinklayer{Protocol: networkOrder(unix.ETH_P_IP), Ifindex: loopbackIndex, Halen: 6}
	for c, syn := range r.waiting {
		if send, delayed := services[c.peer]; !delayed {
			delete(r.waiting, c)
		} else if send {
			_ = unix.Sendto(r.fd, syn, 0, loopback) // otherwise the client repeats it
		}
	}
}

// openSYNs returns a packet socket that receives the TCP segments with a SYN flag, from all interfaces.
func openSYNs() (int, error) {
	program, err := bpf.Assemble([]bpf.Instruction{
		bpf.LoadExtension{Num: bpf.ExtProto},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: unix.ETH_P_IP, SkipFalse: 6},
		bpf.LoadAbsolute{Off: ipProtocol, Size: 1},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: unix.IPPROTO_TCP, SkipFalse: 4},
		bpf.LoadMemShift{Off: 0},
		bpf.LoadIndirect{Off: tcpFlags, Size: 1},
		bpf.JumpIf{Cond: bpf.JumpBitsSet, Val: flagSYN, SkipFalse: 1},
		bpf.RetConstant{Val: maxSYNBytes},
		bpf.RetConstant{Val: 0},
	})
	if err != nil {
		return 0, err
	}
	var filter []unix.SockFilter
	for _, i := range program {
		filter = append(filter, unix.SockFilter{Code: i.Op, Jt: i.Jt, Jf: i.Jf, K: i.K})
	}
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return 0, err
	}
	_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 4<<20) // the default holds some hundred
	err = errors.Join(
		unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}),
		unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: networkOrder(unix.ETH_P_ALL)}))
	if err != nil {
		return 0, errors.Join(err, unix.Close(fd))
	}
	return fd, nil
}

func networkOrder(v uint16) uint16 {
	return binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, v))
}
