package model_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
)

// bounds are the parameters that volume.pml describes.
type bounds struct {
	engines, raises, crashes, blanks, restores, alone int
}

func (b bounds) environment() []string {
	return strings.Fields(fmt.Sprintf("ENGINES=%d RAISES=%d CRASHES=%d BLANKS=%d RESTORES=%d ALONE=%d",
		b.engines, b.raises, b.crashes, b.blanks, b.restores, b.alone))
}

func TestModel(t *testing.T) {
	model, err := os.ReadFile("volume.pml")
	checktest.NoError(t, err)
	verifier := compile(t, model)

	safe := []bounds{
		{engines: 2, raises: 2},
		{engines: 3, raises: 1},
		{engines: 2, raises: 1, crashes: 1, blanks: 1},
		{engines: 2, raises: 1, crashes: 1, alone: 1},
		{engines: 2, raises: 2, restores: 1},
		{engines: 1, raises: 3, crashes: 1},
	}
	if os.Getenv("ATOLL_SOAK") != "" {
		safe = append(safe,
			bounds{engines: 2, raises: 2, crashes: 1},
			bounds{engines: 2, raises: 2, blanks: 1},
			bounds{engines: 2, raises: 2, crashes: 1, alone: 1},
			bounds{engines: 2, raises: 2, blanks: 1, restores: 1},
			bounds{engines: 2, raises: 2, restores: 1, alone: 1},
			bounds{engines: 2, raises: 1, crashes: 3},
			bounds{engines: 2, raises: 3},
			bounds{engines: 3, raises: 2},
		)
	}
	for _, b := range safe {
		t.Run("holds/"+strings.Join(b.environment(), ","), func(t *testing.T) {
			if violation := verify(t, verifier, b, "0"); violation != "" {
				t.Errorf("the protocol is unsafe: %s", violation)
			}
		})
	}

	// A model that passes without a rule either does not check that rule or does not need it.
	rules := map[string]bounds{
		"PROMISE":     {engines: 2, raises: 1},
		"ONE_SESSION": {engines: 2, raises: 1},
		"OWN_RECORD":  {engines: 2, raises: 2, blanks: 1, alone: 1},
		"STAMP":       {engines: 1, blanks: 1},
		"RESYNC":      {engines: 1, raises: 1, crashes: 1},
		"FLUSH_FIRST": {engines: 1, raises: 2},
		"DROP_LAST":   {engines: 1, raises: 1},
		"WAIT_FIRST":  {engines: 1, raises: 2},
		"UNKNOWN":     {engines: 1, raises: 2},
		"TWO_COPIES":  {engines: 1, raises: 1},
		"NEW_EPOCH":   {engines: 2, raises: 2, restores: 1},
		"UNVERIFIED":  {engines: 1, raises: 1, restores: 1},
	}
	for _, rule := range regexp.MustCompile(`(?m)^#define ([A-Z_]+) +(\d+) +/\*`).FindAllStringSubmatch(string(model), -1) {
		t.Run("fails without/"+rule[1], func(t *testing.T) {
			if verify(t, verifier, rules[rule[1]], rule[2]) == "" {
				t.Error("spin found no violation")
			}
		})
		delete(rules, rule[1])
	}
	if len(rules) > 0 {
		t.Errorf("the model lacks the rules %v", rules)
	}
}

// compile returns the path of the verifier that spin generates for the model.
func compile(t *testing.T, model []byte) string {
	for _, tool := range []string{"spin", "gcc"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skipf("needs %s: run scripts/deps build test", tool)
		}
	}
	dir := t.TempDir()
	checktest.NoError(t, os.WriteFile(filepath.Join(dir, "volume.pml"), model, 0o600))
	for _, line := range []string{"spin -a volume.pml", "gcc -O1 -w -DSAFETY -DNOREDUCE -DNOFAIR -DCOLLAPSE -DMEMLIM=2000 -o pan pan.c"} {
		args := strings.Fields(line)
		cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", line, err, out)
		}
	}
	return filepath.Join(dir, "pan")
}

// verify searches all states within the bounds and returns the violated assertion, if there is one.
func verify(t *testing.T, verifier string, b bounds, without string) string {
	cmd := exec.CommandContext(t.Context(), verifier, "-E", "-n", "-w22", "-m1000")
	cmd.Dir, cmd.Env = filepath.Dir(verifier), append(b.environment(), "WITHOUT="+without)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if violation := regexp.MustCompile(`assertion violated.*`).Find(out); violation != nil {
		t.Logf("%s", violation)
		return string(violation)
	}
	if !strings.Contains(string(out), "errors: 0") || regexp.MustCompile(`not completed|too small|MEMLIM`).Match(out) {
		t.Fatalf("the search is incomplete:\n%s", out)
	}
	t.Logf("%s", regexp.MustCompile(`\S+ states, stored`).Find(out))
	return ""
}
