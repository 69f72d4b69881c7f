package oom_test

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/atollhq/atoll/pkg/trade/oom"
)

func TestUnprotect(t *testing.T) {
	// A raised score is inherited like a lowered one, and needs no capability.
	want := "0"
	if oom.Set(os.Getpid(), 0) != nil {
		want = "1000" // a container's runtime has set a minimum; the command must still run
	}
	if err := oom.Set(os.Getpid(), 1000); err != nil || oom.Score() != 1000 {
		t.Fatalf("score %d, %v", oom.Score(), err)
	}
	for argv0, login := range map[string]string{"bash": "no", "-bash": "yes"} {
		script := `shopt -q login_shell && l=yes; echo "$1|${l:-no}|$(cat /proc/self/oom_score_adj)"`
		cmd := exec.Command("bash", "-c", script, "bash", "a $b")
		cmd.Args[0], cmd.Env = argv0, []string{"PATH=/usr/bin:/bin", "HOME=" + t.TempDir()}
		oom.Unprotect(cmd)
		if out, err := cmd.Output(); err != nil || !strings.HasSuffix(string(out), "a $b|"+login+"|"+want+"\n") {
			t.Errorf("%s printed %q, %v", argv0, out, err)
		}
	}
	missing := exec.Command("/no/such/binary")
	oom.Unprotect(missing)
	if err := missing.Start(); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("starting a missing binary: %v", err)
	}
}
