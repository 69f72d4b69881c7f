package settings

import "fmt"

// Failover says how soon a silent server's pods move. Empty leaves the site's default in force.
type Failover string

// The values of Spec.Failover.
const (
	FailoverQuick   Failover = "quick"
	FailoverPatient Failover = "patient"
)

func (f Failover) validate(ps *problems) {
	if f != "" && f != FailoverQuick && f != FailoverPatient {
		ps.add(fmt.Sprintf("%q is not a failover mode", f), "write quick or patient", "failover")
	}
}
