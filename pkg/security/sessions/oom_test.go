package sessions

import (
	"os"
	"testing"

	"github.com/atollhq/atoll/internal/contract/session"
	"github.com/atollhq/atoll/pkg/trade/oom"
)

func TestShellDoesNotInheritTheOOMScore(t *testing.T) {
	// A raised score is inherited like a lowered one, and needs no capability.
	want := "0\n"
	if oom.Set(os.Getpid(), 0) != nil {
		want = "1000\n" // a container's runtime has set a minimum
	}
	if err := oom.Set(os.Getpid(), 1000); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = oom.Set(os.Getpid(), 0) }()
	var s Service
	s.cfg.Shell = func() (string, string) { return "/bin/sh", "/" }
	out, err := s.command(session.Request{Command: "cat /proc/self/oom_score_adj"}).Output()
	if err != nil || string(out) != want {
		t.Errorf("score %q, %v", out, err)
	}
}
