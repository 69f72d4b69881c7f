package upgrader

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/failover"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/upgrade"
	"github.com/atollhq/atoll/pkg/upgrade/rolling"
)

// A node receives another binary and exits to restart as that one.
func TestNodeIsUpgraded(t *testing.T) {
	u := upgradable(t, "v1")
	const next = "#!/bin/sh\necho atoll v2\n"
	server := httptest.NewServer(u)
	defer server.Close()
	call := func(method, path, body string, answer any) int {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), method, server.URL+path, strings.NewReader(body))
		checktest.NoError(t, err)
		response, err := server.Client().Do(r)
		checktest.NoError(t, err)
		defer response.Body.Close()
		if response.StatusCode == http.StatusOK {
			if err := json.NewDecoder(response.Body).Decode(answer); err != nil {
				t.Error(err)
			}
		}
		return response.StatusCode
	}
	ended := make(chan error, 1)
	go func() { ended <- u.Component(false).Run(t.Context(), func() {}) }()

	var binary upgrade.Program
	if code := call("PUT", rolling.Path, "hello", &binary); code != http.StatusUnprocessableEntity {
		t.Errorf("what is no atoll: %d", code)
	}
	if code := call("PUT", rolling.Path, next, &binary); code != http.StatusOK || binary.Version != "atoll v2" {
		t.Fatalf("staged: %d %+v", code, binary)
	}
	if code := call("PUT", rolling.Path+"?sum="+strings.Repeat("0", 64), next, &binary); code != http.StatusUnprocessableEntity {
		t.Errorf("another one than was announced: %d", code)
	}
	var now rolling.Status
	if code := call("POST", rolling.Path, "", &now); code != http.StatusOK || now.State != upgrade.Trying || now.To != binary.Sum || !now.Healthy {
		t.Errorf("begun: %d %+v", code, now)
	}
	select {
	case err := <-ended:
		if !errors.Is(err, upgrade.ErrRestart) {
			t.Errorf("it ended with %v", err)
		}
	case <-time.After(time.Minute):
		t.Error("the process does not end")
	}
	if text, err := os.ReadFile(u.slot.Next()); err != nil || string(text) != next {
		t.Errorf("the binary to try is %q, %v", text, err)
	}
}

// upgraded returns a node that has upgraded from v1 to a version that works.
func upgraded(t *testing.T) *Upgrader {
	t.Helper()
	u := upgradable(t, "v1")
	begun(t, u)
	u = restarted(t, u)
	if what, err := u.slot.Starting(); err != nil || what != upgrade.Become {
		t.Fatalf("the start: %q, %v", what, err)
	}
	checktest.NoError(t, u.slot.Works())
	return u
}

// Returning to the previous version needs no upload.
func TestNodeGoesBackToTheVersionBefore(t *testing.T) {
	u := upgraded(t)
	now, err := u.status()
	if err != nil || now.Kept != now.From || now.Kept == now.Running {
		t.Fatalf("it has %+v, %v", now, err)
	}
	checktest.NoError(t, u.begin(t.Context(), now.Kept, ""))
	if text, err := os.ReadFile(u.slot.Next()); err != nil || !strings.Contains(string(text), "atoll v1") {
		t.Errorf("the binary to try is %q, %v", text, err)
	}
}

// Power fails during a downgrade, after the copy of the previous binary was replaced. It is uploaded again.
func TestVersionBeforeIsLost(t *testing.T) {
	u := upgraded(t)
	v1, err := os.ReadFile(u.slot.Previous())
	checktest.NoError(t, err)
	checktest.NoError(t, errors.Join(os.Remove(u.slot.Previous()), os.Link(u.slot.Exe, u.slot.Previous())))
	now, err := u.status()
	if err != nil || now.Kept == "" {
		t.Fatalf("it has %+v, %v", now, err)
	}
	before := now.Kept
	if err := u.begin(t.Context(), before, ""); !errors.Is(err, errLater) {
		t.Errorf("back to what is not there: %v", err)
	}
	if now, err := u.status(); err != nil || now.Kept != "" {
		t.Errorf("it says that it has %s, %v", now.Kept, err)
	}
	if _, err := u.stage(t.Context(), bytes.NewReader(v1), before); err != nil {
		t.Fatal(err)
	}
	if err := u.begin(t.Context(), before, ""); err != nil {
		t.Error(err)
	}
}

