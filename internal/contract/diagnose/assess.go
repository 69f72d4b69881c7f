package diagnose

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/prose"
)

// The names of the checks.
const (
	checkDisk       = "disk"
	checkClock      = "clock"
	checkUplink     = "uplink"
	checkDNS        = "DNS"
	checkPodNetwork = "pod network"
	checkNodes      = "nodes"
	checkAtoll      = "atoll"
)

// Assess turns facts into checks, with causes before their effects.
func Assess(f Facts) []Check {
	checks := []Check{
		f.Disk.assess().named(checkDisk), f.Clock.assess().named(checkClock), f.Uplink.assess().named(checkUplink),
		f.PodNetwork.assess(f.Peers).named(checkPodNetwork), f.DNS.assess(f.Uplink).named(checkDNS),
		f.Peers.assess().named(checkNodes),
	}
	for _, c := range f.Status.assess() {
		checks = append(checks, c.named(checkAtoll))
	}
	return checks
}

func finding(result Result, format string, args ...any) Check {
	return Check{Result: result, Detail: fmt.Sprintf(format, args...)}
}

func (c Check) try(remedy string) Check { c.Remedy = remedy; return c }
func (c Check) named(name string) Check { c.Name = name; return c }

// Full reports whether the kubelet evicts pods for lack of space or inodes.
func (d DiskFacts) Full() bool {
	return d.TotalBytes > 0 && (d.FreeBytes < d.TotalBytes/20 || d.FreeBytes < 64<<20 || d.FreeInodes < d.Inodes/20)
}

func (d DiskFacts) assess() Check {
	const replace = "restart the machine; if the fault returns, replace the node (kernel.log has the disk's errors)"
	free := "delete what is not needed; `du -xh --max-depth=2 " + d.Dir + "` shows what takes the space"
	space := fmt.Sprintf("%s of %s free", prose.Bytes(d.FreeBytes), prose.Bytes(d.TotalBytes))
	switch {
	case d.Failed:
		return finding(Broken, "the disk of %s refuses writes, most likely because it has failed", d.Dir).try(replace)
	case d.Stalled:
		return finding(Broken, "the disk of %s hangs: a small write did not finish in %s", d.Dir, d.WriteTook).try(replace)
	case d.TotalBytes == 0:
		return finding(Unknown, "the data directory cannot be read: %s", cmp.Or(d.StatError, "it reports no size")).
			try("check --data-dir, and that its disk is mounted")
	case d.FreeInodes < d.Inodes/20:
		return finding(Broken, "the disk of %s has only %d inodes left", d.Dir, d.FreeInodes).
			try("delete directories with very many small files")
	case d.Full():
		return finding(Broken, "the disk of %s is full (%s), so pods are evicted", d.Dir, space).try(free)
	case d.WriteError != "":
		return finding(Broken, "a test write to %s failed: %s", d.Dir, d.WriteError).try(replace)
	case d.FreeBytes < d.TotalBytes/10:
		return finding(Warning, "%s; below 5 %% pods are evicted", space).try(free)
	case d.WriteTook > time.Second:
		return finding(Warning, "a small write took %s", d.WriteTook.Round(100*time.Millisecond)).
			try("find what keeps the disk busy; if nothing does, the disk is wearing out")
	}
	return finding(OK, "%s, and writes work", space)
}

const (
	// clockWarning is above the error of an HTTP Date header on a slow uplink.
	clockWarning = 5 * time.Second
	clockBroken  = 30 * time.Second
)

func (c ClockFacts) assess() Check {
	const set = "let this node reach an NTP server (--ntp-server), or set the clock with `date -s`; if it is wrong after " +
		"every power cut, replace the clock's battery"
	if !c.Now.IsZero() && c.Now.Before(c.Built.Add(-24*time.Hour)) {
		return finding(Broken, "the clock says %s, which is before this atoll was built", c.Now.UTC().Format(time.DateOnly)).try(set)
	}
	if len(c.Samples) == 0 {
		if c.Synchronised {
			return finding(OK, "a time service keeps the clock synchronised")
		}
		return finding(Unknown, "no NTP server, hub or other server told the time").try("compare `date` with a watch")
	}
	best := slices.MinFunc(c.Samples, func(a, b ClockSample) int { return cmp.Compare(a.Source, b.Source) }).Source
	samples := slices.DeleteFunc(slices.Clone(c.Samples), func(s ClockSample) bool { return s.Source != best })
	// The nearest sample counts: one wrong source must not blame a clock that another confirms.
	near := slices.MinFunc(samples, func(a, b ClockSample) int { return cmp.Compare(a.Offset.Abs(), b.Offset.Abs()) })
	direction := "behind"
	if near.Offset < 0 {
		direction = "ahead of"
	}
	off := fmt.Sprintf("the clock is %s %s %s", near.Offset.Abs().Round(time.Second), direction, near.Name)
	switch {
	case near.Offset.Abs() <= clockWarning && best == FromPeer && !c.Synchronised:
		return finding(OK, "agrees with %s; no source outside the site answered", near.Name)
	case near.Offset.Abs() <= clockWarning:
		return finding(OK, "agrees with %s", near.Name)
	case near.Offset.Abs() <= clockBroken:
		return finding(Warning, "%s", off).try(set)
	case best == FromPeer && len(samples) == 1:
		return finding(Broken, "%s, and no third clock tells which is right", off).try("compare `date` on both with a watch")
	}
	return finding(Broken, "%s", off).try(set)
}

func (s StatusFacts) assess() (checks []Check) {
	if !s.Asked {
		return []Check{finding(Unknown, "the node's status was not read")}
	}
	for _, p := range s.Problems {
		result := Warning
		if p.Failing {
			result = Broken
		}
		checks = append(checks, finding(result, "%s", p.Text).try(cmp.Or(p.Remedy, "read atoll.log")))
	}
	if len(checks) == 0 {
		return []Check{finding(OK, "`atoll status` reports no problem")}
	}
	return checks
}

func (p PeerFacts) names(match func(Peer) bool) string {
	var names []string
	for _, peer := range p.Peers {
		if match(peer) {
			names = append(names, fmt.Sprintf("%s (%s)", peer.Name, peer.Address))
		}
	}
	return strings.Join(names, ", ")
}

func (p PeerFacts) assess() Check {
	silent := func(p Peer) bool { return p.LAN == Silent && p.Pods != Answers }
	if !p.Listed {
		return finding(Unknown, "the site's nodes cannot be listed: %s", p.Error)
	}
	if names := p.names(silent); names != "" {
		return finding(Broken, "no answer on the LAN from %s", names).
			try("check power, cable and switch port, and that no firewall blocks TCP 10250; replace a node that stays silent")
	}
	if names := p.names(func(p Peer) bool { return p.LAN == Refused }); names != "" {
		return finding(Broken, "%s is on, but runs no kubelet", names).try("run `sudo atoll diagnose` there")
	}
	if names := p.names(func(p Peer) bool { return !p.Ready }); names != "" {
		return finding(Broken, "%s is not Ready", names).try("run `sudo atoll diagnose` there")
	}
	if names := p.names(func(p Peer) bool { return p.LAN == "" }); names != "" {
		return finding(Unknown, "the address of %s is not known", names)
	}
	if len(p.Peers) == 0 {
		return finding(OK, "the site has no other node")
	}
	return finding(OK, "every other node answers")
}
