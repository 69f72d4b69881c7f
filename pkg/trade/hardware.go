package trade

import (
	"cmp"
	"maps"
	"slices"

	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/pkg/status"
)

// Hardware is the state of the site's power and disks.
type Hardware struct {
	OnBattery, LowBattery bool
	// DiskFaults and UPSFaults are texts by node.
	DiskFaults, UPSFaults map[string]string
	// UPSRemedy is for the fault of the first node, by name.
	UPSRemedy string
}

func (h Hardware) powerReasons() []reason {
	if !h.OnBattery {
		return nil
	}
	r := status.TradeReason{
		Cause: status.OnBattery, Text: "mains power has failed, and the UPS is on battery",
		Remedy: "restore mains power: have the fuse and the UPS's plug checked",
	}
	if h.LowBattery {
		r.Cause, r.Text = status.LowBattery, "the UPS's battery is low, so the apps are stopped until mains power returns"
	}
	return []reason{{r, h.LowBattery}}
}

func (h Hardware) faultReasons() []reason {
	// A failing disk has an alert of its own, so the disk need not be the verdict's cause.
	return slices.Concat(
		faultReason(status.UPSFault, h.UPSFaults, cmp.Or(h.UPSRemedy, "check the UPS")),
		faultReason(status.DiskFailing, h.DiskFaults, "replace the disk or the machine; for a file system's errors alone, reboot the node first"),
	)
}

func faultReason(cause status.TradeCause, faults map[string]string, remedy string) []reason {
	nodes := slices.Sorted(maps.Keys(faults))
	if len(nodes) == 0 {
		return nil
	}
	text := "on " + nodes[0] + ", " + faults[nodes[0]]
	if len(nodes) > 1 {
		text += " (also affected: " + prose.List(nodes[1:]) + ")"
	}
	return []reason{{TradeReason: status.TradeReason{Cause: cause, Text: text, Remedy: remedy, Names: nodes}}}
}
