// Package fault names the annotations in which a node publishes the faults of its hardware. Each holds one line of
// text, and is absent or empty while there is no fault.
package fault

// The annotations of a Node.
const (
	Disk = "atoll.dev/disk-fault"
	UPS  = "atoll.dev/ups-fault"
)
