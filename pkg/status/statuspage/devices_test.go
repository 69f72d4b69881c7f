package statuspage_test

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/status/statuspage"
)

func TestDevicesAlertWithoutChangingTheVerdict(t *testing.T) {
	devices := []statuspage.Device{{Name: "fridge-1", Readings: "label <b>", Alarm: "temperature is above 8"}, {Name: "meter", Silent: true}}
	view := statuspage.Decide(statuspage.Facts{Trade: status.Trade{State: status.CanTrade}, Devices: append(devices, make([]statuspage.Device, 48)...)})
	page, err := statuspage.Render(view)
	if err != nil || view.Trade.Text != "Yes" {
		t.Fatal(view.Trade, err)
	}
	for _, want := range []string{"Alarm: check fridge-1 now", "Its temperature is above 8.", "no answer from meter", "label &lt;b&gt;", "10 more devices"} {
		if !strings.Contains(string(page), want) {
			t.Errorf("%q is missing from:\n%s", want, page)
		}
	}
}
