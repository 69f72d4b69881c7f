// Package operation has the one table that says which change of a site waits for what. The node (package maintenance),
// the fleet agent and the hub each gather the facts that they can see, and call Decide.
package operation

import (
	"slices"
	"time"
)

// Name is an operation or a state of a site. The names of operations are stored, and sent to the hub.
type Name string

// The operations. As a fact, an operation is one that is under way.
const (
	Release       Name = "release"
	Fix           Name = "fix"
	Undo          Name = "undo"
	Upgrade       Name = "upgrade"
	ManualUpgrade Name = "manual upgrade"
	HostUpdate    Name = "host update"
	Reboot        Name = "reboot"
	Retirement    Name = "retirement"
	Run           Name = "run"
	Rekey         Name = "rekey"
	Failover      Name = "failover"
	Move          Name = "move"
	Migration     Name = "volume migration"
	Restore       Name = "volume restore"
)

// The states of a site.
const (
	Window        Name = "closed window or freeze"
	Hold          Name = "hold"
	Battery       Name = "on battery"
	Metered       Name = "download on a backup link"
	CannotTrade   Name = "cannot trade"
	NoSpare       Name = "cannot spare the node"
	MixedVersions Name = "servers of different versions"
	AppsStopped   Name = "apps stopped for a recovery"
	Recovering    Name = "finishing a recovery"
	GuestRestore  Name = "restoring a guest"
	Guests        Name = "running a guest"
)

// Action is what an operation does about a fact. The higher action wins.
type Action int

// The actions.
const (
	Proceed Action = iota + 1
	Warn
	Yield // waits, but no longer than Patience
	Wait
	Refuse
)

// Patience bounds a Yield, so that neither a run without end nor a stuck update starves the others.
const Patience = 30 * time.Minute

// Operations are the columns of the Table.
var Operations = [...]Name{
	Release, Fix, Undo, Upgrade, ManualUpgrade, HostUpdate, Reboot, Retirement, Run, Rekey, Failover, Move, Migration, Restore,
}

type cells = [len(Operations)]Action

const o, n, y, w, r = Proceed, Warn, Yield, Wait, Refuse

// Table has a row for each fact. Among equal actions, the first row gives the reason.
var Table = []struct {
	Actions cells
	Fact    Name
}{
	//     Re Fi Un Up MU HU Rb Rt Ru Rk Fo Mo Mi VR
	{cells{w, w, o, w, o, w, o, o, o, o, o, o, w, o}, Window},
	{cells{w, w, o, w, n, w, n, n, o, o, o, o, w, o}, Hold},
	{cells{w, w, o, w, w, w, r, r, o, o, o, o, w, w}, Battery},
	{cells{w, w, o, w, o, o, o, o, w, o, o, o, o, o}, Metered},
	{cells{o, o, o, o, o, w, o, o, o, o, r, o, o, o}, CannotTrade},
	{cells{y, o, o, o, o, w, r, r, y, o, o, o, w, w}, Upgrade},
	{cells{y, o, o, w, w, o, r, r, y, o, r, r, w, w}, HostUpdate},
	{cells{y, o, o, w, w, w, r, r, y, o, o, o, w, w}, Reboot},
	{cells{y, o, o, w, w, w, r, n, y, o, o, o, w, w}, Retirement},
	{cells{y, o, o, w, w, w, r, r, y, r, o, r, w, w}, Rekey},
	{cells{y, o, o, w, w, w, r, r, y, o, o, o, w, w}, Migration},
	{cells{y, o, o, w, w, w, r, r, y, o, o, o, w, w}, Restore},
	{cells{o, o, o, y, o, y, n, n, o, o, o, o, o, o}, Release},
	{cells{o, o, o, o, o, y, w, r, o, o, o, o, w, w}, Run},
	{cells{o, o, o, w, w, w, r, r, o, o, o, o, o, o}, NoSpare},
	{cells{o, o, o, o, o, o, o, o, o, o, o, r, w, r}, MixedVersions},
	{cells{w, w, w, w, o, r, o, o, r, o, r, r, o, o}, AppsStopped},
	{cells{o, o, o, o, o, o, o, o, o, r, o, r, o, o}, Recovering},
	{cells{o, o, o, o, o, w, o, o, o, o, o, r, o, o}, GuestRestore},
	{cells{o, o, o, o, o, o, o, o, o, o, o, r, o, o}, Guests},
}

// Facts describes, for a person, each fact that is true. An empty text counts as false.
type Facts map[Name]string

// Decision says whether an operation may begin its next step.
type Decision struct {
	Action Action `json:"-"`
	Fact   Name   `json:"-"`
	// Reason is the text of Fact, or empty if the operation goes ahead.
	Reason   string   `json:"reason,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
}

// Decide is pure. yielded is how long the operation has yielded so far.
func Decide(op Name, f Facts, yielded time.Duration) Decision {
	d, column := Decision{Action: Proceed}, slices.Index(Operations[:], op)
	for _, row := range Table {
		switch action, text := row.Actions[column], f[row.Fact]; {
		case text == "":
		case action == Warn, action == Yield && yielded >= Patience:
			d.Warnings = append(d.Warnings, text)
		case action > d.Action:
			d.Action, d.Fact, d.Reason = action, row.Fact, text
		}
	}
	return d
}
