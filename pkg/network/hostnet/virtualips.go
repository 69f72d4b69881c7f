package hostnet

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	socket "github.com/mdlayher/netlink"
	"github.com/vishvananda/netlink"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/remedy"
)

const lateRenewal = "atoll renews the address several times a second, and did not get to that in time; " +
	"if this recurs, look for what keeps this machine's processors or disk busy"

// removal is when an address went away.
type removal struct {
	at time.Time
	// expired is set if no program asked for it: the kernel removes a virtual IP that is not renewed.
	expired bool
}

// skipNewAddresses keeps the renewals of virtual IPs, several a second, from waking the Keeper.
func skipNewAddresses(conn *socket.Conn) error {
	const typeAt = 4 // in struct nlmsghdr, in the host's byte order
	program, err := bpf.Assemble([]bpf.Instruction{
		bpf.LoadAbsolute{Off: typeAt, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: uint32(binary.BigEndian.Uint16(binary.NativeEndian.AppendUint16(nil, unix.RTM_NEWADDR))), SkipFalse: 1},
		bpf.RetConstant{Val: 0},
		bpf.RetConstant{Val: ^uint32(0)},
	})
	if err != nil {
		return err
	}
	return conn.SetBPF(program)
}

func (k *Keeper) noteRemovedAddress(m socket.Message) {
	const flagsAt = 2 // in struct ifaddrmsg
	if m.Header.Type != unix.RTM_DELADDR || len(m.Data) < unix.SizeofIfAddrmsg {
		return
	}
	attrs, _ := socket.UnmarshalAttributes(m.Data[unix.SizeofIfAddrmsg:])
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, a := range attrs {
		if a.Type == unix.IFA_LOCAL {
			k.removed[toAddr(a.Data)] = removal{time.Now(), m.Header.PID == 0 && m.Data[flagsAt]&unix.IFA_F_PERMANENT == 0}
		}
	}
}

// checkVirtualIPs only records. The holder's next renewal is the repair, and nothing else may assign such an address.
func (k *Keeper) checkVirtualIPs(context.Context) (repaired []string, fault error) {
	held := k.cfg.VirtualIPs()
	addrs, err := netlink.AddrList(nil, netlink.FAMILY_V4)
	if err != nil {
		return nil, err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for addr, removed := range k.removed {
		since, holds := held[addr]
		missing := !slices.ContainsFunc(addrs, func(a netlink.Addr) bool { return toAddr(a.IP) == addr })
		switch {
		case !holds || !since.Before(removed.at):
		case missing && removed.expired:
			fault = remedy.Wrap(fmt.Errorf("address %s has expired", addr), lateRenewal)
			continue
		case missing:
			fault = fmt.Errorf("address %s is missing", addr)
			continue
		case removed.expired:
			k.cfg.Ledger.log.Warn("a virtual IP expired before it was renewed", "address", addr)
			k.lapsed[addr] = removed.at
		default:
			repaired = append(repaired, "address "+addr.String())
		}
		delete(k.removed, addr)
	}
	return repaired, fault
}

// lapses names the virtual IPs that have expired lately while this node held them.
func (k *Keeper) lapses() (notes []error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	maps.DeleteFunc(k.lapsed, func(_ netip.Addr, at time.Time) bool { return time.Since(at) > noteFor })
	for _, addr := range slices.SortedFunc(maps.Keys(k.lapsed), netip.Addr.Compare) {
		notes = append(notes, remedy.Wrap(fmt.Errorf("the virtual IP %s expired for a moment within the last hour", addr), lateRenewal))
	}
	return notes
}
