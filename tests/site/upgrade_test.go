package site_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/pkg/upgrade"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// upgradeSite rolls another version through the boxes: pods run on, and the API takes writes all the time but for seconds. Two servers are told to do
// so at the same time, as by a tool that manages many machines.
func upgradeSite(t *testing.T, s *shop) {
	t.Helper()
	all := s.site.Nodes()
	n1 := all[0]
	before := started(t, n1)
	on(t, n1, "sh", "-c", "echo hello >/etc/other")
	if out := try(t, n1, "atoll", "upgrade", "--to", "/etc/other", "--yes"); !strings.Contains(out, "does not run as atoll") {
		t.Errorf("of what is no atoll it says: %s", out)
	}
	// Bytes behind the end of a program do not change what it does, and make it another one.
	for _, n := range all[:2] {
		on(t, n, "sh", "-c", "cp $(command -v atoll) /etc/next && echo next >>/etc/next && chmod 755 /etc/next")
	}
	next := strings.Fields(on(t, n1, "sha256sum", "/etc/next"))[0]
	longest := make(chan time.Duration, 1)
	ctx, stop := context.WithCancel(t.Context())
	go func() { longest <- s.longestPause(ctx, all) }()
	within := within(t, 240*time.Second, "the upgrade")
	var g errgroup.Group
	for _, n := range all[:2] {
		g.Go(func() error {
			out, err := n.Exec(within, "sh", "-c", "atoll upgrade --to /etc/next --yes 2>&1")
			t.Logf("%s says:\n%s", n.Name(), out)
			if err == nil && !strings.Contains(out, "all 3 nodes run the new version") {
				err = errors.New("it does not say that all boxes run the new version")
			}
			return err
		})
	}
	err := g.Wait()
	stop()
	pause := <-longest
	must(t, err)
	t.Logf("the longest time without a write: %s", pause.Round(100*time.Millisecond))
	if most := patient(5 * time.Second); pause > most {
		t.Errorf("the API took no writes for %s, want at most %s on this machine", pause.Round(100*time.Millisecond), most.Round(100*time.Millisecond))
	}
	wantOneAtATime(t, all...)
	for _, n := range all {
		if sum := program(t, n); sum != next {
			t.Errorf("%s has %s, want %s", n.Name(), sum, next)
		}
	}
	s.awaitReady(t, 30*time.Second, all...)
	wantSamePods(t, n1, before)
	if out := on(t, n1, "atoll", "snapshot", "list"); !strings.Contains(out, "before-upgrade-") {
		t.Errorf("the snapshots are %s", out)
	}
}

// wantOneAtATime checks that each box began the new version after the one before had shown there that it works, by what they have written down.
func wantOneAtATime(t *testing.T, boxes ...*lab.Node) {
	t.Helper()
	type trial struct {
		box         string
		began, done time.Time
	}
	var trials []trial
	for _, n := range boxes {
		const file = "/var/lib/atoll/upgrade/record.json"
		var record upgrade.Record
		must(t, json.Unmarshal([]byte(on(t, n, "cat", file)), &record))
		done, err := strconv.ParseInt(strings.TrimSpace(on(t, n, "stat", "-c", "%Y", file)), 10, 64)
		must(t, err)
		trials = append(trials, trial{n.Name(), record.Began, time.Unix(done, 0)})
	}
	slices.SortFunc(trials, func(a, b trial) int { return a.began.Compare(b.began) })
	for i, now := range trials[1:] {
		if before := trials[i]; now.began.Before(before.done) {
			t.Errorf("%s began at %s, and %s was on trial until %s", now.box, now.began, before.box, before.done)
		}
	}
}

// shopWithNext is a site of three with small disks, and another version on its first box, as /etc/next.
func shopWithNext(t *testing.T) *shop {
	t.Helper()
	s := newShop(t, 3, lab.Options{DiskMB: 4000, Images: []string{}})
	all := s.site.Nodes()
	s.start(t, all...)
	s.awaitReady(t, 90*time.Second, all...)
	s.awaitVoters(t, 20*time.Second, all[0], "n1", "n2", "n3")
	on(t, all[0], "sh", "-c", "cp $(command -v atoll) /etc/next && echo next >>/etc/next && chmod 755 /etc/next")
	return s
}

// A disk that hangs delays an upgrade, and harms no box.
func TestUpgradeOnASlowDisk(t *testing.T) {
	tier.Soak(t, 2*time.Minute)
	s := shopWithNext(t)
	all := s.site.Nodes()
	n1, n3 := all[0], all[2]
	within := within(t, 300*time.Second, "the upgrade")
	var out string
	var g errgroup.Group
	g.Go(func() (err error) {
		out, err = n1.Exec(within, "sh", "-c", "atoll upgrade --to /etc/next --yes 2>&1")
		return err
	})
	t.Cleanup(func() { _ = n3.ResumeDisk() }) // nothing that waits for a stalled disk can be ended
	_, err := n3.Exec(within, "sh", "-c", "cd /var/lib/atoll; until ls upgrade/.staged-*; do usleep 20000; done 2>/dev/null")
	must(t, err)
	must(t, n3.StallDisk())
	sleep(t, 20*time.Second)
	must(t, n3.ResumeDisk())
	err = g.Wait()
	t.Logf("it says:\n%s", out)
	must(t, err)
	s.awaitReady(t, 60*time.Second, all...)
}