// A damaged upgrade record does not stop the node from starting, and is reported.
func TestStartWithDamagedUpgradeRecord(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "upgrade", "record.json")
	checktest.NoError(t, errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte("{"), 0o600)))
	u, err := New(dir, func() string { return "" })
	checktest.NoError(t, err)
	if onTrial, err := u.Start(t.Context(), slog.New(slog.DiscardHandler)); onTrial || err != nil {
		t.Errorf("the start: %v, %v", onTrial, err)
	}
	if p := u.Problems(); len(p) != 1 || remedy.Of(p[0]) == "" {
		t.Errorf("the status says %v", p)
	}
	if now, err := u.status(); err != nil || now.State != "" {
		t.Errorf("the upgrade status is %+v, %v", now, err)
	}
}

// On a full disk the previous version keeps running, reports it, and records the result once there is space.
func TestStartOnAFullDisk(t *testing.T) {
	u := upgradable(t, "v1")
	begun(t, u)
	u = restarted(t, u)
	u.slot.Write = func(string, []byte, fs.FileMode) error { return syscall.ENOSPC }
	if onTrial, err := u.Start(t.Context(), slog.New(slog.DiscardHandler)); onTrial || err != nil {
		t.Fatalf("the start: %v, %v", onTrial, err)
	}
	if now, err := u.status(); err != nil || now.State != upgrade.Failed || !strings.Contains(now.Why, "no space left") {
		t.Errorf("the upgrade status is %+v, %v", now, err)
	}
	if p := u.Problems(); len(p) != 1 || remedy.Of(p[0]) == "" || u.repairRecord() {
		t.Errorf("the status says %v", p)
	}
	u.slot.Write = nil
	if r, err := u.slot.Read(); !u.repairRecord() || err != nil || r.State != upgrade.Trying {
		t.Errorf("the record before there was room: %+v, %v", r, err)
	}
	if r, err := u.slot.Read(); err != nil || r.State != upgrade.Failed || len(u.Problems()) != 0 {
		t.Errorf("the record when there is room again: %+v, %v; problems %v", r, err, u.Problems())
	}
}

// A disk that fills up ends the trial immediately and permanently.
func TestTrialOnAFullDisk(t *testing.T) {
	u := upgradable(t, "v1")
	begun(t, u)
	u = restarted(t, u)
	if what, err := u.slot.Starting(); err != nil || what != upgrade.Become {
		t.Fatalf("the start: %q, %v", what, err)
	}
	const full = "the disk of /var/lib/atoll is full"
	u.failure, u.diskFailure = func() string { return full }, func() string { return full }
	u.slot.Write = func(string, []byte, fs.FileMode) error { return syscall.ENOSPC }
	began := time.Now()
	if err := u.Component(true).Run(t.Context(), func() {}); !errors.Is(err, upgrade.ErrRestart) || time.Since(began) > trialTimeout/4 {
		t.Errorf("after %s the trial ends with %v", time.Since(began), err)
	}
	u.slot.Write = nil // the files of the new binary are gone with it
	if what, err := u.slot.Starting(); err != nil || what != upgrade.AsEver {
		t.Errorf("the start after it: %q, %v", what, err)
	}
}

