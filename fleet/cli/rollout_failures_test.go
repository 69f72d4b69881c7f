package cli_test

import (
	"strings"
	"testing"
)

func TestRolloutShowWithoutItsFailures(t *testing.T) {
	kubeconfig, _ := rolloutHub(t, map[string]string{"r-000002": "Halted"})
	for format, want := range map[string]string{"table": "WAVE", "json": `"kind": "Rollout"`} {
		code, out, errs := call(t, "fleet", "rollout", "show", "r-000002", "-o", format, "--kubeconfig", kubeconfig)
		if code != 0 || !strings.Contains(out, want) || !strings.Contains(errs, "Warning: failures and images are not shown") {
			t.Errorf("%s: code %d\n%s%s", format, code, out, errs)
		}
	}
}
