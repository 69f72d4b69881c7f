package fleet_test

import "time"

// awaitCleanSlate prepares for a bad push, which is to be the only release that the site has a reason to blame.
func (c *campaign) awaitCleanSlate() {
	if c.crashed {
		c.goodRelease()
	}
	c.awaitAssigned()
	c.awaitSteady()
}

// badPush lets the shop roll back one of the ordinary mistakes, and reverts the commit.
func (c *campaign) badPush() {
	c.awaitCleanSlate()
	all := badPushes()
	bad := all[c.random.IntN(len(all))]
	c.work.commit(bad.name, bad.edit(c.shop))
	pushed := time.Now()
	c.work.push()
	c.logf("%s: closed for %s", bad.name, c.awaitTradeRollback(bad.app, pushed).Round(time.Second))
	c.revertLastCommit()
}

// maintenance orders a release, an upgrade, a host update and a run in any order, without waiting for one to end.
func (c *campaign) maintenance() {
	if c.crashed {
		c.goodRelease()
	}
	c.awaitAssigned()
	c.upgrades++
	var version, update, run string
	orders := []func(){
		func() {
			c.work.commit("A new till", c.tillFiles(c.nextVersion("")))
			c.release = c.work.push()
		},
		func() { version = c.orderUpgrade() },
		func() { update = c.orderHostUpdate() },
		func() { run = c.orderRun(30 * time.Second) },
	}
	for _, i := range c.random.Perm(len(orders)) {
		orders[i]()
		time.Sleep(time.Duration(c.random.IntN(10)) * time.Second)
	}
	c.awaitHostUpdate(update)
	c.awaitUpgrade(version)
	c.awaitRun(run)
	c.awaitTrading(shopName)
	c.awaitWhole()
}
