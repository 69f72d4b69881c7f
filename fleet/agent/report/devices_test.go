package report_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/fleet/agent/report"
	"github.com/atollhq/atoll/fleet/api/wire"
)

func TestDeviceStatesGoSoonerThanReadings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var d report.Devices
		var now atomic.Pointer[wire.Devices]
		var reports atomic.Int32
		go d.Run(t.Context(), func(context.Context) (wire.Devices, error) {
			if now.Load() == nil {
				return wire.Devices{}, errors.New("starting")
			}
			return *now.Load(), nil
		}, time.Second, func() {
			d.Confirm(d.Unsent())
			reports.Add(1)
		})
		set := func(alarms int, state, readings string) {
			now.Store(&wire.Devices{Total: 1, Alarms: alarms, Items: []wire.Device{{Name: "fridge", State: state, Readings: readings}}})
		}
		want := func(what string, after time.Duration, n int32) {
			t.Helper()
			time.Sleep(after)
			synctest.Wait()
			if got := reports.Swap(0); got != n {
				t.Errorf("%s: %d reports, want %d", what, got, n)
			}
		}
		want("while the node starts", time.Minute, 0)
		set(0, "OK", "4")
		want("the first list", time.Second, 1)
		set(0, "OK", "5")
		want("another reading", 14*time.Minute, 0)
		want("that reading, later", time.Minute, 1)
		set(1, "Alarm", "9")
		want("an alarm", time.Second, 1)
		set(0, "OK", "4")
		want("its end", 10*time.Second, 0)
		want("its end, later", time.Hour, 1)
		d.Resend()
		want("a new connection", time.Second, 1)
	})
}
