package hostupdate_test

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/pkg/upgrade/hostupdate"
)

// hostIn returns a host as it is after a start of atoll. Its script runs in dir, and its reboot command fails.
func hostIn(dir string) *hostupdate.Host {
	return &hostupdate.Host{
		Command: "/bin/sh " + dir + "/script " + dir, StateFile: dir + "/state", LogFile: dir + "/log", RebootFile: dir + "/reboot",
		Boot: hostupdate.Boot, RebootCommand: func() ([]string, error) { return []string{"/bin/false"}, nil }, Log: slog.New(slog.DiscardHandler),
	}
}

func scriptDir(t *testing.T, script string) string {
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "script"), []byte("cd $1; printf x >>runs; "+script), 0o600))
	return dir
}

func complete(t *testing.T, h *hostupdate.Host, r hostupdate.Request) (s hostupdate.Status) {
	for range loop.NowAndEvery(t.Context(), 5*time.Millisecond) {
		if s = h.Do(t.Context(), r); !s.Running && !s.Rebooting {
			break
		}
	}
	return s
}

func TestTheCommandRunsOnceAcrossRestarts(t *testing.T) {
	dir, run := scriptDir(t, "until [ -e go ]; do sleep 0.01; done; : >reboot"), hostupdate.Request{ID: "1", Run: true}
	h := hostIn(dir)
	h.Do(t.Context(), run)
	if s := hostIn(dir).Do(t.Context(), run); !s.Running {
		t.Errorf("a restarted node misses the running command: %+v", s)
	}
	must(t, os.WriteFile(dir+"/go", nil, 0o600))
	complete(t, h, run)
	s := complete(t, hostIn(dir), run)
	if runs, err := os.ReadFile(dir + "/runs"); string(runs) != "x" || !s.Done || !s.RebootPending {
		t.Errorf("%+v after the runs %q, %v", s, runs, err)
	}
	if late := h.Do(t.Context(), hostupdate.Request{ID: "1", Reboot: "an earlier boot"}); late.Rebooting {
		t.Error("a late request reboots the host")
	}
	if s = complete(t, h, hostupdate.Request{ID: "1", Reboot: s.Boot}); !strings.Contains(s.Failure, "/bin/false: exit status 1") {
		t.Errorf("a failed reboot: %+v", s)
	}
}

func TestFailedAndInterruptedCommands(t *testing.T) {
	t.Setenv("ATOLL_TOKEN", "secret")
	for state, want := range map[string]string{
		`{"id":"1","number":1}`: "exit status 7: token=.", `{"id":"1","number":2}`: "interrupted 2 times",
		`{"id":"0","number":2,"failure":"old"}`: "exit status 7", `{`: "delete the file",
	} {
		dir := scriptDir(t, "echo token=$ATOLL_TOKEN. >&2; exit 7")
		must(t, os.WriteFile(dir+"/state", []byte(state), 0o600))
		if s := complete(t, hostIn(dir), hostupdate.Request{ID: "1", Run: true}); s.Done || !strings.Contains(s.Failure, want) {
			t.Errorf("with %s: %+v", state, s)
		}
	}
}

func TestAFallbackFailsOnlyTheUpdateThatCausedIt(t *testing.T) {
	dir := scriptDir(t, "true")
	boot := func(id string) *hostupdate.Host {
		h := hostIn(dir)
		h.Boot, h.KernelTrialFile, h.KernelFailedFile = func() string { return id }, dir+"/trial", dir+"/failed"
		return h
	}
	complete(t, boot("old kernel"), hostupdate.Request{ID: "1", Run: true})

	must(t, os.WriteFile(dir+"/trial", nil, 0o600))
	if s := boot("trial").Do(t.Context(), hostupdate.Request{ID: "2", Run: true}); !s.Rebooting || s.Running {
		t.Errorf("during the trial: %+v", s)
	}

	must(t, os.Remove(dir+"/trial"))
	must(t, os.WriteFile(dir+"/failed", []byte("kernel 2 did not boot\n"), 0o600))
	h := boot("fallback")
	if s := h.Do(t.Context(), hostupdate.Request{ID: "1"}); s.Done || s.Failure != "kernel 2 did not boot" {
		t.Errorf("after the fallback: %+v", s)
	}
	if s := complete(t, h, hostupdate.Request{ID: "2", Run: true}); !s.Done || s.Failure != "" {
		t.Errorf("the next update: %+v", s)
	}
}
