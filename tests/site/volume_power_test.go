package site_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/database"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// Settings of TestVolumePowerCuts.
const (
	envWriterCuts    = "ATOLL_WRITER_CUTS"    // when unset 2, and 200 with ATOLL_SOAK
	envSiteCuts      = "ATOLL_SITE_CUTS"      // of all three nodes; when unset 1, and 50 with ATOLL_SOAK
	envFailoverEvery = "ATOLL_FAILOVER_EVERY" // in one of so many cuts the writer stays off; when unset 10
	envCutsUntil     = "ATOLL_CUTS_UNTIL"     // an RFC 3339 time after which no cut begins
)

// cutTally counts the cuts that were survived.
type cutTally struct {
	writer, site              int
	restarts, failovers, boot []time.Duration // from the cut until all databases commit
}

// No acknowledged commit is lost when the writer or all three nodes lose power, and the file systems stay clean.
func TestVolumePowerCuts(t *testing.T) {
	tier.Full(t, 4*time.Minute)
	writerCuts, siteCuts := count(t, envWriterCuts, 2, 200), count(t, envSiteCuts, 1, 50)
	failoverEvery := max(1, count(t, envFailoverEvery, 10, 10))
	var until time.Time
	if text := os.Getenv(envCutsUntil); text != "" {
		must(t, until.UnmarshalText([]byte(text)))
	}
	s := newDatabaseSite(t)
	s.form(t)
	d := s.deploy(t, salesApp())

	var done cutTally
	began := time.Now()
	defer func() {
		t.Logf("summary: %d of %d cuts of the writer and %d of %d of all nodes survived in %s, with %d acknowledged commits",
			done.writer, writerCuts, done.site, siteCuts, time.Since(began).Round(time.Second), d.acknowledged())
		t.Logf("summary: from the cut to commits, after a failover: %s", spread(done.failovers))
		t.Logf("summary: from the cut to commits, after the writer's reboot: %s", spread(done.restarts))
		t.Logf("summary: from the cut to commits, after a reboot of all nodes: %s", spread(done.boot))
	}()
	for done.writer < writerCuts || done.site < siteCuts {
		if !until.IsZero() && time.Now().After(until) {
			t.Logf("%s has passed", envCutsUntil)
			break
		}
		var what string
		var took time.Duration
		// The two kinds are interleaved, so that a run that ends early has its share of both.
		switch {
		case done.writer == writerCuts || (done.site+1)*writerCuts <= done.writer*siteCuts:
			what, took = d.cutAndReboot(t, true)
			done.site, done.boot = done.site+1, append(done.boot, took)
		case done.writer%failoverEvery == 0:
			what, took = d.cutAndFailOver(t)
			done.writer, done.failovers = done.writer+1, append(done.failovers, took)
		default:
			what, took = d.cutAndReboot(t, false)
			done.writer, done.restarts = done.writer+1, append(done.restarts, took)
		}
		t.Logf("%s cut %d (%d of the writer, %d of all): %s: commits after %.1f s, fsck clean, all %d acknowledged commits present",
			time.Now().Format(time.TimeOnly), done.writer+done.site, done.writer, done.site, what, took.Seconds(), d.acknowledged())
	}
	d.finish(t, d.all...)
	for _, n := range d.all {
		awaitNoPodVolumes(t, n)
	}
}

// awaitNoPodVolumes waits until the kubelet has removed the CSI directories of all pods, also of those that lost power.
func awaitNoPodVolumes(t *testing.T, n *lab.Node) {
	t.Helper()
	eventually(t, time.Minute, "the removal of old pods' volumes on "+n.Name(), func(ctx context.Context) error {
		left, err := n.Exec(ctx, "find", "/var/lib/kubelet/pods", "-path", "*/volumes/kubernetes.io~csi/*",
			"-exec", "ls", "-ld", "{}", "+")
		if err == nil && left != "" {
			return fmt.Errorf("these remain:\n%s", left)
		}
		return err
	})
}

// cut takes the power at a random instant while the clients commit as fast as they can. It returns when the cut began
// and when it was complete.
func (d *databases) cut(t *testing.T, nodes ...*lab.Node) (began, complete time.Time) {
	t.Helper()
	d.setPace(database.Hurried)
	defer d.setPace(database.Usual)
	d.awaitCommits(t, time.Minute, time.Now())
	sleep(t, rand.N(time.Second))
	began = time.Now()
	must(t, d.lab.Kill(within(t, time.Minute, "the power cut"), nodes...))
	return began, time.Now()
}

// cutAndReboot gives the power back at once, to the writer or to all nodes.
func (d *databases) cutAndReboot(t *testing.T, wholeSite bool) (what string, took time.Duration) {
	t.Helper()
	writer, volumes := d.awaitHealthy(t)
	what, nodes := "writer "+writer.Hostname()+" rebooted", []*lab.Node{writer}
	if wholeSite {
		what, nodes = "all nodes rebooted", d.all
	}
	began, complete := d.cut(t, nodes...)
	d.bootAndFsck(t, writer, volumes, nodes...)
	took = complete.Sub(began) + d.awaitCommits(t, 3*time.Minute, complete)
	d.verify(t)
	return what, took
}

// cutAndFailOver leaves the writer off until the databases run on another node.
func (d *databases) cutAndFailOver(t *testing.T) (what string, took time.Duration) {
	t.Helper()
	writer, volumes := d.awaitFailoverReady(t)
	began, complete := d.cut(t, writer)
	took = complete.Sub(began) + d.awaitCommits(t, 2*time.Minute, complete)
	d.verify(t)
	d.bootAndFsck(t, writer, volumes, writer)
	return "writer " + writer.Hostname() + " failed over", took
}

// count reads a setting, whose default depends on ATOLL_SOAK.
func count(t *testing.T, name string, usual, soak int) int {
	t.Helper()
	text := os.Getenv(name)
	switch {
	case text == "" && !tier.Long():
		return usual
	case text == "":
		return soak
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 0 {
		t.Fatalf("%s is %q; set it to a number from 0 up", name, text)
	}
	return n
}

func spread(times []time.Duration) string {
	if len(times) == 0 {
		return "none"
	}
	sorted := slices.Sorted(slices.Values(times))
	return fmt.Sprintf("median %.1f s, from %.1f to %.1f s, %d times",
		sorted[len(sorted)/2].Seconds(), sorted[0].Seconds(), sorted[len(sorted)-1].Seconds(), len(sorted))
}
