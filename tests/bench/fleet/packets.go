package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"strings"
)

// rules count what crosses the hub's port. The kernel knows of acknowledgements and probes, which neither program sees.
const rules = `table inet bench {
	counter down {}
	counter up {}
	chain output {
		type filter hook output priority 0
		tcp sport ` + hubPort + ` counter name down
		tcp dport ` + hubPort + ` counter name up
	}
}
`

// headerBytes is what IPv4 and TCP with timestamps add to a packet.
const headerBytes = 52

// countPackets brings the network up, with packets as long as those of a WAN.
func countPackets(ctx context.Context) error {
	if lo, err := net.InterfaceByName("lo"); err != nil || lo.Flags&net.FlagUp != 0 {
		return errors.New("this needs a new network namespace: run scripts/bench-fleet")
	}
	nft := exec.CommandContext(ctx, "nft", "-f", "-")
	nft.Stdin = strings.NewReader(rules)
	for _, cmd := range []*exec.Cmd{exec.CommandContext(ctx, "ip", "link", "set", "lo", "mtu", "1500", "gso_max_segs", "1", "up"), nft} {
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", cmd, err, out)
		}
	}
	return nil
}

// traffic is in bytes.
type traffic struct {
	down, up float64 // what TCP carried to the sites, and from them
	packets  float64 // all packets of both directions, whole
}

// takeTraffic returns what was counted since the last call, for each of so many sites.
func takeTraffic(ctx context.Context, sites int) (t traffic, err error) {
	out, err := exec.CommandContext(ctx, "nft", "--json", "reset", "counters", "table", "inet", "bench").Output()
	if err != nil {
		return t, fmt.Errorf("read the counters of packets: %w", err)
	}
	var list struct {
		Nftables []struct {
			Counter struct {
				Name           string
				Packets, Bytes float64
			}
		}
	}
	if err := json.Unmarshal(out, &list); err != nil {
		return t, fmt.Errorf("read the counters of packets: %w", err)
	}
	carried := map[string]float64{}
	for _, item := range list.Nftables {
		c := item.Counter
		carried[c.Name] = (c.Bytes - headerBytes*c.Packets) / float64(sites)
		t.packets += c.Bytes / float64(sites)
	}
	t.down, t.up = carried["down"], carried["up"]
	return t, nil
}
