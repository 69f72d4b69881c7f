package upgrade_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/upgrade"
	"github.com/atollhq/atoll/pkg/upgrade/frame"
)

// program is a shell script that says a version.
func program(version string) string {
	return "#!/bin/sh\necho atoll " + version + "\necho k8s.io/kubernetes v1\n"
}

func slot(t *testing.T) upgrade.Slot {
	t.Helper()
	s := upgrade.Slot{Dir: filepath.Join(t.TempDir(), "upgrade"), Exe: filepath.Join(t.TempDir(), "atoll")}
	if err := os.WriteFile(s.Exe, []byte(program("v1")), 0o755); err != nil {
		t.Fatal(err)
	}
	return s
}

func wantProgram(t *testing.T, s upgrade.Slot, version string, state upgrade.State) {
	t.Helper()
	text, err := os.ReadFile(s.Exe)
	r, e := s.Read()
	if err != nil || e != nil || string(text) != program(version) || r.State != state {
		t.Errorf("the program is %q, the record %+v (%v, %v); want %s, %s", text, r, err, e, version, state)
	}
}

func begin(t *testing.T, s upgrade.Slot) {
	t.Helper()
	p, err := s.Stage(t.Context(), strings.NewReader(program("v2")), "")
	if err != nil || p.Version != "atoll v2" {
		t.Fatalf("staged: %+v, %v", p, err)
	}
	if err := s.Begin(p, "", time.Now()); !errors.Is(err, upgrade.ErrRestart) {
		t.Fatal(err)
	}
}

// full is a disk without room for a record.
func full(string, []byte, fs.FileMode) error { return syscall.ENOSPC }

func wantStart(t *testing.T, s upgrade.Slot, want upgrade.Start) {
	t.Helper()
	if got, err := s.Starting(); got != want || err != nil {
		t.Errorf("a start: %q, %v; want %q", got, err, want)
	}
}

// asNext is the slot as the program on trial sees it.
func asNext(s upgrade.Slot) upgrade.Slot {
	return upgrade.Slot{Dir: s.Dir, Exe: upgrade.ExeOf(s.Next()), Running: s.Next(), Write: s.Write}
}

