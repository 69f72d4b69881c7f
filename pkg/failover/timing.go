package failover

import "time"

// timing is one row of the times after which a silent server is given up. DESIGN.md says why they are safe.
type timing struct {
	promise time.Duration // without a renewal of its lease, before the server freezes its stateful pods
	margin  time.Duration // beyond that, before the site relies on it
	lan     time.Duration // without an answer on the LAN
}

// Every server keeps the patient promise, whose lease the datastore's leader renews. A steady server of a quick site
// also keeps the quick one, whose lease the voters renew directly.
var (
	quick   = timing{promise: 2 * time.Second, margin: 1500 * time.Millisecond, lan: 2 * time.Second}
	patient = timing{promise: 12 * time.Second, margin: 6 * time.Second, lan: 8 * time.Second}
)

// The signs of life. The kubelet renews its Lease every 10 s, and servers send five heartbeats a second.
const (
	suspectHeartbeat = 400 * time.Millisecond // then the LAN is asked
	suspectContact   = 2 * time.Second
	suspectLease     = silentLease - silentLAN
	shunAfter        = time.Second

	silentLease   = 14 * time.Second
	silentLAN     = 4 * time.Second
	silentContact = 8 * time.Second

	// freshLease is the age of a Lease that shows both that its node works and that this server's view is current.
	freshLease = 12 * time.Second
	// longSilence is longer than atoll takes to start again, as it does on a new address.
	longSilence = 3 * time.Minute
	// hungAfter is how long a replicator must hang beside a silent atoll before the machine counts as silent. One stall of
	// that length, as in swapping, moves nothing.
	hungAfter = 8 * time.Second
	// leaveWithin is how long a pod of a sick server may take to stop. Its clients may hang until it is given up.
	leaveWithin = 3 * time.Second
	// steadyAfter outlasts the seconds in which a restarted switch has opened only some of its ports.
	steadyAfter = time.Minute
)

// backoff is how long a server must be healthy to return. Each relapse within relapseSpan doubles first.
type backoff struct{ first, most time.Duration }

var (
	afterSilence  = backoff{first: 10 * time.Second, most: 5 * time.Minute}
	afterSickness = backoff{first: 30 * time.Second, most: 16 * time.Minute}
)

const relapseSpan = time.Hour
