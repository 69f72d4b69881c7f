// Package hosts is what the node and the fleet exchange about updates of the operating system.
package hosts

import "context"

// RebootAnnotation is on a Node while its host waits for a reboot.
const RebootAnnotation = "atoll.dev/reboot-pending"

// OlderRuncAnnotation is the number of the Node's pods that still use the runc of an earlier release, if there are any.
const OlderRuncAnnotation = "atoll.dev/older-runc-pods"

// On a node from the installer stick, the script kernel-trial writes these files before atoll starts.
const (
	// KernelTrialFile exists while the node would fall back from the running kernel.
	KernelTrialFile = "/run/atoll-kernel-trial"
	// KernelFailedFile has one line that says why the node has fallen back.
	KernelFailedFile = "/run/atoll-kernel-failed"
)

// MinServers is the number of servers with which a site stays up during a reboot.
const MinServers = 3

// The states of a site in an update. They are stored, and sent to the hub.
const (
	Updating  = "Updating"
	Postponed = "Postponed" // by the site's gate
	Paused    = "Paused"    // the hub has withdrawn the order
	Updated   = "Updated"
	Failed    = "Failed"
)

// Final reports whether a site in that state has ended its update.
func Final(state string) bool { return state == Updated || state == Failed }

// Order is wire.HostUpdate.
type Order struct {
	ID            string `json:"id"`
	Name          string `json:"name"`
	AllowDowntime bool   `json:"allowDowntime,omitempty"`
}

// Progress is wire.HostProgress. It is zero at a site that never had an update.
type Progress struct{ ID, State, Text string }

// Step advances the site's update without waiting. A command or a reboot begins only with an order and an empty gate,
// which otherwise says why the site must not change now. What has begun is finished regardless.
type Step func(ctx context.Context, order *Order, gate string) (Progress, error)
