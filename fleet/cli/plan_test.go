package cli_test

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/cli"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestFleetPlan(t *testing.T) {
	const example = "../../manifests/examples/fleet"
	run := func(args ...string) (code int, out, errs string) {
		var o, e bytes.Buffer
		code = cli.Main(t.Context(), cli.Streams{Out: &o, Err: &e}, append([]string{"atoll", "fleet", "plan"}, args...))
		return code, o.String(), e.String()
	}
	changed := t.TempDir()
	checktest.NoError(t, os.CopyFS(changed, os.DirFS(example)))
	deployment := filepath.Join(changed, "apps", "pos", "base", "deployment.yaml")
	text, err := os.ReadFile(deployment)
	checktest.NoError(t, err)
	write := func(from, to string) {
		checktest.NoError(t, os.WriteFile(deployment, []byte(strings.Replace(string(text), from, to, 1)), 0o600))
	}
	if code, out, errs := run(example); code != 0 || !strings.Contains(out, "3 of 3 sites get something new") {
		t.Errorf("exit %d\n%s%s", code, out, errs)
	}
	write("2026.11", "2026.12")
	if code, out, errs := run("--against", example, changed); code != 0 || !strings.Contains(out, "+0 ~1 -0") {
		t.Errorf("exit %d\n%s%s", code, out, errs)
	}
	write("replicas:", "replicsa:")
	if code, out, _ := run(changed); code != 3 || !strings.Contains(out, "apps/pos/base/deployment.yaml:6: spec.replicsa: there is no such key\n  try: did you mean replicas?") {
		t.Errorf("exit %d\n%s", code, out)
	}
	code, out, _ := run("-o", "json", changed)
	var found struct {
		Findings []struct {
			File string
			Line int
		}
	}
	if err := json.Unmarshal([]byte(out), &found); code != 3 || err != nil || len(found.Findings) != 1 || found.Findings[0].Line != 6 {
		t.Errorf("exit %d, %v\n%s", code, err, out)
	}
	if code, _, errs := run("/nowhere"); code != 2 || !strings.Contains(errs, "Try:   name the folder that holds fleet.yaml") {
		t.Errorf("exit %d\n%s", code, errs)
	}
}

func TestPlanWithoutSites(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "fleet")
	var out bytes.Buffer
	for _, command := range []string{"init", "plan"} {
		if code := cli.Main(t.Context(), cli.Streams{Out: &out, Err: &out}, []string{"atoll", "fleet", command, dir}); code != 0 {
			t.Fatalf("%s: exit %d\n%s", command, code, &out)
		}
	}
	if !strings.Contains(out.String(), "No problems found. The repository declares no site") {
		t.Errorf("the empty plan is not explained:\n%s", &out)
	}
}

func TestPlanOfOneSite(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) {
		t.Helper()
		checktest.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		checktest.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	write("fleet.yaml", "fleet: 1\n")
	write("sites/oslo.yaml", "site: oslo\n")
	write("pos/app.yaml", "{}\n")
	write("pos/map.yaml", "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a, namespace: default}\n")
	if _, out, errs := call(t, "fleet", "plan", dir); !strings.Contains(out, "1 of 1 site gets something new") {
		t.Errorf("%s%s", out, errs)
	}
	write("pos/app.yaml", "colour: red\n")
	if _, out, errs := call(t, "fleet", "plan", dir); !strings.Contains(errs, "1 problem in") {
		t.Errorf("%s%s", out, errs)
	}
}
