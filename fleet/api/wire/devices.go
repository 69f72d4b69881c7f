package wire

import (
	"errors"
	"time"
)

// MaxDevices is how many devices a report lists. A site with more lists those with a problem first, and counts the rest.
const MaxDevices = 64

// DeviceStarting is the state of a device that has no reading yet. docs/site/devices.md lists all states.
const DeviceStarting = "Starting"

// Devices are a site's fridges, meters and other devices.
type Devices struct {
	Items []Device `json:"items,omitempty"`
	// These count all of the site's devices, those with an alarm, and those with a problem.
	Total   int `json:"total,omitempty"`
	Alarms  int `json:"alarms,omitempty"`
	Failing int `json:"failing,omitempty"`
}

// Device is described at api.SiteDevice.
type Device struct {
	Name     string `json:"name"`
	Model    string `json:"model,omitempty"`
	State    string `json:"state"`
	Readings string `json:"readings,omitempty"`
	Alarm    string `json:"alarm,omitempty"`
	Problem  string `json:"problem,omitempty"`
}

// DeviceReadingsEvery is how often a site reports readings that have changed. States go at once.
const DeviceReadingsEvery = 15 * time.Minute

// check cuts the texts to size. d may be nil.
func (d *Devices) check() error {
	if d == nil {
		return nil
	}
	if len(d.Items) > MaxDevices || d.Total < len(d.Items) || d.Alarms < 0 || d.Failing < 0 {
		return errors.New("report: the numbers of devices are invalid")
	}
	for i := range d.Items {
		item := &d.Items[i]
		for _, text := range []*string{&item.Name, &item.Model, &item.State, &item.Readings, &item.Alarm, &item.Problem} {
			*text = OneLine(*text)
		}
	}
	return nil
}
