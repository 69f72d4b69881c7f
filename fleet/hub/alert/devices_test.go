package alert_test

import (
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
)

func TestDeviceAlerts(t *testing.T) {
	w := newWorld(t, 1)
	w.sites[0].Status.Devices = &api.SiteDevices{Total: 3, Alarms: 1, Failing: 1, Items: []api.SiteDevice{
		{Name: "fridge-1", Alarm: "temperature is above 8"}, {Name: "meter", Problem: "no answer"}, {Name: "oven"},
	}}
	w.run(45 * time.Second)
	w.expect("firing critical store-0: device fridge-1: temperature is above 8")
	w.run(time.Minute)
	w.expect("firing warning store-0: device meter: no answer")
}
