package settings_test

import (
	"testing"

	"github.com/atollhq/atoll/internal/contract/settings"
)

func TestUPS(t *testing.T) {
	for ups, address := range map[settings.UPS]string{
		{Server: "192.168.1.5", Name: "shop"}:   "192.168.1.5:3493",
		{Server: "nas.example:1", Name: "shop"}: "nas.example:1",
		{Server: "fd00::5", Name: "shop"}:       "[fd00::5]:3493",
		{Server: "shop@nas", Name: "shop"}:      "",
		{Server: "nas", Name: "two\nlines"}:     "",
		{Name: "shop"}:                          "",
	} {
		problems := settings.Spec{UPS: &ups}.Validate()
		if valid := address != ""; valid != (len(problems) == 0) || (valid && ups.Address() != address) {
			t.Errorf("%q gives %s, %v", ups, ups.Address(), problems)
		}
	}
}
