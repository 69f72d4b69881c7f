package lan_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/contract/lan"
)

func TestParseTarget(t *testing.T) {
	for text, want := range map[string]string{
		"any": "{0.0.0.0/0 0}", "any:9100": "{0.0.0.0/0 9100}", "192.0.2.7": "{192.0.2.7/32 0}", "192.0.2.0/24:631": "{192.0.2.0/24 631}",
		"192.0.2.7/24": "neither the address 192.0.2.7 nor the subnet 192.0.2.0/24", "any:0": "not a port", "any:65536": "not a port", "any:": "not a port",
		"": "not an IPv4", "printer.shop": "not an IPv4", "fd00::/8": "not an IPv4", "192.0.2.7 192.0.2.8": "not an IPv4",
	} {
		if got := fmt.Sprint(lan.ParseTarget(text)); !strings.Contains(got, want) {
			t.Errorf("%q: %s, want %s", text, got, want)
		}
	}
}
