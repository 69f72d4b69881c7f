package fleet_test

import (
	"slices"

	"github.com/atollhq/atoll/tests/lab"
)

// fitsSickness reports whether a step may happen while a server is sick. A fault of a second server may not: atoll sets
// at most one aside, and the manual then promises no sale.
func (s step) fitsSickness() bool {
	return slices.Contains([]string{"cure", "cut the uplink", "heal the uplink", "good release"}, s.name)
}

// sicken gives a server a random sickness, which lasts until the step "cure".
func (c *campaign) sicken(n *lab.Node) {
	all := slices.DeleteFunc(sicknesses(), func(s sickness) bool { return s.incurable })
	s := all[c.random.IntN(len(all))]
	c.awaitAssigned()
	c.awaitSound(nil)
	c.patient = c.patientOn(n)
	c.faults[n], c.hurt[n] = sick, true
	r := c.patient.suffer(s)
	c.logf("%s on %s: %s", s.name, n.Hostname(), r)
	c.patient.judge(s, r)
}

func (c *campaign) cure() {
	delete(c.faults, c.patient.node)
	c.patient.restore(false)
	c.patient = nil
}

// nightlyDump saturates slow disks from the database's node.
func (c *campaign) nightlyDump() {
	targets := []dumpTarget{toEmptyDir, toClaim, toDatabaseClaim}
	target := targets[c.random.IntN(len(targets))]
	c.awaitAssigned()
	c.awaitSound(nil)
	c.sellThrough(40*megabytes, func(l shopLayout) { c.dump(l, target, 2, 250) })
}
