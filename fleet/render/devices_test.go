package render_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render"
)

const (
	fridgeModel = `apiVersion: atoll.dev/v1
kind: DeviceModel
metadata: {name: fridge}
spec:
  properties:
  - {name: temperature, modbus: {holding: 20, type: int16, scale: "0.1"}}
  - {name: setpoint, writable: true, minimum: -25, maximum: 8, modbus: {holding: 21, type: int16, scale: "0.1"}}
`
	fridgeDevice = `apiVersion: atoll.dev/v1
kind: Device
metadata: {name: fridge-1}
spec: {model: fridge, modbus: {address: "10.4.21.50:502", unit: 1}, desired: {setpoint: "4"}}
`
)

func TestDevicesAreCheckedAtThePush(t *testing.T) {
	for _, row := range [][3]string{
		{"", "", "!refused"},
		{`scale: "0.1"`, `scale: 0.1`, "!refused"},
		{`setpoint: "4"`, `setpoint: -18.5`, "!refused"},
		{`model: fridge`, `model: frigde`, "a/m.yaml:12: spec.model: there is no DeviceModel frigde"},
		{`setpoint: "4"`, `setpoint: "9"`, "a/m.yaml:12: spec.desired.setpoint: 9 is out of range"},
		{`setpoint: "4"`, `setpiont: "4"`, `has no property "setpiont"`},
		{`setpoint: "4"`, `temperature: "4"`, "temperature is not writable"},
		{`scale: "0.1"`, `scale: "0,1"`, "a/m.yaml:6: spec.properties[0].modbus.scale"},
		{`holding: 20`, `holding: 0020`, "0020 has a leading zero"},
		{`holding: 20`, `holding: 0020`, "refused"},
		{`type: int16`, `type: short`, "a/m.yaml:6"},
		{`holding: 20`, `register: 20`, "a/m.yaml:6"},
		{`name: setpoint`, `name: temperature`, "a/m.yaml:7"},
		{`:502`, `:70000`, "a/m.yaml:12: spec.modbus.address"},
		{`10.4.21.50`, `10.4.21.300`, "a/m.yaml:12: spec.modbus.address: 10.4.21.300 is not an IP address"},
		{`10.4.21.50`, `10.004.021.050`, "refused"},
		{`10.4.21.50`, `tcp://10.4.21.50`, "must be HOST or HOST:PORT"},
		{`holding: 20`, `holding: 40021`, "40021 looks like a register number"},
		{`holding: 20`, `holding: 40021`, "!refused"},
		{`name: temperature`, `name: temperature, limit: {above: 8, for: 1d}`, "!refused"},
		{`writable: true`, `writable: true, writeOnly: true`, "setpoint is write-only"},
		{`unit: 1`, `unit: 256`, "a/m.yaml:12: spec.modbus.unit"},
	} {
		manifest := strings.Replace(fridgeModel+"---\n"+fridgeDevice, row[0], row[1], 1)
		for _, sites := range [][]render.Site{nil, {{Name: "s"}}} {
			expectText(t, row[1], outcomeOf(repoOf("a/app.yaml", "", "a/m.yaml", manifest), sites, render.Index{}), row[2])
		}
	}
	old := []render.Site{{Name: "s", Capability: new(wire.CapabilityTrade)}}
	expectText(t, "an old site", outcomeOf(repoOf("a/app.yaml", "", "a/m.yaml", fridgeModel), old, render.Index{}), "needs capability level 10")
}

func TestDevicesAreCheckedWithEachSitesVariables(t *testing.T) {
	device := strings.NewReplacer("10.4.21.50:502", "${fridge}", `"4"`, `"${cold}"`).Replace(fridgeDevice)
	for _, row := range [][3]string{
		{"{fridge: 10.4.21.50, cold: '-18'}", "", "!refused"},
		{"{fridge: 10.4.21.50, cold: '18'}", "", "a/m.yaml:4: spec.desired.setpoint: 18 is out of range for setpoint (minimum -25, maximum 8) (at site s2)"},
		{"{fridge: 'tcp://10.4.21.50', cold: '4'}", "", "with the variables of site s2"},
		{"{fridge: 10.4.21.50, cold: '4'}", "targets: [{sites: cold=yes}]\n", "there is no DeviceModel fridge (at site s2)"},
	} {
		files := repoOf("a/app.yaml", "variables: {fridge: {type: string, required: true}, cold: {type: string, required: true}}\n", "a/m.yaml", device,
			"models/app.yaml", row[1], "models/m.yaml", fridgeModel,
			"sites/s1.yaml", "site: s1\nlabels: {cold: 'yes'}\nvariables: {fridge: 10.4.20.50, cold: '4'}\n", "sites/s2.yaml", "site: s2\nvariables: "+row[0]+"\n")
		expectText(t, row[0]+row[1], outcomeOf(files, nil, render.Index{}), row[2])
	}
}

func TestOlderSitesDoNotGetNewDeviceOptions(t *testing.T) {
	const held = "needs capability level 12"
	old := []render.Site{{Name: "s", Capability: new(wire.CapabilityRuns)}}
	for _, row := range [][3]string{
		{`name: temperature`, `name: temperature, limit: {above: 8, for: 24h}`, "!" + held},
		{`name: temperature`, `name: temperature, limit: {above: 8, for: 1d}`, held},
		{`name: temperature`, `name: temperature, bit: 0`, held},
		{`writable: true`, `writable: true, offset: -40`, held},
		{`holding: 20`, `holding: 20, byteOrder: lowFirst`, held},
		{`model: fridge`, `model: fridge, timeoutSeconds: 9`, held},
		{`unit: 1`, `framing: rtu`, held},
	} {
		manifest := strings.Replace(fridgeModel+"---\n"+fridgeDevice, row[0], row[1], 1)
		expectText(t, row[1], outcomeOf(repoOf("a/app.yaml", "", "a/m.yaml", manifest), old, render.Index{}), row[2])
	}
}

func TestTooManyDevicePropertiesWarn(t *testing.T) {
	for devices, want := range map[int]string{125: "!8000 properties", 127: "site s will not read about 2 of its 127 devices"} {
		manifest := fridgeModel
		for i := range 60 {
			manifest += fmt.Sprintf("  - {name: p%d, modbus: {input: %[1]d}}\n", i)
		}
		for i := range devices {
			manifest += "---\n" + strings.Replace(fridgeDevice, "fridge-1", fmt.Sprint("fridge-", i), 1)
		}
		got := outcomeOf(repoOf("a/app.yaml", "", "a/m.yaml", manifest), []render.Site{{Name: "s"}}, render.Index{})
		expectText(t, "many devices", got, want)
		expectText(t, "many devices", got, "!refused")
	}
}
