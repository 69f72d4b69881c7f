package virtualip

import (
	"log/slog"
	"net/netip"
	"path/filepath"
	"testing"

	"github.com/atollhq/atoll/pkg/config"
)

func TestChosenAddressIsCertifiedOnceAndStored(t *testing.T) {
	auto, file := config.Config{VIP: config.AutoVIP}, filepath.Join(t.TempDir(), "vip")
	a, certified, notified := Load(auto, file), 0, 0
	a.OnChange(func() { notified++ })
	for range 2 {
		log := slog.New(slog.DiscardHandler)
		a.remember(netip.MustParseAddr("192.0.2.9"), log)
		a.set(a.known(a.choices()), func() error { certified++; return nil }, log)
	}
	if certified != 1 || notified != 1 {
		t.Errorf("certified %d times and notified %d times, want once each", certified, notified)
	}
	for setting, want := range map[string]string{config.AutoVIP: "https://192.0.2.9:6443", "192.0.2.5": "https://192.0.2.5:6443", "": ""} {
		if got := Load(config.Config{VIP: setting}, file).URL(6443); got != want {
			t.Errorf("restart with --vip=%q: %q, want %q", setting, got, want)
		}
	}
}
