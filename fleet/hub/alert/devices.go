package alert

import (
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/internal/prose"
)

const (
	// deviceDelay outlasts a change of the node that drives a device. A limit has a delay of its own, at the site.
	deviceDelay = time.Minute
	// maxDevicesPerSite bounds the state of a fleet in which a gateway fails everywhere.
	maxDevicesPerSite = 10
)

func appendDevices(found []Finding, devices *api.SiteDevices) []Finding {
	if devices == nil {
		return found
	}
	alarms, failing := 0, 0
	for _, d := range devices.Items {
		if d.Alarm != "" && alarms < maxDevicesPerSite {
			alarms++
			found = append(found, Finding{Key: Key{Type: alertapi.DeviceAlarm, Subject: d.Name}, Critical: true, Text: "device " + d.Name + ": " + d.Alarm})
		}
		if d.Problem != "" && failing < maxDevicesPerSite {
			failing++
			found = append(found, Finding{Key: Key{Type: alertapi.DeviceFailing, Subject: d.Name}, Delay: deviceDelay, Text: "device " + d.Name + ": " + d.Problem})
		}
	}
	if more := devices.Alarms - alarms; more > 0 {
		found = append(found, Finding{Key: Key{Type: alertapi.DeviceAlarm}, Critical: true, Text: prose.Count(more, "more device") + " beyond a limit"})
	}
	if more := devices.Failing - failing; more > 0 {
		found = append(found, Finding{Key: Key{Type: alertapi.DeviceFailing}, Delay: deviceDelay, Text: prose.Count(more, "more device") + " failing"})
	}
	return found
}
