package virtualip

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/pkg/config"
)

// document takes spec.virtualIP, followed by the former addresses, with commas between them.
func document(addresses string) (d settings.Document) {
	all := strings.Split(addresses, ",")
	d.Accepted.Spec.VirtualIP = all[0]
	for _, former := range all[1:] {
		d.FormerVirtualIPs = append(d.FormerVirtualIPs, netip.MustParseAddr(former))
	}
	return d
}

func TestTheSiteSettingsChangeTheAddressWithoutARestart(t *testing.T) {
	type step struct{ settings, address, events string }
	for configured, steps := range map[string][]step{
		"": {
			{"", "invalid IP", ""},
			{"192.0.2.7", "192.0.2.7", "certify, hold 192.0.2.7"},
			{"192.0.2.8", "192.0.2.8", "stop, drop 192.0.2.7, certify, hold 192.0.2.8"},
			{"192.0.2.7,192.0.2.8", "192.0.2.7", "certify, hold 192.0.2.7"},
			{",192.0.2.7,192.0.2.8", "192.0.2.7", ""},
			{",192.0.2.8", "192.0.2.8", "stop, drop 192.0.2.7, certify"},
			{"", "invalid IP", "stop, drop 192.0.2.8, certify"},
		},
		"192.0.2.5": {
			{"", "192.0.2.5", "hold 192.0.2.5"},
			{"192.0.2.5", "192.0.2.5", ""},
			{"192.0.2.7", "192.0.2.7", "stop, drop 192.0.2.5, certify, hold 192.0.2.7"},
			{"", "192.0.2.5", "stop, drop 192.0.2.7, certify, hold 192.0.2.5"},
		},
		config.AutoVIP: {
			{"", "192.0.2.9", "hold auto"},
			{"192.0.2.9", "192.0.2.9", "stop, hold 192.0.2.9"},
			{"192.0.2.7", "192.0.2.7", "stop, drop 192.0.2.9, certify, hold 192.0.2.7"},
			{"", "192.0.2.9", "stop, drop 192.0.2.7, certify, hold auto"},
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "vip")
			if err := os.WriteFile(file, []byte("192.0.2.9\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			var current atomic.Value
			current.Store("")
			a, events := Load(config.Config{VIP: configured}, file), make(chan string, 10)
			a.Follow(func() settings.Document { return document(current.Load().(string)) })
			hold := func(ctx context.Context, choice string) error {
				events <- "hold " + choice
				<-ctx.Done()
				events <- "stop"
				return nil
			}
			drop := func(addr netip.Addr) error { events <- "drop " + addr.String(); return nil }
			certify := func() error { events <- "certify"; return nil }
			go func() {
				if err := a.follow(t.Context(), hold, drop, certify, slog.New(slog.DiscardHandler)); err != nil {
					t.Error(err)
				}
			}()
			for _, s := range steps {
				current.Store(s.settings)
				time.Sleep(2 * followEvery)
				synctest.Wait()
				var got []string
				for len(events) > 0 {
					got = append(got, <-events)
				}
				if strings.Join(got, ", ") != s.events || a.Get().String() != s.address {
					t.Errorf("vip %q, settings %q: %s after %v, want %s after %s", configured, s.settings, a.Get(), got, s.address, s.events)
				}
				if overridden := configured != "" && s.settings != "" && s.settings != configured; (len(a.Notes()) > 0) != overridden {
					t.Errorf("vip %q, settings %q: the notes are %v", configured, s.settings, a.Notes())
				}
			}
		})
	}
}

func TestTheAddressOfTheSiteSettingsIsKnownAtBoot(t *testing.T) {
	a := Load(config.Config{VIP: "192.0.2.5"}, filepath.Join(t.TempDir(), "vip"))
	a.Follow(func() settings.Document { return document("192.0.2.7,192.0.2.5") })
	if got := fmt.Sprint(a.All()); got != "[192.0.2.7 192.0.2.5]" {
		t.Errorf("the first certificate would have %s", got)
	}
}
