package fleet_test

import "time"

// badPush lets the shop roll back one of the ordinary mistakes, and reverts the commit.
func (c *campaign) badPush() {
	if c.crashed {
		c.goodRelease()
	}
	all := badPushes()
	bad := all[c.random.IntN(len(all))]
	c.awaitSteady()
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
	var version, update, run string
	orders := []func(){
		func() { c.release = c.pushTill(c.nextVersion("")) },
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
