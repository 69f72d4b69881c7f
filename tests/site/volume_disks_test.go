package site_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/tests/database"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const mebibyte = 1 << 20

// The databases keep what they acknowledged when disks fill up, decay, fall behind or are replaced.
func TestVolumeDiskFaults(t *testing.T) {
	tier.Soak(t, 5*time.Minute)
	underFaults(t,
		volumeFault{"a bit flips", (*databases).flipBits},
		volumeFault{"a scrub repairs what nobody reads", (*databases).scrub},
		volumeFault{"a returning node receives the changes only", (*databases).returnNode},
		volumeFault{"a blank node is refilled", (*databases).replaceNode},
		volumeFault{"a full volume grows", (*databases).fillVolume},
		volumeFault{"a replica's disk is full", (*databases).fillDiskOfReplica},
		volumeFault{"the writer's disk is full", (*databases).fillDiskOfWriter},
	)
}

// flipBit damages the place in a node's copy that holds mark, and returns a function that waits for the repair.
func flipBit(t *testing.T, n *lab.Node, v api.Volume, mark string) (awaitRepair func()) {
	t.Helper()
	image, err := os.ReadFile(copyFile(t, n, v))
	must(t, err)
	offset := int64(bytes.Index(image, []byte(mark)))
	if offset < 0 {
		t.Fatalf("the copy on %s lacks a synced file", n.Name())
	}
	file, err := os.OpenFile(copyFile(t, n, v), os.O_RDWR|os.O_SYNC, 0)
	must(t, err)
	t.Cleanup(func() { must(t, file.Close()) })
	_, err = file.WriteAt([]byte{mark[0] ^ 1}, offset)
	must(t, err)
	return func() {
		t.Helper()
		eventually(t, 30*time.Second, "the repair of the copy on "+n.Name(), func(context.Context) error {
			now := make([]byte, len(mark))
			_, err := file.ReadAt(now, offset)
			if err == nil && string(now) != mark {
				err = fmt.Errorf("the bit at %d is still flipped", offset)
			}
			return err
		})
	}
}

// Every copy has another block of a file damaged, so no copy is good as a whole.
func (d *databases) scrub(t *testing.T) {
	writer, volumes := d.awaitHealthy(t)
	marks := []string{rand.Text(), rand.Text(), rand.Text()}
	d.shell(t, writer, "printf '"+strings.Join(marks, strings.Repeat(" ", 8192))+"' >/data/unread; sync /data/unread")
	var repairs []func()
	for i, n := range d.all {
		repairs = append(repairs, flipBit(t, n, volumes[1], marks[i]))
	}
	scrub := []string{"atoll", "volume", "scrub", "default/" + volumes[1].Claim}
	if out := try(t, without(d.all, writer)[0], scrub...); !strings.Contains(out, "run this command on "+writer.Hostname()) {
		t.Errorf("on another server, the command prints: %s", out)
	}
	on(t, writer, scrub...)
	for _, awaitRepair := range repairs {
		awaitRepair()
	}
}

// Two copies each have another block of a file damaged. The pod reads the file intact on both nodes, which repairs them.
func (d *databases) flipBits(t *testing.T) {
	writer, volumes := d.awaitHealthy(t)
	next := without(d.all, writer)[0]
	marks := map[*lab.Node]string{writer: rand.Text(), next: rand.Text()}
	want := marks[writer] + strings.Repeat(" ", 8192) + marks[next]
	d.shell(t, writer, "printf '"+want+"' >/data/marks; sync /data/marks")
	awaitRepair := map[*lab.Node]func(){}
	for n, mark := range marks {
		awaitRepair[n] = flipBit(t, n, volumes[1], mark)
	}
	readAndRepair := func(n *lab.Node) {
		if got := d.shell(t, n, "dd if=/data/marks bs=4k iflag=direct"); got != want {
			t.Fatalf("the pod on %s reads %q, want %q", n.Name(), strings.Fields(got), strings.Fields(want))
		}
		awaitRepair[n]()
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
	wantStatus(t, time.Minute, writer, claim+" is ")
	wantStatus(t, time.Minute, writer, "space is left")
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
	old := d.connect(t, d.lan, writer)
	d.setPace(database.Idle) // on a slow machine, more sales would change more blocks
	must(t, replica.Kill(within(t, time.Minute, "the power cut")))
	old.wantOpen(t)
	d.awaitDropped(t, writer, replica)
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

// fillDisk leaves a node no space while the pod writes to new blocks. The databases must commit all the same.
func (d *databases) fillDisk(t *testing.T, writer, full *lab.Node) {
	t.Helper()
	other := without(d.all, writer, full)[0]
	// The kubelet frees space by deleting images and evicting the pod, so one attempt may not meet a full disk.
	eventually(t, 2*time.Minute, "the volumes reporting the full disk", func(ctx context.Context) error {
		must(t, full.FillDisk())
		err := d.createLargeTable(ctx, other)
		if out := try(t, other, "atoll", "volume", "list"); !strings.Contains(out, "the disk of "+full.Hostname()+" is full") {
			sleep(t, 2*time.Second)
			return errors.Join(err, fmt.Errorf("the list is:\n%s", out))
		}
		return nil
	})
	d.verify(t)
}

// createLargeTable writes 8 MiB to PostgreSQL's volume, which is the one with blocks that were never written.
func (d *databases) createLargeTable(ctx context.Context, through *lab.Node) error {
	ctx, cancel := context.WithTimeout(ctx, patient(15*time.Second))
	defer cancel()
	session, err := d.app.Connect(ctx, d.clients[0].Engine, d.lan, through.Address())
	if err != nil {
		return err
	}
	defer session.Close()
	_, err = session.Query(ctx, "CREATE TABLE large_"+rand.Text()+" AS SELECT repeat(md5(i::text), 30) FROM generate_series(1, 8000) AS i; CHECKPOINT;")
	return err
}

func (d *databases) fillDiskOfReplica(t *testing.T) {
	writer, _ := d.awaitHealthy(t)
	old := d.connect(t, d.lan, writer)
	replica := without(d.all, writer)[0]
	d.fillDisk(t, writer, replica)
	old.wantOpen(t)
	must(t, replica.EmptyDisk())
	d.awaitReady(t, 3*time.Minute, replica)
	old.wantOpen(t)
}

// The kubelet evicts the pod, and the node must release the volumes although it cannot write to its disk.
func (d *databases) fillDiskOfWriter(t *testing.T) {
	writer, _ := d.awaitHealthy(t)
	d.fillDisk(t, writer, writer)
	d.awaitVolumes(t, without(d.all, writer)[0], "mounted on another node", func(v api.Volume) bool {
		must(t, writer.FillDisk())
		return v.Mounted && v.Owner != writer.Hostname()
	})
	d.verify(t)
	must(t, writer.EmptyDisk())
	d.awaitReady(t, 3*time.Minute, writer)
}
