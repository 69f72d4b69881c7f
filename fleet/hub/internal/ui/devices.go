package ui

import (
	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/dashboard"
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
