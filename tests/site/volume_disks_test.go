package site_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/volume/api"
	"github.com/atollhq/atoll/tests/database"
	"github.com/atollhq/atoll/tests/lab"
)

const mebibyte = 1 << 20

// The databases keep what they acknowledged when disks fill up, decay, fall behind or are replaced.
func TestVolumeDiskFaults(t *testing.T) {
	soakOnly(t, 5)
	underFaults(t,
		volumeFault{"a bit flips", (*databases).flipBits},
		volumeFault{"a returning node receives the changes only", (*databases).returnNode},
		volumeFault{"a blank node is refilled", (*databases).replaceNode},
		volumeFault{"a full volume grows", (*databases).fillVolume},
		volumeFault{"a replica's disk is full", (*databases).fillDiskOfReplica},
		volumeFault{"the writer's disk is full", (*databases).fillDiskOfWriter},
	)
}

// Two copies each have another block of a file damaged. The pod reads the file intact on both nodes, which repairs them.
func (d *databases) flipBits(t *testing.T) {
	writer, volumes := d.awaitHealthy(t)
	next := without(d.all, writer)[0]
	marks := map[*lab.Node]string{writer: rand.Text(), next: rand.Text()}
	want := marks[writer] + strings.Repeat(" ", 8192) + marks[next]
	d.shell(t, writer, "printf '"+want+"' >/data/marks; sync /data/marks")
	offsets := map[*lab.Node]int{}
	for n, mark := range marks {
		image, err := os.ReadFile(copyFile(t, n, volumes[1]))
		must(t, err)
		if offsets[n] = bytes.Index(image, []byte(mark)); offsets[n] < 0 {
			t.Fatalf("the copy on %s lacks a synced file", n.Name())
		}
		file, err := os.OpenFile(copyFile(t, n, volumes[1]), os.O_WRONLY|os.O_SYNC, 0)
		must(t, err)
		_, err = file.WriteAt([]byte{mark[0] ^ 1}, int64(offsets[n]))
		must(t, err)
		must(t, file.Close())
	}
	readAndRepair := func(n *lab.Node) {
		if got := d.shell(t, n, "dd if=/data/marks bs=4k iflag=direct"); got != want {
			t.Fatalf("the pod on %s reads %q, want %q", n.Name(), strings.Fields(got), strings.Fields(want))
		}
		eventually(t, 30*time.Second, "the repair of the copy on "+n.Name(), func(context.Context) error {
			image, err := os.ReadFile(copyFile(t, n, volumes[1]))
			if err == nil && !bytes.HasPrefix(image[offsets[n]:], []byte(marks[n])) {
				err = fmt.Errorf("the bit at %d is still flipped", offsets[n])
			}
			return err
		})
	}
	readAndRepair(writer)
	others := hostnames(without(d.all, next))
	on(t, next, append([]string{"atoll", "kubectl", "cordon"}, others...)...)
	on(t, next, "atoll", "kubectl", "delete", "pod", d.app.Pod())
	d.awaitVolumes(t, next, "mounted on "+next.Hostname(), func(v api.Volume) bool {
		return v.Mounted && v.Owner == next.Hostname() && threeCurrent(v)
	})
	on(t, next, append([]string{"atoll", "kubectl", "uncordon"}, others...)...)
	readAndRepair(next)
}

func (d *databases) fillVolume(t *testing.T) {
	writer, _ := d.awaitHealthy(t)
	const fill = "yes | dd of=/data/large bs=1M count=160 iflag=fullblock conv=fsync 2>&1"
	if out := d.shell(t, writer, fill+" || sync /data/large"); !strings.Contains(out, "No space left on device") {
		t.Fatalf("160 MiB fit into a volume of %s: %s", d.app.SQLiteSize, out)
	}
	claim := d.app.Claim("sqlite")
	wantStatus(t, time.Minute, writer, claim+" is nearly full")
	on(t, writer, "atoll", "kubectl", "patch", "pvc", claim, "-p", `{"spec":{"resources":{"requests":{"storage":"256Mi"}}}}`)
	restarted := false
	eventually(t, 3*time.Minute, "the larger claim", func(context.Context) error {
		out := try(t, writer, "atoll", "kubectl", "describe", "pvc", claim)
		if regexp.MustCompile(`Capacity: +256Mi`).MatchString(out) {
			return nil
		}
		// Without CAP_SYS_RESOURCE, the kernel grows only a file system that is not mounted.
		if strings.Contains(out, "restart the pod") && !restarted {
			t.Log("this machine cannot grow a mounted file system, so the pod is restarted")
			on(t, writer, "atoll", "kubectl", "delete", "pod", d.app.Pod())
			restarted = true
		}
		sleep(t, time.Second)
		return fmt.Errorf("the claim is:\n%s", out)
	})
	d.verify(t)
	d.shell(t, writer, fill+"; rm /data/large")
}

