package wire

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

// State is how an app is doing on a site.
type State string

// The states of an app, the worst last.
const (
	StateHealthy     State = "healthy"
	StateProgressing State = "progressing" // applied, becoming healthy
	StateWaiting     State = "waiting"     // for an app that it depends on
	StatePending     State = "pending"     // accepted, bundle not here or not applied yet
	StateHeld        State = "held"        // a guard keeps objects from being deleted; the rest is applied
	StateRolledBack  State = "rolledBack"  // the wanted bundle failed here; the last good one runs again and is healthy
	StateDegraded    State = "degraded"    // applied, but not healthy
	StateFailed      State = "failed"      // could not be applied
)

// States lists them all.
func States() []State {
	return []State{StateHealthy, StateProgressing, StateWaiting, StatePending, StateHeld, StateRolledBack, StateDegraded, StateFailed}
}

// AppStatus is one app on one site. It is sent only when it changes.
type AppStatus struct {
	Name    string    `json:"name"`
	Bundle  Digest    `json:"bundle"` // that was applied last in full; empty before the first
	Wanted  Digest    `json:"wanted"`
	State   State     `json:"state"`
	Text    string    `json:"text,omitempty"` // one line: why it is not healthy
	Objects int       `json:"objects,omitempty"`
	Since   time.Time `json:"since"`
	// Wait is set while Wanted is not activated. An app whose removal waits has an empty Wanted.
	Wait Wait `json:"wait,omitzero"`
	// Facts change only together with Text, so StatesHash leaves them out.
	Facts AppFacts `json:"facts,omitzero"`
}

// Report is what changed on a site.
type Report struct {
	Epoch      uint64 `json:"epoch"`
	Generation int64  `json:"generation"` // accepted
	// All tells that Apps are all apps of the site; others are gone.
	All  bool        `json:"all,omitempty"`
	Apps []AppStatus `json:"apps,omitempty"`
	Gone []string    `json:"gone,omitempty"`
	// Nodes are all boxes of the site; none when nothing has changed that is worth telling.
	Nodes []Node `json:"nodes,omitempty"`
	// States is the StatesHash after this report. The hub that comes to another one asks for all with the answer.
	States Digest    `json:"states"`
	Time   time.Time `json:"time"`
	// Hold is in every report while the site postpones changes; a report without it ends the hold.
	Hold *Hold `json:"hold,omitempty"`
	// Storage is nil when nothing has changed that is worth telling. With All, nil means that the site has no volumes.
	Storage *Storage `json:"storage,omitempty"`
	// Trade is nil when the hub has the site's verdict already.
	Trade *Trade `json:"trade,omitempty"`
	// Devices is nil when nothing has changed that is worth telling.
	Devices *Devices `json:"devices,omitempty"`
	// HostUpdate is nil when the hub has the progress already.
	HostUpdate *HostProgress `json:"hostUpdate,omitempty"`
	// Turn is in every report while an operation disturbs a node.
	Turn Turn `json:"turn,omitzero"`
	// Uplink is in every report of a site with spec.uplink.
	Uplink *Uplink `json:"uplink,omitempty"`
	// Retired are the site's latest retirements, or none if the hub has them already. A site may repeat them.
	Retired []RetiredNode `json:"retired,omitempty"`
	// History is nil from a site that keeps no timeline.
	History *History `json:"history,omitempty"`
}

// Node is one box of a site as its neighbours see it.
type Node struct {
	Name  string    `json:"name"`
	Ready bool      `json:"ready"`
	Role  string    `json:"role,omitempty"` // server or agent
	Since time.Time `json:"since"`          // when it became ready, or stopped to be
	// CPU in thousandths of a core and memory in bytes: what pods may have, and what is used, rounded.
	CPU        int64  `json:"cpu,omitempty"`
	Memory     int64  `json:"memory,omitempty"`
	UsedCPU    int64  `json:"usedCPU,omitempty"`
	UsedMemory int64  `json:"usedMemory,omitempty"`
	Pods       int    `json:"pods,omitempty"`
	Kubelet    string `json:"kubelet,omitempty"`
	Atoll      string `json:"atoll,omitempty"` // its version
	Arch       string `json:"arch,omitempty"`  // as Go names it
	// DiskPercent is how full the data disk is, in bytes or inodes; 0 below 80, so that a site with room sends nothing.
	DiskPercent  int  `json:"diskPercent,omitempty"`
	DiskPressure bool `json:"diskPressure,omitempty"` // the kubelet evicts pods for lack of disk space
	// RootPercent and BootPercent are the same for / and /boot, if those are further file systems.
	RootPercent int `json:"rootPercent,omitempty"`
	BootPercent int `json:"bootPercent,omitempty"`
	// DiskFault says which signs of failure the disks or file systems show.
	DiskFault string `json:"diskFault,omitempty"`

	// These are described at api.SiteNode.
	Encryption    string `json:"encryption,omitempty"`
	Locked        bool   `json:"locked,omitempty"`
	DiskID        string `json:"diskID,omitempty"`
	Kernel        string `json:"kernel,omitempty"`
	RebootPending bool   `json:"rebootPending,omitempty"`
	OlderRuncPods int    `json:"olderRuncPods,omitempty"`
	Taints        string `json:"taints,omitempty"`
	Dropped       string `json:"dropped,omitempty"`
}

