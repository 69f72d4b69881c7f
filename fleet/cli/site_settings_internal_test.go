package cli

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
)

func TestInstallCommandForBlankNodes(t *testing.T) {
	type flags = map[string]string
	for want, old := range map[string]*api.SiteNodeSettings{
		"sh -":                           {VirtualIP: "192.0.2.9"}, // from the SiteSettings, which come with the apps
		"sh -s - server --vip=192.0.2.9": {VirtualIP: "192.0.2.9", Flags: flags{"vip": "auto"}},
		"sh -s - server --vip=auto":      {Flags: flags{"vip": "auto", "kubelet-arg": "x"}},
		"sh -s - server --service-cidr=10.9.0.0/16 '--hub-allow=shell,localhost:*'": {Flags: flags{"service-cidr": "10.9.0.0/16", "hub-allow": "shell,localhost:*"}},
	} {
		if got := installerCall(forBlankNodes(old)); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestASettingStaysOneWordForTheShell(t *testing.T) {
	const value = `it's $HOME; * "x"`
	words := serverFlags(&api.SiteNodeSettings{Flags: map[string]string{"cluster-domain": value + "\n\x1b"}})
	out, err := exec.CommandContext(t.Context(), "sh", "-c", `printf '[%s]'`+words).Output()
	if want := "[--cluster-domain=" + value + "]"; err != nil || string(out) != want {
		t.Errorf("the shell reads %s, %v; want %s", out, err, want)
	}
}

func TestTheResultOfARestoreSaysWhatWasTried(t *testing.T) {
	for want, r := range map[string]hubapi.Recovery{
		"No sale was tried: the site's atoll is too old": {},
		"No sale was tried: the site declares no":        {Trade: &api.SiteTrade{State: wire.CanTrade}},
		"2 trade checks passed.\nAt risk: n3 is down":    {Trade: &api.SiteTrade{State: wire.AtRisk, Checks: 2, Text: "n3 is down"}},
		"at the last healthy one: till":                  {Behind: "till"},
		"Warning: another address.":                      {Warnings: []string{"another address"}},
	} {
		var out strings.Builder
		if err := printRecovery(&out, r); err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("no %q in\n%s%v", want, &out, err)
		}
	}
}
