package uplink_test

import (
	"context"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/fleet/agent/records/recordstest"
	"github.com/atollhq/atoll/fleet/agent/uplink"
	"github.com/atollhq/atoll/internal/contract/settings"
)

const mainAddress, lteAddress = "192.0.2.7", "198.51.100.9"

func TestAssess(t *testing.T) {
	lte := settings.List{"198.51.100.0/24, 2001:db8::/32"}
	for name, row := range map[string]struct {
		spec settings.Uplink
		path uplink.Path
		want string // a part of the message; empty for the main link
	}{
		"a carrier's range":         {settings.Uplink{MeteredAddresses: lte}, uplink.Path{Address: lteAddress}, "is in meteredAddresses"},
		"its IPv6 range":            {settings.Uplink{MeteredAddresses: lte}, uplink.Path{Address: "2001:db8::1"}, "is in meteredAddresses"},
		"outside the range":         {settings.Uplink{MeteredAddresses: lte}, uplink.Path{Address: mainAddress}, ""},
		"not the static address":    {settings.Uplink{MainAddresses: settings.List{mainAddress}}, uplink.Path{Address: lteAddress}, "is not in mainAddresses"},
		"a fixed line in the range": {settings.Uplink{MeteredAddresses: lte, MainAddresses: settings.List{lteAddress}}, uplink.Path{Address: lteAddress}, ""},
		"an empty variable":         {settings.Uplink{MainAddresses: settings.List{""}}, uplink.Path{Address: lteAddress}, ""},
		"no address yet":            {settings.Uplink{MainAddresses: settings.List{mainAddress}}, uplink.Path{}, ""},
		"an interface":              {settings.Uplink{MeteredInterfaces: settings.List{"wwan*"}}, uplink.Path{Interface: "wwan0"}, "interface wwan0"},
		"no interface yet":          {settings.Uplink{MeteredInterfaces: settings.List{"*"}}, uplink.Path{}, ""},
	} {
		got, metered := uplink.Assess(&row.spec, row.path), row.want != ""
		if got.Link.Metered != metered || got.Images != metered || !strings.Contains(got.Link.Message, row.want) {
			t.Errorf("%s: %+v", name, got)
		}
	}
	spec := settings.Uplink{MeteredAddresses: lte}
	spec.Allow.Images, spec.Allow.Logs = true, true
	if got := uplink.Assess(&spec, uplink.Path{Address: lteAddress}); got.Images || got.Logs || !got.Backups || !strings.HasSuffix(got.Link.Message, ": backups are paused") {
		t.Errorf("with exceptions: %+v", got)
	}
}

func TestAnOutageAcrossLeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var spec atomic.Pointer[settings.Uplink]
		spec.Store(&settings.Uplink{MainAddresses: settings.List{mainAddress}})
		var seen atomic.Value
		seen.Store(lteAddress)
		var probes, redials atomic.Int32
		kv := recordstest.NewKV()
		conn, _ := net.Pipe()
		lead := func(ctx context.Context) (m *uplink.Monitor) {
			m = uplink.New(uplink.Config{
				Settings: spec.Load, KV: kv, Changed: func(uplink.State) {}, Log: slog.New(slog.DiscardHandler),
				Probe:  func(context.Context) (string, error) { probes.Add(1); return seen.Load().(string), nil },
				Redial: func() { redials.Add(1); m.Dialed(conn, seen.Load().(string)) },
			})
			m.Load(ctx)
			go m.Run(ctx)
			return m
		}
		term, end := context.WithCancel(t.Context())
		first := lead(term)
		first.Dialed(conn, mainAddress)
		paused := first.BackupsPaused()
		time.Sleep(time.Hour)
		if first.State().Link.Metered || probes.Load() > 0 {
			t.Fatalf("on the main link: %+v after %d probes", first.State(), probes.Load())
		}
		first.Dialed(conn, lteAddress)
		<-paused
		time.Sleep(24 * time.Hour)
		if n := probes.Load(); n < 288 || n > 310 || redials.Load() > 0 {
			t.Errorf("%d probes and %d redials in a day", n, redials.Load())
		}
		end()

		second := lead(t.Context())
		if !second.State().Images {
			t.Error("the next leader downloads before it has connected")
		}
		seen.Store(mainAddress)
		time.Sleep(time.Minute)
		if second.State().Link.Metered || redials.Load() != 1 {
			t.Errorf("with the main link back: %+v after %d redials", second.State(), redials.Load())
		}
		select {
		case <-second.BackupsPaused():
			t.Error("backups stay paused")
		default:
		}
		spec.Store(nil)
		time.Sleep(time.Minute)
		if keys, err := kv.List(t.Context(), ""); err != nil || len(keys) > 0 || second.State().Report() != nil {
			t.Errorf("without spec.uplink: %+v, records %v, %v", second.State(), keys, err)
		}
	})
}
