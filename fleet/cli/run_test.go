package cli_test

import (
	"strings"
	"testing"
)

func TestRunRefusesUnclearRequests(t *testing.T) {
	t.Setenv("ATOLL_FLEET_KUBECONFIG", t.TempDir()+"/none")
	for flags, want := range map[string]string{
		"--all":                         "needs a Job",
		"-f -":                          "which sites",
		"-f - --sites=":                 "which sites",
		"-f - --all --site a":           "which sites",
		"-f - --site a --sites b=c":     "which sites",
		"-f - --all --any 0":            "less than 1",
		"-f - --all --wait --detach":    "contradicts",
		"job.yaml --sites region=south": "-f FILE",
		"show":                          "name one run",
	} {
		if code, _, errs := call(t, strings.Fields("fleet run "+flags)...); code != 2 || !strings.Contains(errs, want) {
			t.Errorf("%s: exit code %d, %s", flags, code, errs)
		}
	}
}
