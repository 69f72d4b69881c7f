// Package statuspage is the page that a server shows to the shop's manager: can we trade, and which machine needs
// replacing.
//
// The page is plain HTTP without a login, so it shows only the names of the site, its nodes and its apps, the
// nodes' LAN addresses and the devices' readings. No error text reaches it. It needs neither the hub nor quorum. Nothing
// runs or is kept in the background: a request gathers the facts, and the result is reused for a few seconds.
//
// The words on the page are the manager's, so a node is a "machine" and the hub is "head office".
package statuspage

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/pkg/status"
)

// Health is what a node says about itself.
type Health struct {
	Healthy    bool `json:"healthy"`
	DiskFailed bool `json:"diskFailed,omitempty"`
	DiskFull   bool `json:"diskFull,omitempty"`
	HubDown    bool `json:"hubDown,omitempty"` // only the leader knows
}

// Reach is the outcome of connecting to a node's kubelet. It is empty when that was not tried.
type Reach string

// The outcomes.
const (
	Answers Reach = "answers"
	Refused Reach = "refused"
	Silent  Reach = "silent"
)

// Machine is a node.
type Machine struct {
	Name, Address, Location string
	Health                  *Health // nil if the node did not say
	Reach                   Reach
	Locked                  bool          // the node waits for the key of its disk
	Ready                   bool          // according to the API, which is out of date without quorum
	NotReadyFor             time.Duration // likewise
}

// App is a workload that should be running.
type App struct {
	Name    string
	Running bool
}

// Facts are what the page is made from.
type Facts struct {
	Site, Node string
	Now        time.Time
	Listed     bool // the API has answered, so Machines are complete
	NoQuorum   bool
	Trade      status.Trade
	Lacking    int // servers that the site should have, and that are not among Machines
	Machines   []Machine
	Apps       []App
	Devices    []Device
}

// Tone selects a colour and a shape. The values are the dashboard's CSS classes.
type Tone string

// The tones.
const (
	Good    Tone = "healthy"
	Caution Tone = "away"
	Bad     Tone = "failing"
	Unsure  Tone = "new"
)

// Statement is a short answer with its explanation.
type Statement struct {
	Tone       Tone
	Text, More string
}

// Row is a line of a list.
type Row struct {
	Name, Where string
	Statement
	replace bool
}

// View is everything that the page says.
type View struct {
	Site, Node, Time string
	Trade, Replace   Statement
	Machines, Apps   []Row
	Devices          []Row
	Notices          []string
}

// replaceAfter is far longer than a reboot or an upgrade takes.
const replaceAfter = 15 * time.Minute

// Decide words the facts for the manager.
func Decide(f Facts) View {
	v := View{Site: f.Site, Node: f.Node, Time: f.Now.Format("15:04:05 MST"), Trade: trade(f)}
	v.Devices, v.Notices = deviceRows(f.Devices)
	for _, m := range f.Machines {
		row := machineRow(m, f.NoQuorum)
		diskFailing := func(r status.TradeReason) bool {
			return r.Cause == status.DiskFailing && slices.Contains(r.Names, m.Name)
		}
		if row.Tone == Good && slices.ContainsFunc(f.Trade.Reasons, diskFailing) {
			row.Statement = Statement{Caution, "Its disk may fail soon", "Leave it on, and call support."}
		}
		v.Machines = append(v.Machines, row)
		if m.Health != nil && m.Health.HubDown {
			v.Notices = append(v.Notices, "There is no connection to head office. The apps here keep running, but anything that "+
				"needs the internet, such as card payments, may not work. Check the router.")
		}
	}
	if f.Listed && f.NoQuorum {
		v.Notices = append(v.Notices, "Too few machines are working for the shop to repair itself. Apps that are running keep "+
			"running, but none can move to another machine. Call support now.")
	}
	for _, app := range f.Apps {
		row := Row{Name: app.Name, Statement: Statement{Tone: Good, Text: "Running"}}
		if !app.Running {
			row.Statement = Statement{Tone: Bad, Text: "Not running"}
		}
		v.Apps = append(v.Apps, row)
	}
	problemsFirst(v.Machines)
	problemsFirst(v.Apps)
	v.Replace = replace(f, v.Machines)
	return v
}