func TestUpgrade(t *testing.T) {
	t.Run("a new program that works takes its place", func(t *testing.T) {
		s := slot(t)
		wantStart(t, s, upgrade.AsEver)
		begin(t, s)
		wantProgram(t, s, "v1", upgrade.Trying)
		wantStart(t, s, upgrade.Become)
		wantStart(t, asNext(s), upgrade.Trial)
		if err := asNext(s).Works(); err != nil {
			t.Fatal(err)
		}
		wantProgram(t, s, "v2", upgrade.Done)
		wantStart(t, s, upgrade.AsEver)
	})
	t.Run("the same program again is no upgrade", func(t *testing.T) {
		s := slot(t)
		p, err := s.Stage(t.Context(), strings.NewReader(program("v1")), "")
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Begin(p, "", time.Now()); err != nil {
			t.Errorf("begun: %v", err)
		}
	})
	t.Run("somebody has put the new one into the file already", func(t *testing.T) {
		s := slot(t)
		s.Running = filepath.Join(t.TempDir(), "running")
		if err := errors.Join(os.WriteFile(s.Running, []byte(program("v1")), 0o755), os.WriteFile(s.Exe, []byte(program("v2")), 0o755)); err != nil {
			t.Fatal(err)
		}
		begin(t, s) // it is tried all the same
		wantProgram(t, s, "v1", upgrade.Trying)
	})
	t.Run("one that ends again and again is not tried again, whatever it does", func(t *testing.T) {
		s := slot(t)
		begin(t, s)
		for range 3 {
			wantStart(t, s, upgrade.Become)
		}
		wantStart(t, s, upgrade.AsEver)
		wantProgram(t, s, "v1", upgrade.Failed)
		wantStart(t, s, upgrade.AsEver)
		if _, err := os.Stat(s.Next()); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("its file is still there: %v", err)
		}
	})
	t.Run("one that does not become healthy says so", func(t *testing.T) {
		s := slot(t)
		begin(t, s)
		if err := asNext(s).Back("it was not Ready"); !errors.Is(err, upgrade.ErrRestart) {
			t.Fatal(err)
		}
		wantProgram(t, s, "v1", upgrade.Failed)
		wantStart(t, s, upgrade.AsEver)
	})
	t.Run("a record that nobody can read", func(t *testing.T) {
		s := slot(t)
		begin(t, s)
		if err := os.WriteFile(filepath.Join(s.Dir, "record.json"), []byte("\x00\x00"), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := s.Starting(); got != upgrade.AsEver || !errors.Is(err, upgrade.ErrRecord) || remedy.Of(err) == "" {
			t.Errorf("the start after it: %q, %v", got, err)
		}
		wantStart(t, s, upgrade.AsEver) // without a word
		begin(t, s)
		wantStart(t, s, upgrade.Become)
	})
	t.Run("power fails right after it took its place", func(t *testing.T) {
		s := slot(t)
		begin(t, s)
		if err := os.Rename(s.Next(), s.Exe); err != nil {
			t.Fatal(err)
		}
		wantStart(t, s, upgrade.AsEver)
		wantProgram(t, s, "v2", upgrade.Done)
	})
	t.Run("its file is lost", func(t *testing.T) {
		s := slot(t)
		begin(t, s)
		if err := os.Remove(s.Next()); err != nil {
			t.Fatal(err)
		}
		wantStart(t, s, upgrade.AsEver)
		wantProgram(t, s, "v1", upgrade.Failed)
	})
	t.Run("a download unpacks itself", func(t *testing.T) {
		s := slot(t)
		download := "#!/bin/sh\ncat >$0.new <<'END'\n" + program("v2") + "END\nchmod 755 $0.new; mv $0.new $0; exec $0 \"$@\"\n"
		p, err := s.Stage(t.Context(), strings.NewReader(download), "")
		if sum := sha256.Sum256([]byte(program("v2"))); err != nil || p.Sum != hex.EncodeToString(sum[:]) {
			t.Errorf("staged: %+v, %v", p, err)
		}
	})
	t.Run("a download that could not unpack itself is no other program", func(t *testing.T) {
		s := slot(t)
		var download bytes.Buffer // it runs from elsewhere, as on a disk that has become full
		full := program("v2")
		if err := frame.Write(&download, strings.NewReader("#!/bin/sh\necho atoll v2\nexit\n"), strings.NewReader("packed"), int64(len(full)), sha256.Sum256([]byte(full))); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Stage(t.Context(), &download, strings.Repeat("0", 64)); err == nil || errors.Is(err, upgrade.ErrNotIt) || remedy.Of(err) == "" {
			t.Errorf("staged: %v", err)
		}
	})
	t.Run("a program that is ended before it says its version is asked again, but not for ever", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := slot(t)
			const once = "#!/bin/sh\n[ -e $0.asked ] && exec echo atoll v2\n>$0.asked\nkill -9 $$\n"
			if p, err := s.Stage(t.Context(), strings.NewReader(once), ""); err != nil || p.Version != "atoll v2" {
				t.Errorf("for want of memory: %+v, %v", p, err)
			}
			if _, err := s.Stage(t.Context(), strings.NewReader("#!/bin/sh\necho illegal instruction >&2\nexit 2\n"), ""); !errors.Is(err, upgrade.ErrNotIt) || !strings.Contains(err.Error(), "illegal instruction") {
				t.Errorf("on another processor: %v", err)
			}
		})
	})
	t.Run("no version is staged for which there is no room", func(t *testing.T) {
		s := slot(t)
		if err := os.Truncate(s.Exe, 8<<40); err != nil {
			t.Skip("no file of that size here: ", err)
		}
		if _, err := s.Stage(t.Context(), strings.NewReader(program("v2")), ""); err == nil || remedy.Of(err) == "" {
			t.Errorf("staged: %v", err)
		}
	})
	t.Run("the disk gives back something else", func(t *testing.T) {
		s := slot(t)
		p, err := s.Stage(t.Context(), strings.NewReader(program("v2")), "")
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(s.Dir, "staged"), []byte(program("v3")), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := s.Begin(p, "", time.Now()); !errors.Is(err, upgrade.ErrNotIt) {
			t.Errorf("begun: %v", err)
		}
		wantProgram(t, s, "v1", "")
	})
	t.Run("the disk is full: the program of before goes on", func(t *testing.T) {
		s := slot(t)
		begin(t, s)
		s.Write = full
		for range 5 {
			if got, err := s.Starting(); got != upgrade.AsEver || !errors.Is(err, upgrade.ErrRecord) || remedy.Of(err) == "" {
				t.Errorf("a start: %q, %v", got, err)
			}
		}
		if err := asNext(s).Back("it was not Ready"); !errors.Is(err, upgrade.ErrRestart) {
			t.Errorf("a new program that does not work stays: %v", err)
		}
		if got, err := s.Starting(); got != upgrade.AsEver || !errors.Is(err, upgrade.ErrRecord) {
			t.Errorf("a start without the new program: %q, %v", got, err)
		}
		s.Write = nil // there is room again
		wantStart(t, s, upgrade.AsEver)
		wantProgram(t, s, "v1", upgrade.Failed)
	})
	t.Run("a program whose SHA-256 is known is not read once more", func(t *testing.T) {
		s := slot(t)
		s.Own = func() (string, error) { return "known", nil }
		begin(t, s)
		if r, err := s.Read(); err != nil || r.From != "known" {
			t.Errorf("the record: %+v, %v", r, err)
		}
		wantStart(t, s, upgrade.Become)
	})
	t.Run("what is no atoll is not staged", func(t *testing.T) {
		s := slot(t)
		for name, text := range map[string]string{"other program": "#!/bin/sh\necho hello\n", "no program": "hello"} {
			if _, err := s.Stage(t.Context(), strings.NewReader(text), ""); !errors.Is(err, upgrade.ErrNotIt) {
				t.Errorf("%s: %v", name, err)
			}
		}
		if _, err := s.Stage(t.Context(), strings.NewReader(program("v2")), "00ff"); !errors.Is(err, upgrade.ErrNotIt) {
			t.Errorf("one that is not the one that was announced: %v", err)
		}
		if _, err := os.Stat(filepath.Join(s.Dir, "staged")); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("something was staged: %v", err)
		}
	})
}

