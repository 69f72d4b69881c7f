// Package drops remembers the connections that nftables rules have dropped.
//
// A rule puts each into a set of fixed size, whose elements expire. So a flood costs no memory, no log line and no
// wake-up. The rule's owner reads the set now and then, over netlink, and keeps the latest connections in a Log.
package drops

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"
	"sigs.k8s.io/knftables"
)

const (
	// KeyType is the type of a set's elements: source, destination, protocol and destination port.
	KeyType = "ipv4_addr . ipv4_addr . inet_proto . inet_service"

	keyBytes = 16 // the kernel pads each part to four
	setSize  = 64
	// setTimeout must be longer than the time between two reads.
	setTimeout = 2 * time.Minute

	logSize = 16
	// logFor lets somebody find in the morning what failed at closing time.
	logFor = 24 * time.Hour
)

// Set returns a set for a rule that ends in "update @NAME { ... }". That rule must not also drop: it ends early while
// the set is full.
func Set(name string) *knftables.Set {
	return &knftables.Set{
		Name: name, Type: KeyType, Flags: []knftables.SetFlag{knftables.DynamicFlag, knftables.TimeoutFlag},
		Timeout: new(setTimeout), Size: new(uint64(setSize)),
	}
}

// Flow is a connection without its source port.
type Flow struct {
	From netip.Addr
	To   netip.AddrPort
	UDP  bool // else TCP
}

// Read returns the elements of a set in a table of family inet. A set that does not exist has none.
func Read(table, set string) ([]Flow, error) {
	conn, err := nftables.New()
	if err != nil {
		return nil, fmt.Errorf("open nftables: %w", err)
	}
	elements, err := conn.GetSetElements(&nftables.Set{Table: &nftables.Table{Family: nftables.TableFamilyINet, Name: table}, Name: set})
	if err != nil && !errors.Is(err, unix.ENOENT) {
		return nil, fmt.Errorf("read set %s of nftables table %s: %w", set, table, err)
	}
	var flows []Flow
	for _, e := range elements {
		if key := e.Key; len(key) == keyBytes {
			flows = append(flows, Flow{
				From: netip.AddrFrom4([4]byte(key)), UDP: key[8] == unix.IPPROTO_UDP,
				To: netip.AddrPortFrom(netip.AddrFrom4([4]byte(key[4:])), binary.BigEndian.Uint16(key[12:])),
			})
		}
	}
	return flows, nil
}

// Log holds when each of a few flows was last seen.
type Log map[Flow]time.Time

// Update adds flows, and forgets those that are old, too many, or would pass now.
func (l Log) Update(flows []Flow, now time.Time, passes func(Flow) bool) {
	for _, f := range flows {
		l[f] = now
	}
	maps.DeleteFunc(l, func(f Flow, seen time.Time) bool { return now.Sub(seen) > logFor || passes(f) })
	latest := slices.SortedStableFunc(slices.Values(l.Flows()), func(a, b Flow) int { return l[b].Compare(l[a]) })
	for _, f := range latest[min(len(latest), logSize):] {
		delete(l, f)
	}
}

// Flows lists the flows by destination and source.
func (l Log) Flows() []Flow {
	return slices.SortedFunc(maps.Keys(l), func(a, b Flow) int { return cmp.Or(a.To.Compare(b.To), a.From.Compare(b.From)) })
}
