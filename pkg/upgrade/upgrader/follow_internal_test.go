package upgrader

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/upgrade"
)

// An agent runs the binary that its Node object requests and publishes the result. It retries a failed upgrade only for
// a new request.
func TestAgentFollowsUpgradeRequests(t *testing.T) {
	u := upgradable(t, "v1")
	const now, next = "#!/bin/sh\necho atoll v1\n", "#!/bin/sh\necho atoll v2\n"
	file := filepath.Join(t.TempDir(), "next")
	checktest.NoError(t, os.WriteFile(file, []byte(next), 0o755))
	want, err := upgrade.Sum(file)
	checktest.NoError(t, err)
	offered, fetched := now, 0
	f := &follower{upgrader: u, fetch: func(ctx context.Context, _ string, take func(context.Context, io.Reader) error) error {
		fetched++
		if offered == "" {
			return errors.New("no server answers")
		}
		return take(ctx, strings.NewReader(offered))
	}}
	answer := ""
	step := func(what, request, wantAnswer string, fails bool, fetches int) {
		t.Helper()
		got, err := f.follow(t.Context(), request, answer)
		if got != "" {
			answer = got
		}
		if !strings.Contains(got, wantAnswer) || (wantAnswer == "") != (got == "") || (err != nil) != fails || fetched != fetches {
			t.Errorf("%s: it says %q, %v, after %d fetches", what, got, err, fetched)
		}
	}
	step("no request", "", "", false, 0)
	step("it is not what was announced", want+" 1", want+" 1 the file is not the binary", true, 1)
	f.failedAt = time.Now().Add(-2 * fetchRetry)
	step("that was the answer", want+" 1", "", false, 1)
	offered = ""
	step("asked again, no server answers", want+" 2", want+" 2 trying again: no server answers", true, 2)
	step("not again at once", want+" 2", "", false, 2)
	f.failedAt = time.Now().Add(-2 * fetchRetry)
	offered = next
	step("it is fetched", want+" 2", "", false, 3)
	select {
	case <-u.restart:
	case <-time.After(time.Minute):
		t.Fatal("the process does not start again")
	}
	if what, err := u.slot.Starting(); err != nil || what != upgrade.Become {
		t.Fatalf("the next start: %q, %v", what, err)
	}
	u = restarted(t, u)
	f.upgrader = u
	step("it is tried", want+" 2", "", false, 3)
	checktest.NoError(t, u.slot.Works())
	step("it works", want+" 2", want+" 2 done", false, 3)
	u.slot.Own = func() (string, error) { return "another", nil }
	step("a person has put another version in place", want+" 2", "", false, 3)
	u.slot.Own = nil

	checktest.NoError(t, os.WriteFile(file, []byte(next+"# broken"), 0o755))
	bad, err := upgrade.Sum(file)
	checktest.NoError(t, err)
	offered = next + "# broken"
	step("another", bad+" 3", "", false, 4)
	if _, err := u.slot.Starting(); err != nil {
		t.Fatal(err)
	}
	if err := u.slot.Back("it was not healthy"); !errors.Is(err, upgrade.ErrRestart) {
		t.Fatal(err)
	}
	step("it went back", bad+" 3", bad+" 3 it was not healthy", false, 4)
	step("that was the answer, too", bad+" 3", "", false, 4)
	u = restarted(t, u)
	f.upgrader = u
	step("asked again, it is tried again", bad+" 4", "", false, 5)
}