// Received is the answer to a Report.
type Received struct {
	All bool `json:"all,omitempty"` // send the states of all apps
}

// Check says what is wrong with a report; what a person will read is cut to size.
func (r *Report) Check() error {
	if len(r.Apps) > MaxApps || len(r.Gone) > MaxApps || r.Generation < 0 {
		return errors.New("report makes no sense")
	}
	if err := errors.Join(checkNodes(r.Nodes), checkRetired(r.Retired), r.Storage.check(), r.Trade.check(), r.Devices.check(), r.History.check()); err != nil {
		return err
	}
	for i := range r.Apps {
		a := &r.Apps[i]
		if !ValidName(a.Name) || !slices.Contains(States(), a.State) || (a.Bundle != "" && !a.Bundle.Valid()) || (a.Wanted != "" && !a.Wanted.Valid()) {
			return fmt.Errorf("report: app %q makes no sense", clip(a.Name))
		}
		if err := a.Wait.check(); err != nil {
			return fmt.Errorf("report: app %s: %w", a.Name, err)
		}
		a.Text = OneLine(a.Text)
		a.Facts.trim()
	}
	r.HostUpdate.trim()
	r.Uplink.trim()
	r.Turn = Turn{clip(OneLine(r.Turn.Operation)), OneLine(r.Turn.Node)}
	if r.Hold != nil {
		r.Hold.Reason = OneLine(r.Hold.Reason)
	}
	for _, g := range r.Gone {
		if !ValidName(g) {
			return fmt.Errorf("report: app %q makes no sense", clip(g))
		}
	}
	return nil
}

// Vouch is what a server says that does not speak for its site, when the one that does has lost its way to the hub.
type Vouch struct {
	Node    string    `json:"node"`    // that says this
	Speaker string    `json:"speaker"` // that has no way to the hub
	Since   time.Time `json:"since"`   // when it lost it
	Nodes   []Node    `json:"nodes"`
}

// Check says what is wrong with it.
func (v *Vouch) Check() error {
	if !ValidName(v.Node) || !ValidName(v.Speaker) || v.Node == v.Speaker {
		return errors.New("vouch makes no sense")
	}
	return checkNodes(v.Nodes)
}

// MaxNodes is how many boxes a site may have.
const MaxNodes = 100

func checkNodes(nodes []Node) error {
	if len(nodes) > MaxNodes {
		return errors.New("report: too many nodes")
	}
	for i := range nodes {
		n := &nodes[i]
		n.Kubelet, n.Atoll = clip(OneLine(n.Kubelet)), clip(OneLine(n.Atoll))
		n.Arch, n.DiskPercent = clip(OneLine(n.Arch)), min(max(n.DiskPercent, 0), 100)
		n.RootPercent, n.BootPercent = min(max(n.RootPercent, 0), 100), min(max(n.BootPercent, 0), 100)
		n.OlderRuncPods = min(max(n.OlderRuncPods, 0), math.MaxUint16)
		n.DiskFault, n.Taints, n.Dropped = OneLine(n.DiskFault), OneLine(n.Taints), OneLine(n.Dropped)
		n.Encryption, n.DiskID, n.Kernel = clip(OneLine(n.Encryption)), OneLine(n.DiskID), clip(OneLine(n.Kernel))
		negative := slices.Min([]int64{n.CPU, n.Memory, n.UsedCPU, n.UsedMemory, int64(n.Pods)}) < 0
		if !ValidName(n.Name) || negative || (n.Role != "server" && n.Role != "agent") {
			return fmt.Errorf("report: node %q makes no sense", clip(n.Name))
		}
	}
	return nil
}

// OneLine makes text fit for a table: one line, printable, not too long.
func OneLine(text string) string {
	var b strings.Builder
	n, space := 0, false
	for _, r := range text {
		if r < ' ' || r == 0x7f || r == utf8.RuneError || r == ' ' {
			space = n > 0
			continue
		}
		if space {
			b.WriteByte(' ')
			n++
			space = false
		}
		if n >= MaxText {
			b.WriteString("...")
			break
		}
		b.WriteRune(r)
		n++
	}
	return b.String()
}

// StatesHash is the same on both sides when they know the same of all apps. The order of apps and Since do not count.
func StatesHash(apps []AppStatus) Digest {
	// A hub computes this for every hello and report, and their apps are nearly always in the order of names already.
	ordered := true
	for i := 1; i < len(apps) && ordered; i++ {
		ordered = apps[i-1].Name < apps[i].Name
	}
	if !ordered {
		apps = slices.SortedFunc(slices.Values(apps), func(a, b AppStatus) int {
			return bytes.Compare(a.appendLine(nil), b.appendLine(nil))
		})
	}
	hash, line := sha256.New(), make([]byte, 0, 256)
	for i := range apps {
		hash.Write(apps[i].appendLine(line))
		line = append(line[:0], '\n')
	}
	return Digest(digestPrefix + hex.EncodeToString(hash.Sum(line[:0])))
}

func (a *AppStatus) appendLine(line []byte) []byte {
	for _, field := range [...]string{a.Name, string(a.Bundle), string(a.Wanted), string(a.State)} {
		line = append(append(line, field...), 0)
	}
	return append(line, OneLine(a.Text)...)
}
