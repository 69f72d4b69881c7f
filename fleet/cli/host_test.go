package cli_test

import (
	"strings"
	"testing"
)

func TestHostUpdateRefusesUnclearRequests(t *testing.T) {
	t.Setenv("ATOLL_REASON", "")
	t.Setenv("ATOLL_FLEET_KUBECONFIG", t.TempDir()+"/none")
	for flags, want := range map[string]string{
		"--reason x":                       "which sites",
		"--reason x --sites=":              "which sites",
		"--reason x --all --site a":        "which sites",
		"--reason x --all store-1":         "which sites",
		"--reason x --site a --sites b=c":  "which sites",
		"--reason x --sites a=(":           "read --sites",
		"--reason x --site a --at-once -1": "negative",
		"--site a":                         "needs a reason",
	} {
		if code, _, errs := call(t, strings.Fields("fleet host update --yes "+flags)...); code != 2 || !strings.Contains(errs, want) {
			t.Errorf("%s: exit code %d, %s", flags, code, errs)
		}
	}
}