// A disk that becomes full while a box starts as the new version ends the upgrade soon: the box goes on as before, and the command says why.
func TestUpgradeOnAFullDisk(t *testing.T) {
	tier.Soak(t, 2*time.Minute)
	s := shopWithNext(t)
	all := s.site.Nodes()
	n1, n3 := all[0], all[2]
	sum := program(t, n3)
	within := within(t, 240*time.Second, "the upgrade")
	ended := make(chan string, 1)
	go func() {
		out, err := n1.Exec(within, "sh", "-c", "atoll upgrade --to /etc/next --yes 2>&1")
		ended <- fmt.Sprintf("%s%v", out, err)
	}()
	_, err := n3.Exec(within, "sh", "-c", "until grep -q trying /var/lib/atoll/upgrade/record.json; do usleep 20000; done 2>/dev/null")
	must(t, err)
	must(t, n3.FillDisk())
	began := time.Now()
	out := <-ended
	took := time.Since(began)
	t.Logf("%s after the disk was full it has said:\n%s", took.Round(100*time.Millisecond), out)
	if most := patient(60 * time.Second); took > most || !strings.Contains(out, "back on the one before") || !strings.Contains(out, "full") {
		t.Errorf("it took %s, want at most %s, and the reason", took, most)
	}
	if now := program(t, n3); now != sum {
		t.Errorf("%s has another program", n3.Name())
	}
	must(t, n3.EmptyDisk())
	s.awaitReady(t, 60*time.Second, all...)
	if left := try(t, n3, "sh", "-c", "ls $(command -v atoll).next"); !strings.Contains(left, "No such file") {
		t.Errorf("the new version is still there: %s", left)
	}
}

// program is the SHA-256 of what the init system of a box starts.
func program(t *testing.T, n *lab.Node) string {
	t.Helper()
	return strings.Fields(on(t, n, "sh", "-c", "sha256sum $(command -v atoll)"))[0]
}

// started tells since when the pods of web run.
func started(t *testing.T, n *lab.Node) string {
	t.Helper()
	return try(t, n, "atoll", "kubectl", "get", "pods", "-l", "app=web", "-o", `jsonpath={range .items[*]}{.metadata.name} {.status.containerStatuses[0].state.running.startedAt}{"\n"}{end}`)
}

// wantSamePods checks that the pods of web run on.
func wantSamePods(t *testing.T, n *lab.Node, before string) {
	t.Helper()
	if after := started(t, n); after != before || after == "" {
		t.Errorf("pods were started again: %s, before %s", after, before)
	}
}

// badVersion builds a program that can say its version, and does not run a node.
func badVersion(t *testing.T, hangs string) []byte {
	t.Helper()
	file := filepath.Join(t.TempDir(), "atoll")
	build := exec.CommandContext(t.Context(), "go", "build", "-trimpath", "-buildvcs=false", "-ldflags", "-s -w -X main.hangs="+hangs, "-o", file, "./badversion")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build a bad version: %v: %s", err, out)
	}
	program, err := os.ReadFile(file)
	must(t, err)
	return program
}

// refuseVersion offers a bad version to the site. The first box tries it and goes on with the one before; the other two are not touched, and pods run on.
func refuseVersion(t *testing.T, s *shop, bad []byte, why string, d time.Duration) {
	t.Helper()
	all := s.site.Nodes()
	n1 := all[0]
	pods, sum := started(t, n1), program(t, n1)
	processes := func() map[string]int {
		out := map[string]int{}
		for _, n := range all {
			status, err := n.Status(within(t, 10*time.Second, "looking at a box"))
			must(t, err)
			out[n.Hostname()] = status.PID
		}
		return out
	}
	before := processes()
	_, err := n1.ExecInput(within(t, 30*time.Second, "writing a file"), bad, "sh", "-c", "cat >/etc/bad && chmod 755 /etc/bad")
	must(t, err)
	began := time.Now()
	out, err := n1.Exec(within(t, d, "the upgrade"), "sh", "-c", "atoll upgrade --to /etc/bad --yes 2>&1")
	t.Logf("after %s it says:\n%s", time.Since(began).Round(100*time.Millisecond), out)
	if err == nil || !strings.Contains(out, "the node is back on the one before: "+why) || !strings.Contains(out, "no further node was touched") {
		t.Errorf("it does not say what happened (%v)", err)
	}
	s.awaitReady(t, 60*time.Second, all...)
	changed := 0
	for name, pid := range processes() {
		if pid != before[name] {
			changed++
		}
	}
	if changed != 1 {
		t.Errorf("%d boxes were started again, want one", changed)
	}
	for _, n := range all {
		if now := program(t, n); now != sum {
			t.Errorf("%s has another program: %s, before %s", n.Name(), now, sum)
		}
	}
	wantSamePods(t, n1, pods)
}

// longestPause writes to the API, on whichever box takes it, until ctx ends, and returns the longest time between two writes.
func (s *shop) longestPause(ctx context.Context, boxes []*lab.Node) (longest time.Duration) {
	last := time.Now()
	for i := 0; ctx.Err() == nil; i++ {
		n := boxes[i%len(boxes)]
		attempt, cancel := context.WithTimeout(ctx, 3*time.Second)
		_, err := n.Exec(attempt, "atoll", "kubectl", "annotate", "--overwrite", "namespace", "default", fmt.Sprintf("written=%d", i))
		cancel()
		if err == nil {
			longest = max(longest, time.Since(last))
			time.Sleep(250 * time.Millisecond) // kubectl in a tight loop takes a whole core from both labs
			last = time.Now()
		}
	}
	return max(longest, time.Since(last))
}
