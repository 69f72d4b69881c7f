package support

import (
	"github.com/atollhq/atoll/pkg/devices"
	"github.com/atollhq/atoll/pkg/status/statuspage"
)

// pageDevices leaves out the texts of problems, which quote addresses and errors.
func pageDevices(twins []devices.Twin) (shown []statuspage.Device) {
	for _, t := range twins {
		shown = append(shown, statuspage.Device{
			Name: t.Name, Readings: t.Readings, Alarm: t.Alarm,
			Silent: t.Silent(), Faulty: t.State == devices.Fault, Starting: t.State == devices.Starting,
		})
	}
	return shown
}