func problemsFirst(rows []Row) {
	order := []Tone{Bad, Caution, Unsure, Good}
	slices.SortFunc(rows, func(a, b Row) int {
		return cmp.Or(slices.Index(order, a.Tone)-slices.Index(order, b.Tone), strings.Compare(a.Name, b.Name))
	})
}

// trade words the site's verdict. It uses the causes and their names, since the texts may quote errors.
func trade(f Facts) Statement {
	next := " If this has not changed in five minutes, call support."
	if f.NoQuorum {
		next = " Switch on any machine that is off, and call support."
	}
	var said []string
	for _, r := range f.Trade.Reasons {
		if sentence := reasonWords(r); !slices.Contains(said, sentence) {
			said = append(said, sentence)
		}
	}
	why := strings.Join(said, " ")
	switch state := f.Trade.State; {
	case state == status.CannotTrade:
		return Statement{Bad, "No", why + next}
	case state == status.AtRisk:
		return Statement{Caution, "Yes, but at risk", why + next}
	case state == status.CanTrade && f.Trade.Checks > 0:
		return Statement{Good, "Yes", "The shop's test requests succeed."}
	case state == status.CanTrade:
		return Statement{Good, "Yes", "The apps that the shop needs are running."}
	case f.Trade.Cause().Cause == status.NoApps:
		return Statement{Unsure, "Cannot tell", why}
	}
	return Statement{Unsure, "Cannot tell", why + " Try a till." + next}
}

func reasonWords(r status.TradeReason) string {
	switch r.Cause {
	case status.NoQuorum:
		return "Too few machines are working."
	case status.ServersMissing:
		return "A machine is missing, so the shop may not survive another failure."
	case status.ServerUnfit:
		return "The machine " + prose.List(r.Names) + " does not work properly, and needs repair."
	case status.TooFewVoters:
		return "The other machines cannot yet take over from " + prose.List(r.Names) + "."
	case status.VolumeUnavailable:
		return "Some of the shop's data cannot be saved."
	case status.VolumeFull:
		return "The storage for some of the shop's data is full or nearly full."
	case status.VolumeDegraded:
		return "Some of the shop's data is not fully protected."
	case status.AppStopped:
		return "Not running: " + prose.List(r.Names) + "."
	case status.VirtualIPConflict:
		return "Another device uses the shop's address " + prose.List(r.Names) + ". Unplug any device that was just connected."
	case status.VirtualIPOutsideSubnet:
		return "The shop's address " + prose.List(r.Names) + " does not fit its network, as after a change of router."
	case status.VirtualIPRefused:
		return "The shop was given a new address that it cannot use."
	case status.VirtualIPRetained:
		return "A change of the shop's address is not finished."
	case status.NetworkUnavailable:
		return "The network " + prose.List(r.Names) + " has a fault. Check the machines' network cables."
	case status.PodNetworkFailing:
		return "The network settings of " + prose.List(r.Names) + " keep apps from reaching each other."
	case status.CheckFailed:
		return "The test request " + prose.List(r.Names) + " fails."
	case status.CheckUnsteady:
		return "The test request " + prose.List(r.Names) + " fails now and then."
	case status.MetricBreached:
		return "Too many requests to " + prose.List(r.Names) + " fail or are slow."
	case status.CannotRestart:
		return "Some apps would not start again. Do not switch the machines off."
	case status.DiskOverloaded:
		return "An app has overloaded the disk of " + prose.List(r.Names) + "."
	case status.WebhookBlocking:
		return "Apps cannot start again, because their security check " + prose.List(r.Names) + " is not running."
	case status.BackupFailing:
		return "Backups do not work."
	case status.NoBackups:
		return "The shop's data has no backups."
	case status.LocalData:
		return "Some of the shop's data is on one computer only."
	case status.VolumeMigrating:
		return "The shop's data is being moved. Sales resume by themselves."
	case status.ForwardingFailing:
		return "Messages from the shop's devices do not all reach the head office."
	case status.OnBattery:
		return "The power has failed, and the machines run on their battery. Check the fuse and the plug of the battery unit (UPS)."
	case status.LowBattery:
		return "The battery is nearly empty, so the apps were stopped to protect their data. They start by themselves when the power returns."
	case status.UPSFault:
		return "The battery unit (UPS) has a fault or does not answer."
	case status.DiskFailing:
		return "The disk of " + prose.List(r.Names) + " shows signs of failing."
	case status.NoApps:
		return "No app for trading is installed here yet."
	}
	return "This machine is starting or has a fault, and cannot see the shop's apps."
}

