package settings_test

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/atollhq/atoll/internal/contract/settings"
)

func TestUplinkIsValidated(t *testing.T) {
	for uplink, want := range map[string]string{
		`{"meteredAddresses": ["", "192.0.2.1, 2001:db8::/32"], "meteredInterfaces": ["wwan*"]}`: `[]`,
		`{"meteredAddresses": ["192.0.2.1", "192.0.2.0/33"]}`:                                    `[spec.uplink.meteredAddresses.1: "192.0.2.0/33" is not valid here]`,
		`{"mainAddresses": ["shop.example"]}`:                                                    `[spec.uplink.mainAddresses.0: "shop.example" is not valid here]`,
		`{"mainAddresses": ["::ffff:192.0.2.0/120"]}`:                                            `[spec.uplink.mainAddresses.0: "::ffff:192.0.2.0/120" is not valid here]`,
		`{"meteredInterfaces": ["wwan[0"]}`:                                                      `[spec.uplink.meteredInterfaces.0: "wwan[0" is not valid here]`,
	} {
		var spec settings.Spec
		if err := json.Unmarshal([]byte(uplink), &spec.Uplink); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(spec.Validate()); got != want {
			t.Errorf("%s: %s", uplink, got)
		}
	}
}
