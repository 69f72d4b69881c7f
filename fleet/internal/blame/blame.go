// Package blame holds the terms on which a site and the hub attribute an outage to a release.
package blame

import "time"

// Unit is the base of the usual Times.
const Unit = 10 * time.Second

// Times say how long a verdict has to last before it counts.
type Times struct {
	// Proof is how long a site has to trade after a change. Proof outlasts three readiness probes at Kubernetes'
	// default period, and the pause of a passing trade check followed by two attempts that time out.
	Proof time.Duration
	// Confirm is how long a site may be unable to trade just after a change, when its checks run every second. The
	// check has then failed about five times in a row.
	Confirm time.Duration
	// Effect is how long the checks take to pass once the pods that they need are ready.
	Effect time.Duration
	// Outage is how long a site may be unable to trade otherwise. A dead node is marked as not ready sooner than that.
	Outage time.Duration
	// Recovery is the longest time that a site gets to trade again after a boot, a node's failure or maintenance.
	Recovery time.Duration
}

// For returns the times of a site whose slowest trade check has that timeout, which may be 0. Tests shorten unit.
func For(unit, checkTimeout time.Duration) Times {
	return Times{
		Proof:   5*unit/2 + max(2*checkTimeout, unit),
		Confirm: 35 * unit / 100, Effect: 8 * unit / 10, Outage: 2 * unit, Recovery: 18 * unit,
	}
}

// PointsAtRelease reports whether the cause of a verdict lies in the apps, rather than in the nodes, the power or
// the LAN.
func PointsAtRelease(cause string) bool {
	return cause == "CheckFailed" || cause == "AppStopped" || cause == "VolumeFull"
}