// resync starts a node that is off, and returns how many bytes the other replicators sent until its copies were current.
func (d *databases) resync(t *testing.T, writer, n *lab.Node) (receivedBytes int64) {
	t.Helper()
	// Writes that arrive during the resync would be counted too.
	d.setPace(database.Idle)
	defer d.setPace(database.Usual)
	must(t, n.PowerOn(within(t, time.Minute, "powering on")))
	nft(t, n, fmt.Sprintf("add table inet count; add counter inet count peers; "+
		"add chain inet count in { type filter hook input priority -10; }; add rule inet count in tcp dport %d counter name peers", api.PeerPort))
	d.start(t, n)
	d.awaitReady(t, 3*time.Minute, n)
	d.awaitVolumes(t, writer, "current on all nodes", threeCurrent)
	match := regexp.MustCompile(`bytes (\d+)`).FindStringSubmatch(nft(t, n, "list counter inet count peers"))
	if match == nil {
		t.Fatal("nft prints no count of bytes")
	}
	receivedBytes, err := strconv.ParseInt(match[1], 10, 64)
	must(t, err)
	return receivedBytes
}

func usedBytes(volumes []api.Volume) int64 { return volumes[0].UsedBytes + volumes[1].UsedBytes }

func (d *databases) returnNode(t *testing.T) {
	const changed, overhead = 4 * mebibyte, 4 * mebibyte // the latter for TLS, checksums, journals and checkpoints
	writer, _ := d.awaitHealthy(t)
	replica := without(d.all, writer)[0]
	d.shell(t, writer, "dd if=/dev/urandom of=/data/large bs=1M count=64 conv=fsync; sync -f /data")
	_, volumes := d.awaitHealthy(t)
	must(t, replica.Kill(within(t, time.Minute, "the power cut")))
	d.awaitDropped(t, writer, replica)
	d.awaitCommits(t, time.Minute, time.Now())
	d.setPace(database.Idle)
	// The changes are spread over the whole file, so that sending whole regions would send all of it.
	d.shell(t, writer, "for i in $(seq 0 63); do dd if=/dev/urandom of=/data/large bs=64k count=1 seek=$((i * 16)) conv=notrunc; done; sync /data/large")
	got := d.resync(t, writer, replica)
	t.Logf("%.1f MiB received after a change of 4 MiB in %d MiB", float64(got)/mebibyte, usedBytes(volumes)/mebibyte)
	if got < changed || got > changed+overhead {
		t.Errorf("%s received %d bytes, want %d to %d", replica.Name(), got, changed, changed+overhead)
	}
	d.shell(t, writer, "rm /data/large")
}

func (d *databases) replaceNode(t *testing.T) {
	writer, volumes := d.awaitHealthy(t)
	old := d.connect(t, d.lan, writer)
	replica := without(d.all, writer)[1]
	must(t, replica.Blank(within(t, time.Minute, "the replacement")))
	d.awaitDropped(t, writer, replica)
	got := d.resync(t, writer, replica)
	size := volumes[0].SizeBytes + volumes[1].SizeBytes
	t.Logf("%d MiB received for volumes of %d MiB", got/mebibyte, size/mebibyte)
	// A new PostgreSQL cluster alone has more than 16 MiB that are not zeros. More than half of the volumes is holes.
	if got < 16*mebibyte || got > size/2 {
		t.Errorf("%s received %d bytes for volumes of %d", replica.Name(), got, size)
	}
	old.wantOpen(t)
}

// fillDisk leaves a node no space while the pod writes to new blocks. The databases must commit before space is freed.
func (d *databases) fillDisk(t *testing.T, writer, full *lab.Node) {
	t.Helper()
	other := without(d.all, writer, full)[0]
	must(t, full.FillDisk())
	// PostgreSQL's volume is the one with blocks that were never written.
	grow := d.connect(t, d.lan, writer)[d.clients[0]]
	_, err := grow.Query(within(t, 2*time.Minute, "a large table"), "CREATE TABLE large_"+rand.Text()+
		" AS SELECT repeat(md5(i::text), 30) FROM generate_series(1, 30000) AS i; CHECKPOINT;")
	t.Logf("writing a large table: %v", err) // the kubelet may evict the pod meanwhile
	d.verify(t)
	t.Log(try(t, other, "sh", "-c", "atoll volume list; atoll status"))
	must(t, full.EmptyDisk())
	d.awaitReady(t, 3*time.Minute, full)
}

func (d *databases) fillDiskOfReplica(t *testing.T) {
	writer, _ := d.awaitHealthy(t)
	old := d.connect(t, d.lan, writer)
	d.fillDisk(t, writer, without(d.all, writer)[0])
	old.wantOpen(t)
}

func (d *databases) fillDiskOfWriter(t *testing.T) {
	writer, _ := d.awaitHealthy(t)
	d.fillDisk(t, writer, writer)
}