// Servers that are asked to upgrade together do so in turn, and none does while another is unhealthy.
func TestOneServerAtATime(t *testing.T) {
	site := fakeSite{}
	for _, name := range []string{"n1", "n2", "n3"} {
		u := upgradable(t, "v1")
		u.peers, u.servers = fakePeer{name, site}, site.servers(name)
		if _, err := u.stage(t.Context(), strings.NewReader("#!/bin/sh\necho atoll v2\n"), ""); err != nil {
			t.Fatal(err)
		}
		site[name] = u
	}
	var wg sync.WaitGroup
	var begun atomic.Int32
	for _, u := range site {
		wg.Go(func() {
			for tries := 0; tries < 10; time.Sleep(rand.N(5 * time.Millisecond)) {
				if begun.Load() > 0 {
					tries++ // a second one would begin now, if ever
				}
				if err := u.begin(t.Context(), "", ""); err == nil {
					begun.Add(1)
				} else if !errors.Is(err, errLater) {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	if n := begun.Load(); n != 1 {
		t.Fatalf("%d of 3 servers have begun another version", n)
	}
	for name, u := range site { // the first works by now, and the others are free
		if now, err := u.status(); err != nil || now.State != upgrade.Trying {
			continue
		}
		checktest.NoError(t, u.slot.End(upgrade.Done, ""))
		site[name] = restarted(t, u)
	}
	site["n3"].failure = func() string { return "the node is not Ready" }
	for _, name := range []string{"n1", "n2"} {
		if err := site[name].begin(t.Context(), "", ""); !errors.Is(err, errLater) {
			t.Errorf("%s has begun another version while n3 is unhealthy: %v", name, err)
		}
	}
}

// upgradable returns a node that runs this version and has no peers.
func upgradable(t *testing.T, version string) *Upgrader {
	t.Helper()
	u, err := New(t.TempDir(), func() string { return "" })
	checktest.NoError(t, err)
	u.slot.Exe, u.slot.Running, u.slot.Own = filepath.Join(t.TempDir(), "atoll"), "", nil
	checktest.NoError(t, os.WriteFile(u.slot.Exe, []byte("#!/bin/sh\necho atoll "+version+"\n"), 0o755))
	return u
}

// restarted returns the node after a restart of its process.
func restarted(t *testing.T, before *Upgrader) *Upgrader {
	t.Helper()
	u := upgradable(t, "")
	u.slot, u.peers, u.servers = before.slot, before.peers, before.servers
	return u
}

// begun starts an upgrade to v2.
func begun(t *testing.T, u *Upgrader) {
	t.Helper()
	if _, err := u.stage(t.Context(), strings.NewReader("#!/bin/sh\necho atoll v2\n"), ""); err != nil {
		t.Fatal(err)
	}
	checktest.NoError(t, u.begin(t.Context(), "", ""))
}

// fakeSite is a set of servers that reach each other by name.
type fakeSite map[string]*Upgrader

func (s fakeSite) servers(self string) func(context.Context) ([]status.Server, error) {
	return func(context.Context) (list []status.Server, err error) {
		for name := range s {
			list = append(list, status.Server{Name: name, Box: name, Here: name == self})
		}
		return list, nil
	}
}

// RoundTrip implements http.RoundTripper.
func (s fakeSite) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	s[r.URL.Host].local.ServeHTTP(w, r)
	return w.Result(), nil
}

// fakePeer is one server of a fakeSite.
type fakePeer struct {
	name string
	site fakeSite
}

func (n fakePeer) Fingerprint() string     { return n.name }
func (n fakePeer) Client() *http.Client    { return &http.Client{Transport: n.site} }
func (n fakePeer) Transfers() *http.Client { return n.Client() }

func TestAVersionThatHangsIsGivenUpBeforeItsPodsAre(t *testing.T) {
	grace, err := time.ParseDuration(failover.Upstream().ControllerManager["node-monitor-grace-period"])
	checktest.NoError(t, err)
	const lastLease, restart = 10 * time.Second, 30 * time.Second
	if silent := lastLease + guardTimeout + restart; silent > grace {
		t.Errorf("its node is silent for %s, and loses its pods after %s", silent, grace)
	}
}

func TestNoRestartWithoutTheTurn(t *testing.T) {
	u := upgraded(t)
	u.TakeTurn = func(context.Context) error { return errors.New("n2 reboots") }
	kept := checktest.Must(u.status()).Kept
	if err := u.begin(t.Context(), kept, ""); !errors.Is(err, errLater) || u.Upgrading() {
		t.Errorf("during a reboot: %v", err)
	}
	u.TakeTurn = func(context.Context) error { return nil }
	if err := u.begin(t.Context(), kept, ""); err != nil || !u.Upgrading() {
		t.Errorf("with the turn: %v", err)
	}
}
