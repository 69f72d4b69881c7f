package daemon_test

import (
	"testing"

	"github.com/atollhq/atoll/pkg/host/daemon"
)

func TestLastWordsAreNeverAStackFrame(t *testing.T) {
	const trace = "\n\ngoroutine 1 [running]:\nmain.main()\n\tgo.etcd.io/bbolt@v1.5.1/db.go:1293 +0x177\n"
	for output, want := range map[string]string{
		"starting\npanic: invalid page" + trace:                      "panic: invalid page",
		"unexpected fault address 0x7f\nfatal error: fault" + trace:  "fatal error: fault",
		"SIGILL: illegal instruction\nPC=0x1" + trace:                "SIGILL: illegal instruction",
		"msg=\"no panic: here\"\ncontainerd: the socket is in use\n": "containerd: the socket is in use",
		"": "",
	} {
		if got := daemon.LastWords(output); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
