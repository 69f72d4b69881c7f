// Package devices reads and sets a site's fridges, meters and other devices.
//
// Each device has a twin in the memory of the node that drives it: the datastore's leader, or the node with the
// device's serial port. A site without a leader still reads its network devices, from every server, and writes to
// none. Service.List collects the twins from all nodes, so the status page, the CLI and the hub need neither quorum
// nor a datastore write. The leader copies twins into the Devices' status at a bounded rate. That copy is also what
// the next driver starts from: the last values, the limits' timers and the fate of values that were set by hand.
//
// Nothing is stored on disk. Without a Device, a node only holds one watch open.
package devices

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// State sums up a device.
type State string

// The states. Each device has the first that applies.
const (
	Alarm    State = "Alarm"    // a limit is exceeded
	Silent   State = "Silent"   // the device does not answer
	Fault    State = "Fault"    // the declaration, a reading or a write fails
	Starting State = "Starting" // this driver has no reading yet
	OK       State = "OK"
)

// Quality says whether a value can be trusted to be current.
type Quality string

// The qualities.
const (
	Good Quality = "good"
	Bad  Quality = "bad"
)

// WriteState is what became of a desired value.
type WriteState string

// The states of a desired value.
const (
	Pending WriteState = "pending"
	Applied WriteState = "applied"
	Expired WriteState = "expired"
	Refused WriteState = "refused" // by the site's checks
	Failed  WriteState = "failed"  // the device has rejected the command
	Unknown WriteState = "unknown" // the command may have reached the device, and is not sent again
)

// Twin is the live state of a device. It crosses releases between nodes: add fields, and never change what one means.
type Twin struct {
	Name  string `json:"name"`
	Model string `json:"model"`
	// Units has the properties that have a unit.
	Units map[string]string `json:"units,omitempty"`
	Status
}

// Status is the status of a Device; manifests/devices.yaml describes the fields.
type Status struct {
	State    State              `json:"state"`
	Time     time.Time          `json:"time"`
	Node     string             `json:"node,omitempty"`
	Readings string             `json:"readings,omitempty"`
	Alarm    string             `json:"alarm,omitempty"`
	Problem  string             `json:"problem,omitempty"`
	Reported map[string]Reading `json:"reported,omitempty"`
	Desired  map[string]Write   `json:"desired,omitempty"`
}

// Reading is the last value of a property.
type Reading struct {
	Value        string    `json:"value,omitempty"`
	Quality      Quality   `json:"quality"`
	Time         time.Time `json:"time,omitzero"`
	OutsideSince time.Time `json:"outsideSince,omitzero"`
	Alarm        bool      `json:"alarm,omitempty"`
}

// Write is a desired value.
type Write struct {
	Value    string     `json:"value"`
	State    WriteState `json:"state"`
	Standing bool       `json:"standing,omitempty"`
	SetAt    time.Time  `json:"setAt,omitzero"`
}

func (s State) rank() int { return slices.Index([]State{Alarm, Silent, Fault, Starting, OK}, s) }

// problemsFirst sorts twins for people, and for lists that are cut short.
func problemsFirst(twins []Twin) {
	slices.SortFunc(twins, func(a, b Twin) int {
		return cmp.Or(a.State.rank()-b.State.rank(), strings.Compare(a.Name, b.Name))
	})
}

// Summary is the alarm and the problem in one line, or empty.
func (s Status) Summary() string { return strings.Trim(s.Alarm+"; "+s.Problem, "; ") }

const noAnswer = "no answer"

// Silent reports whether the device does not answer, which the state Alarm would hide.
func (s Status) Silent() bool { return strings.HasPrefix(s.Problem, noAnswer) }
