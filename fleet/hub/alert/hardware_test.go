package alert_test

import (
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
)

func TestABatteryDoesNotHideAFailingDisk(t *testing.T) {
	w := newWorld(t, 1)
	w.setVerdict(0, wire.AtRisk, "OnBattery", "")
	w.run(10 * time.Second)
	w.expect()
	w.run(40 * time.Second)
	w.expect("firing critical store-0: at risk: OnBattery")
	node := &w.sites[0].Status.Nodes[0]
	node.DiskFault = "disk sda reports errors"
	w.run(time.Minute)
	w.expect("firing warning store-0: on node " + node.Name + ", disk sda reports errors")
}
