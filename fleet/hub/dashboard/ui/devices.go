package ui

import (
	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/dashboard"
)

func devicesView(d *api.SiteDevices) *dashboard.Devices {
	if d == nil {
		return nil
	}
	out := &dashboard.Devices{Items: []dashboard.Device{}, Total: d.Total, ReportedAt: timeView(d.ReportedAt)}
	for _, item := range d.Items {
		out.Items = append(out.Items, dashboard.Device(item))
	}
	return out
}

// deviceProblem leaves out the reading, so that sites with the same problem share one cause.
func deviceProblem(devices *api.SiteDevices) string {
	switch {
	case devices == nil:
	case devices.Alarms > 0:
		return "a device is beyond a limit"
	case devices.Failing > 0:
		return "a device is silent or failing"
	}
	return ""
}
