package render_test

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render"
)

func TestDeviceClassesAreChecked(t *testing.T) {
	const head = "apiVersion: atoll.dev/v1\nkind: SiteSettings\nmetadata: {name: atoll}\nspec:\n  deviceClasses:\n  - "
	const ftdi = `usb: {vendor: "0403", product: "6001"}`
	for _, row := range []struct{ classes, want, outcome string }{
		{"{name: a, " + ftdi + "}\n  - {name: b, node: n1, " + ftdi + "}\n  - {name: c, gpu: {}}", "!warning", "!refused"},
		{`{name: a, usb: {vendor: 05E0, product: 0x12}}`, "quotes", "refused"},
		{`{name: a, usb: {vendor: 0403, product: "6001"}}`, "quotes", "refused"},
		{`{name: a, usb: {vendor: "0403", product: 6001}}`, "quotes", "refused"},
		{`{name: a, usb: {vendor: "0403", product: 1e10}}`, "quotes", "refused"},
		{`{name: a, usb: {vendor: "0403", product: "6001", serialNumber: 00123}}`, "quotes", "refused"},
		{`{name: a, usb: {vendor: "0x0403", product: "6001"}}`, "four hexadecimal digits", "refused"},
		{`{name: a, usb: {vendor: "0403"}}`, "product", "refused"},
		{`{name: a, usb: {vendor: "0403", product: "6001", serialNumber: ""}}`, "leave the field out", "refused"},
		{`{name: a, usb: {vendor: "0403", product: "6001", serialNumber: "${serial}"}}`, "!warning", "!refused"},
		{`{name: a, serialPort: {path: /dev/ttyAMA0}}`, "!warning", "!refused"},
		{`{name: a, serialPort: {path: /dev/sda}}`, "must be a serial port", "refused"},
		{`{name: a, serialPort: {path: /dev/tty1}}`, "must be a serial port", "refused"},
		{`{name: a, serialPort: {path: /dev/ttyUSB0}}`, "select the adapter with usb", "refused"},
		{`{name: a, gpu: null}`, "exactly one of", "refused"},
		{`{name: a, gpu: {}, characterDevice: {path: /dev/kvm}}`, "exactly one of", "refused"},
		{`{name: a, characterDevice: {path: "/dev/watchdog${serial}"}}`, "controls the node", "refused"},
		{"{name: a, gpu: {}, " + ftdi + "}", "exactly one of", "refused"},
		{"{name: a, gpu: {}}\n  - {name: a, " + ftdi + "}", "the same name a", "refused"},
		{"{name: a, " + ftdi + "}\n  - {name: b, " + ftdi + "}", "the same devices as class a", "refused"},
	} {
		files := repoOf("a/m.yaml", head+row.classes+"\n", "a/app.yaml", "variables:\n  serial: {type: string, required: true}\n",
			"sites/one.yaml", "site: one\nvariables: {serial: '00123'}\n")
		expectText(t, row.classes, outcomeOf(files, nil, render.Index{}), row.want, row.outcome)
	}
}

func settingsWithClass(class string) string {
	return "apiVersion: atoll.dev/v1\nkind: SiteSettings\nmetadata: {name: atoll}\nspec: {deviceClasses: [{name: a, " + class + "}]}\n"
}

func TestCharacterDevicePathsAreChecked(t *testing.T) {
	for want, names := range map[string]string{
		"!refused":               "kvm accel/* apex_* hailo0 memx0 kfd net/tun video0 sgx_enclave dfl-port.0",
		"must be a path such as": "* */kvm ../etc/shadow accel/../mem /mem ./mem kvm? accel/ accel/**",
		"memory or kernel":       "mem mem* port cpu/0/msr",
		"the node's disks":       "sda sda1 sd* sg0 nvme0 nvme0n1p1 loop-control mapper/*",
		"controls the node":      "watchdog watchdog0 tpmrm0",
		"the node's terminals":   "console tty1 pts/*",
		"usb, serialPort or gpu": "ttyS0 bus/usb/001/* dri/renderD128",
	} {
		for name := range strings.FieldsSeq(names) {
			files := repoOf("a/app.yaml", "", "a/m.yaml", settingsWithClass("characterDevice: {path: '/dev/"+name+"'}"))
			expectText(t, name, outcomeOf(files, nil, render.Index{}), want)
		}
	}
}

func TestCharacterDevicesAreHeldBackFromOlderSites(t *testing.T) {
	sites := []render.Site{{Name: "oslo", Capability: new(wire.CapabilityCharacterDevices - 1)}}
	for class, want := range map[string]string{"gpu: {}": "!needs an upgrade", "characterDevice: {path: /dev/kvm}": "needs an upgrade"} {
		files := repoOf("a/app.yaml", "", "a/m.yaml", settingsWithClass(class))
		expect(t, mustRender(t, files, sites, render.Index{}).Plan.String(), want)
	}
}
