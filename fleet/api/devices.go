package api

import (
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// SiteDevices is a site's devices, as last reported.
// +k8s:openapi-gen=true
type SiteDevices struct {
	// Items are at most 64 devices, those with an alarm or a problem first.
	Items []SiteDevice `json:"items,omitempty"`
	// Total counts all of the site's devices.
	Total int `json:"total"`
	// Alarms counts the devices that are beyond a limit.
	Alarms int `json:"alarms,omitempty"`
	// Failing counts the devices that have a problem.
	Failing int `json:"failing,omitempty"`
	// ReportedAt is when the readings were reported, by the hub's clock.
	ReportedAt *metav1.Time `json:"reportedAt,omitempty"`
}

// SiteDevice is one device.
// +k8s:openapi-gen=true
type SiteDevice struct {
	// Name is the name of the Device at the site.
	Name string `json:"name"`
	// Model is the name of the DeviceModel.
	Model string `json:"model,omitempty"`
	// State is OK, Starting, Alarm, Silent or Fault.
	State string `json:"state"`
	// Readings are the values in one line.
	Readings string `json:"readings,omitempty"`
	// Alarm says which limits are exceeded.
	Alarm string `json:"alarm,omitempty"`
	// Problem says why the device is silent, or what else fails.
	Problem string `json:"problem,omitempty"`
}

// TakeDevices updates Devices from a report. reported may be nil.
func (s *SiteStatus) TakeDevices(reported *wire.Devices, now time.Time) {
	if reported == nil {
		return
	}
	if s.Devices = nil; reported.Total > 0 {
		s.Devices = &SiteDevices{
			Total: reported.Total, Alarms: reported.Alarms, Failing: reported.Failing, ReportedAt: &metav1.Time{Time: now.UTC().Truncate(time.Second)},
		}
		for _, d := range reported.Items {
			s.Devices.Items = append(s.Devices.Items, SiteDevice(d))
		}
	}
}

// Names under which the API's description lists the types.
func (SiteDevices) OpenAPIModelName() string { return modelPrefix + "SiteDevices" }
func (SiteDevice) OpenAPIModelName() string  { return modelPrefix + "SiteDevice" }
