package render_test

import (
	"testing"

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
		{"{name: a, gpu: {}, " + ftdi + "}", "exactly one of", "refused"},
		{"{name: a, gpu: {}}\n  - {name: a, " + ftdi + "}", "the same name a", "refused"},
		{"{name: a, " + ftdi + "}\n  - {name: b, " + ftdi + "}", "the same devices as class a", "refused"},
	} {
		files := repoOf("a/m.yaml", head+row.classes+"\n", "a/app.yaml", "variables:\n  serial: {type: string, required: true}\n",
			"sites/one.yaml", "site: one\nvariables: {serial: '00123'}\n")
		expectText(t, row.classes, outcomeOf(files, nil, render.Index{}), row.want, row.outcome)
	}
}
