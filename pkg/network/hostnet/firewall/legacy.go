package firewall

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/network/ports"
)

const legacyCommand = "iptables-legacy"

// legacyTable is what matters of the filter table of legacy iptables, which nftables does not show.
type legacyTable struct {
	inputDrops     bool     // by policy, or by a rule without conditions
	forwardDrops   bool     // by policy
	forwardRejects bool     // by a rule without conditions
	ownerRules     bool     // rules of the owner mention the pod range
	comments       []string // of atoll's rules
}

// dockerOnly has the meaning that the package comment gives.
func (l legacyTable) dockerOnly() bool {
	return l.forwardDrops && !l.forwardRejects && !l.inputDrops && !l.ownerRules
}

func legacyChain(name string) string { return "chain " + name + " of " + legacyCommand }

func (c Config) legacyRemedy(chain string) string {
	return runAndSave + ports.Firewall{APIPort: c.APIPort, PodRange: c.PodRange}.IPTables(legacyCommand, chain, chain == "INPUT")
}

func (c Config) legacyBlocks(l legacyTable) (blocks []Block) {
	if l.dockerOnly() || l.ownerRules {
		return nil
	}
	if l.inputDrops {
		blocks = []Block{{legacyChain("INPUT"), "from pods to the node", c.legacyRemedy("INPUT"), Always}}
	}
	if l.forwardDrops || l.forwardRejects {
		blocks = append(blocks, Block{legacyChain("FORWARD"), "from and to pods", c.legacyRemedy("FORWARD"), Always})
	}
	return blocks
}

// ReconcileLegacy is Reconcile for legacy iptables. It starts the host's iptables-legacy only to change a rule.
func (c Config) ReconcileLegacy(ctx context.Context) (opened []string, blocks []Block, err error) {
	l, err := readLegacy(c.PodRange)
	if err != nil {
		return nil, nil, err
	}
	for option, g := range map[string]grant{"-s": {from: c.PodRange}, "-d": {to: c.PodRange}} {
		if slices.Contains(l.comments, g.comment()) == l.dockerOnly() {
			continue
		}
		action := "-D"
		if l.dockerOnly() {
			action, opened = "-A", []string{legacyChain("FORWARD")}
		}
		out, err := exec.CommandContext(ctx, legacyCommand, "-w", "2", action, "FORWARD", option, c.PodRange.String(),
			"-m", "comment", "--comment", g.comment(), "-j", "ACCEPT").CombinedOutput()
		if err != nil {
			err = fmt.Errorf("write accept rules for pods to %s: %w %s", legacyChain("FORWARD"), err, bytes.TrimSpace(out))
			return nil, nil, remedy.Wrap(err, "%s", c.legacyRemedy("FORWARD"))
		}
	}
	return opened, c.legacyBlocks(l), nil
}

// From linux/netfilter_ipv4/ip_tables.h, on 64-bit machines.
const (
	getInfo, getEntries           = 64, 65
	infoBytes, policiesAt, sizeAt = 84, 56, 80   // struct ipt_getinfo
	nameBytes, entriesAt          = 32, 40       // struct ipt_get_entries
	entryBytes, nextAt, verdictAt = 112, 90, 144 // struct ipt_entry and its standard target
	chainsAt                      = 36           // struct ipt_getinfo
	conditionBytes, targetAt      = 84, 88       // struct ipt_entry
	legacyDrop                    = 0xffffffff
)

func hasLegacyFilter() bool {
	// Asking for the table would create it. The file is missing if the kernel module is not loaded.
	names, _ := os.ReadFile("/proc/thread-self/net/ip_tables_names")
	return slices.Contains(strings.Fields(string(names)), "filter")
}

func readLegacy(pods netip.Prefix) (legacyTable, error) {
	if !hasLegacyFilter() {
		return legacyTable{}, nil
	}
	info := make([]byte, infoBytes)
	if err := askLegacy(getInfo, info); err != nil {
		return legacyTable{}, err
	}
	entries := make([]byte, entriesAt+binary.NativeEndian.Uint32(info[sizeAt:]))
	copy(entries[nameBytes:], info[sizeAt:])
	if err := askLegacy(getEntries, entries); err != nil {
		return legacyTable{}, err
	}
	return parseLegacy([infoBytes]byte(info), entries[entriesAt:], pods), nil
}

// askLegacy makes the system call itself, because package unix has no getsockopt that passes data to the kernel.
func askLegacy(option uintptr, buffer []byte) error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("read legacy iptables: %w", err)
	}
	defer func() { _ = unix.Close(fd) }()
	copy(buffer, "filter")
	size := uint32(len(buffer))
	_, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, uintptr(fd), unix.SOL_IP, option,
		uintptr(unsafe.Pointer(&buffer[0])), uintptr(unsafe.Pointer(&size)), 0)
	if errno != 0 {
		return fmt.Errorf("read legacy iptables: %w", errno)
	}
	return nil
}

func parseLegacy(info [infoBytes]byte, entries []byte, pods netip.Prefix) legacyTable {
	drops := func(hook int) bool {
		at := int(binary.NativeEndian.Uint32(info[policiesAt+4*hook:])) + verdictAt
		return at+4 <= len(entries) && binary.NativeEndian.Uint32(entries[at:]) == legacyDrop
	}
	inChain := func(hook, position int) bool {
		first, policy := binary.NativeEndian.Uint32(info[chainsAt+4*hook:]), binary.NativeEndian.Uint32(info[policiesAt+4*hook:])
		return int(first) <= position && position < int(policy)
	}
	l := legacyTable{inputDrops: drops(unix.NF_INET_LOCAL_IN), forwardDrops: drops(unix.NF_INET_FORWARD)}
	for position := 0; len(entries) >= entryBytes; {
		size := min(max(entryBytes, int(binary.NativeEndian.Uint16(entries[nextAt:]))), len(entries))
		if at := bytes.Index(entries[:size], []byte(commentPrefix)); at >= 0 {
			l.comments = append(l.comments, unix.ByteSliceToString(entries[at:size]))
		} else {
			for _, at := range []int{0, 4} { // the source and the destination; their masks follow
				bits, _ := net.IPMask(entries[at+8 : at+12]).Size()
				subnet := netip.PrefixFrom(netip.AddrFrom4([4]byte(entries[at:])), bits)
				l.ownerRules = l.ownerRules || (bits > 0 && subnet.Overlaps(pods))
			}
		}
		if dropsAll(entries[:size]) {
			l.inputDrops = l.inputDrops || inChain(unix.NF_INET_LOCAL_IN, position)
			l.forwardRejects = l.forwardRejects || inChain(unix.NF_INET_FORWARD, position)
		}
		entries, position = entries[size:], position+size
	}
	return l
}

// dropsAll reports whether an entry is a DROP or REJECT without conditions.
func dropsAll(entry []byte) bool {
	if len(entry) < verdictAt+4 || binary.NativeEndian.Uint16(entry[targetAt:]) != entryBytes ||
		!bytes.Equal(entry[:conditionBytes], make([]byte, conditionBytes)) {
		return false
	}
	target := unix.ByteSliceToString(entry[entryBytes+2 : verdictAt])
	return target == "REJECT" || (target == "" && binary.NativeEndian.Uint32(entry[verdictAt:]) == legacyDrop)
}
