package render

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/contract/device"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// listsCharacterDevices reports whether a site below level wire.CapabilityCharacterDevices would refuse an object.
func listsCharacterDevices(o *object) bool {
	if !o.is(settings.Group, settings.Kind) {
		return false
	}
	classes, _ := dryrun.At(o.data, []string{"spec", "deviceClasses"}).([]any)
	return slices.ContainsFunc(classes, func(class any) bool { return setsAnyPath(class, "characterDevice") })
}

// usesDeviceOptions reports whether a site below level wire.CapabilityVerdict would refuse or misread a Device or a
// DeviceModel. Such a site would, for one, write a setpoint without its offset.
func usesDeviceOptions(o *object) bool {
	spec := o.data["spec"]
	if o.is(settings.Group, device.ModelKind) {
		properties, _ := dryrun.At(spec, []string{"properties"}).([]any)
		return slices.ContainsFunc(properties, func(p any) bool {
			return setsAnyPath(p, "writeOnly", "offset", "bit", "bitCount", "errorValues", "states", "modbus.byteOrder",
				"modbus.length", "modbus.block", "snmp.encoding", "snmp.writeType", "mqtt.commandPayload") ||
				strings.Contains(strings.ReplaceAll(textAt(p, "mqtt", "topic")+textAt(p, "mqtt", "commandTopic"), "${", ""), device.TopicPlaceholder) ||
				hasSpeltDuration(dryrun.At(p, []string{"limit"}))
		})
	}
	if !o.is(settings.Group, device.Kind) {
		return false
	}
	limits, _ := dryrun.At(spec, []string{"limits"}).(map[string]any)
	return setsAnyPath(spec, "timeoutSeconds", "pauseMilliseconds", "modbus.transport", "modbus.framing", "modbus.disconnect",
		"modbus.connectDelaySeconds", "modbus.writeMultiple", "modbus.serial.dataBits", "snmp.context", "snmp.transport") ||
		textAt(spec, "snmp", "version") == "v1" || textAt(spec, "snmp", "authProtocol") == "none" ||
		slices.ContainsFunc(slices.Collect(maps.Values(limits)), hasSpeltDuration)
}

func setsAnyPath(tree any, paths ...string) bool {
	return slices.ContainsFunc(paths, func(path string) bool { return dryrun.At(tree, strings.Split(path, ".")) != nil })
}

// hasSpeltDuration reports whether a limit's time is more than a Go duration, as 1d is.
func hasSpeltDuration(limit any) bool {
	text := textAt(limit, "for")
	_, err := time.ParseDuration(text)
	return err != nil && text != "" && !strings.Contains(text, "${")
}