func machineRow(m Machine, noQuorum bool) Row {
	row := Row{Name: m.Name, Where: strings.Trim(m.Location+", "+m.Address, ", ")}
	const restart = "If this has not changed in ten minutes, switch it off and on again. If that does not help, call support."
	switch h := m.Health; {
	case m.Locked:
		row.Statement = Statement{Bad, "Its disk is locked",
			"If other machines are off or unplugged, switch them on and plug them in. If it is still locked after five minutes, ask support to unlock it."}
	case h != nil && h.DiskFailed:
		row.Statement, row.replace = Statement{Bad, "Its disk has failed", "Ask support for a replacement."}, true
	case h != nil && h.DiskFull:
		row.Statement = Statement{Caution, "Its disk is full", "Call support. The machine does not need replacing."}
	case h != nil && h.Healthy:
		row.Statement = Statement{Tone: Good, Text: "Working"}
	case h == nil && m.Reach == Silent && m.NotReadyFor >= replaceAfter:
		row.Statement, row.replace = Statement{Bad, "No answer for " + span(m.NotReadyFor),
			"Check its power and network cables. If they are fine, ask support for a replacement."}, true
	case h == nil && m.Reach == Silent:
		row.Statement = Statement{Bad, "No answer",
			"Check that it is switched on and that its network cable is plugged in. If it is not back in 15 minutes, it needs replacing."}
	case h == nil && m.Reach == Answers && m.Ready && !noQuorum: // an older version, or a broken pod network
		row.Statement = Statement{Unsure, "On, but not reporting", "If this has not changed in an hour, tell support."}
	case h == nil && m.Reach == "":
		row.Statement = Statement{Tone: Unsure, Text: "Not known"}
	default:
		row.Statement = Statement{Caution, "On, but not working", restart}
	}
	return row
}

func replace(f Facts, machines []Row) Statement {
	names := func(match func(Row) bool) (out []string) {
		for _, row := range machines {
			if match(row) {
				out = append(out, row.Name)
			}
		}
		return out
	}
	if dead := names(func(r Row) bool { return r.replace }); len(dead) > 0 {
		return Statement{Tone: Bad, Text: "Yes: " + prose.List(dead)}
	}
	if f.Lacking == 1 {
		return Statement{Tone: Bad, Text: "Yes: one machine is missing"}
	} else if f.Lacking > 1 {
		return Statement{Tone: Bad, Text: fmt.Sprintf("Yes: %d machines are missing", f.Lacking)}
	}
	if suspect := names(func(r Row) bool { return r.Tone == Bad || r.Tone == Caution }); len(suspect) > 0 && f.Listed {
		return Statement{Tone: Caution, Text: "Check " + prose.List(suspect)}
	}
	if !f.Listed || len(names(func(r Row) bool { return r.Tone == Unsure })) > 0 {
		return Statement{Tone: Unsure, Text: "Cannot tell"}
	}
	return Statement{Tone: Good, Text: "No"}
}

// span spells out the unit, because the page is for the staff of a shop.
func span(d time.Duration) string {
	return strings.TrimSpace(humanize.RelTime(time.Time{}, time.Time{}.Add(d), "", ""))
}