// A program that hangs is ended, also when the disk is full; one whose trial is over is left alone.
func TestGuard(t *testing.T) {
	for _, row := range []struct {
		name  string
		write func(string, []byte, fs.FileMode) error
		state upgrade.State
	}{{"it hangs", nil, upgrade.Failed}, {"it hangs on a full disk", full, upgrade.Trying}} {
		t.Run(row.name, func(t *testing.T) {
			s := slot(t)
			begin(t, s)
			hangs := exec.Command("sleep", "60")
			if err := hangs.Start(); err != nil {
				t.Fatal(err)
			}
			s.Write = row.write
			if err := s.Guard(hangs.Process.Pid, 10*time.Millisecond); (err != nil) != (row.write != nil) {
				t.Errorf("the guard: %v", err)
			}
			_ = hangs.Process.Signal(syscall.SIGTERM) // so that the test ends
			if err := hangs.Wait(); err == nil || !strings.Contains(err.Error(), "killed") {
				t.Errorf("it ended with %v", err)
			}
			wantProgram(t, s, "v1", row.state)
		})
	}
	s := slot(t)
	begin(t, s)
	if err := s.End(upgrade.Done, ""); err != nil {
		t.Fatal(err)
	}
	if err := s.Guard(os.Getpid(), time.Minute); err != nil { // this process would not come back
		t.Error(err)
	}
}

// TestPowerCutLeavesNoCopies: each has the size of the program.
func TestPowerCutLeavesNoCopies(t *testing.T) {
	s := slot(t)
	begin(t, s)
	for _, pattern := range []string{filepath.Join(s.Dir, ".staged-*"), filepath.Join(s.Dir, "..staged-1.unpacking-*"), filepath.Join(s.Dir, ".atoll-*"), filepath.Join(filepath.Dir(s.Exe), ".atoll-*")} {
		file, err := os.CreateTemp(filepath.Dir(pattern), filepath.Base(pattern)) // as the program names them
		if err != nil {
			t.Fatal(err)
		}
		if err := file.Close(); err != nil {
			t.Fatal(err)
		}
		defer func() {
			if _, err := os.Stat(file.Name()); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("%s is left: %v", file.Name(), err)
			}
		}()
	}
	installer := filepath.Join(filepath.Dir(s.Exe), ".atoll-install.Ab12Cd")
	if err := os.Mkdir(installer, 0o700); err != nil {
		t.Fatal(err)
	}
	wantStart(t, s, upgrade.Become)
	if _, err := os.Stat(installer); err != nil {
		t.Errorf("an installation that runs: %v", err)
	}
}
