package site_test

import (
	"context"
	"encoding/json"
	"encoding/xml"
	"fmt"
	"maps"
	"os/exec"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/atollhq/atoll/internal/contract/backup/command"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const backupSettings = `
apiVersion: atoll.dev/v1
kind: SiteSettings
metadata: {name: atoll}
spec: {backups: {destination: s3, recipients: [%s], bytesPerSecond: %d}}
`

// A site backs up a volume to real S3 storage. After a fire, the bucket and the owner's key bring back its data.
func TestVolumeBackups(t *testing.T) {
	tier.Soak(t, 5*time.Minute, tier.S3)
	const (
		minute    = time.Minute
		dataBytes = 12 << 20
		budget    = 500_000
		claim     = "default/data-db-0"
		hash      = "cd /data && $b cat sales more | $b sha256sum"
	)
	weed, err := exec.LookPath("weed")
	if err != nil {
		t.Skip("needs weed of SeaweedFS in PATH, which scripts/soak provides")
	}
	o := newOperator(t)
	all, b := o.site.Nodes(), newBucket(t, o.lab, weed)
	owner, err := age.GenerateX25519Identity()
	must(t, err)
	settings := func(n *lab.Node) {
		must(t, n.WriteFile(bucketKeys, []byte("aws_access_key_id = "+bucketID+"\naws_secret_access_key = "+bucketSecret+"\n"), 0o600))
		must(t, n.WriteFile("/etc/atoll/config.yaml", []byte("snapshot-s3: "+b.url+"/shop\nsnapshot-s3-credentials: "+bucketKeys+"\n"), 0o600))
	}
	for _, n := range all {
		settings(n)
	}
	o.start(t, all...)
	o.awaitReady(t, 2*minute, all...)
	step := o.steps(t)
	// sum returns the hash of the app's data after a script has changed it.
	sum := func(t *testing.T, script string) string {
		p := o.awaitShell(t, 2*minute, "db", script+" && $b sync -f /data && echo stored", "stored")
		return o.kubectl(t, "exec", p.name, "--", "/busybox", "sh", "-c", "b=/busybox; "+hash)
	}
	var firstSum, secondSum, first string

	step("backups are off by default", func(t *testing.T) {
		apply(t, o.at, o.statefulSet("db", "replicated", ""), o.statefulSet("cache", "local-path", ""))
		firstSum = sum(t, fmt.Sprintf("$b head -c %d /dev/urandom >/data/sales && echo 1 >/data/more", dataBytes))
		o.awaitHealthy(t, minute, "data-db-0")
		o.await(t, minute, "atoll backup now", "backups are not turned on", "spec.backups")
	})
	step("the first backup keeps to its budget, and resumes after a cut uplink and a change of leader", func(t *testing.T) {
		began := time.Now()
		apply(t, o.at, fmt.Sprintf(backupSettings, owner.Recipient(), budget))
		var before map[string]int64
		eventually(t, 2*minute, "a third of the backup", func(ctx context.Context) (err error) {
			o.pause(ctx)
			if before, err = b.packs(ctx); err == nil && total(before) < dataBytes/3 {
				err = fmt.Errorf("the bucket has %d bytes", total(before))
			}
			return err
		})
		must(t, o.site.CutWAN())
		if rate := float64(total(before)) / time.Since(began).Seconds(); rate > budget || total(before) >= dataBytes {
			t.Fatalf("%d bytes arrived at %.0f bytes a second", total(before), rate)
		}
		leader := o.leader(t, o.at)
		o.avoid(leader.Hostname())
		must(t, leader.Restart(within(t, minute, "a restart")))
		o.awaitHealthy(t, 2*minute, "data-db-0")
		must(t, o.site.HealWAN())
		o.await(t, 3*minute, "atoll backup list", claim)
		after, err := b.packs(t.Context())
		must(t, err)
		newest := o.backups(t, "list")[0]
		first = newest.Name
		snapshot := partOf(t, newest, "snapshot").AddedBytes
		var kept int64
		for name, size := range before {
			if after[name] == size {
				kept += size
			}
		}
		t.Logf("%d bytes were uploaded before the cut, of which %d are used; the bucket has %d bytes in %d packs; the snapshot has %d",
			total(before), kept, total(after), len(after), snapshot)
		if kept < total(before)-2*snapshot || total(after) > dataBytes*105/100+2*snapshot {
			t.Error("the upload has started over")
		}
		o.await(t, minute, "atoll status", "backups cover only replicated volumes, and not default/data-cache-0")
	})
	step("a small change costs a small upload, from a volume that the leader does not own", func(t *testing.T) {
		apply(t, o.at, fmt.Sprintf(backupSettings, owner.Recipient(), 100*budget))
		leader := o.leader(t, o.at).Hostname()
		if o.awaitHealthy(t, 2*minute, "data-db-0").Owner == leader {
			o.kubectl(t, "cordon", leader)
			o.kubectl(t, "delete", "pod", "db-0")
		}
		secondSum = sum(t, "$b dd if=/dev/urandom of=/data/sales bs=8k count=1 seek=777 conv=notrunc && echo 2 >/data/more")
		o.kubectl(t, "uncordon", leader)
		o.avoid(leader)
		added := partOf(t, o.backups(t, "now")[0], claim).AddedBytes
		t.Logf("a change of 8 KiB and of a small file uploads %d bytes", added)
		if added < 8<<10 || added > 128<<10 {
			t.Error("that is not the size of the change")
		}
		o.await(t, minute, "atoll backup verify", "is intact")
	})
	step("three blank machines get the site and its volumes back", func(t *testing.T) {
		sum(t, "echo lost >/data/more")
		for _, n := range all {
			must(t, n.Blank(within(t, minute, "the fire")))
			settings(n)
		}
		o.at = all[0]
		must(t, o.at.PowerOn(within(t, minute, "power")))
		must(t, o.at.WriteFile("/etc/owner.key", []byte(owner.String()), 0o600))
		t.Log(on(t, o.at, "atoll", "backup", "fetch", "--key", "/etc/owner.key", "/etc/site.atollsnap"))
		on(t, o.at, "atoll", "snapshot", "restore", "--key", "/etc/owner.key", "/etc/site.atollsnap")
		o.start(t, all...)
		o.awaitReady(t, 2*minute, all...)
		o.awaitFirstSight(t, "db", hash, secondSum)
		o.awaitHealthy(t, 2*minute, "data-db-0")
		o.await(t, minute, "atoll status", "claim "+claim+" was restored to its state of")
		added := partOf(t, o.backups(t, "now")[0], claim).AddedBytes
		t.Logf("the first backup after the fire uploads %d bytes", added)
		if added > 256<<10 {
			t.Error("that is not incremental")
		}
		for _, n := range all {
			if status := try(t, n, "atoll", "status"); strings.Contains(status, "belongs to no volume") || strings.Contains(status, "backup failed") {
				t.Errorf("the restore has left something behind:\n%s", status)
			}
		}
	})
	step("a claim is restored into a new one", func(t *testing.T) {
		t.Log(on(t, o.at, "atoll", "backup", "restore", "--backup", first, "--to", "copy", claim))
		apply(t, o.at, o.deployment("reader", "copy", ""))
		o.awaitFirstSight(t, "reader", hash, firstSum)
	})
	step("a claim is restored in place, under its pod", func(t *testing.T) {
		o.backups(t, "now")
		o.write(t, minute, "reader", "more")
		t.Log(on(t, o.at, "atoll", "backup", "restore", "--replace", "--yes", "default/copy"))
		o.awaitFirstSight(t, "reader", hash, firstSum)
	})
}

// awaitFirstSight fails if the first pod of the app that can run a script prints anything but want.
func (o *operator) awaitFirstSight(t *testing.T, app, script, want string) {
	t.Helper()
	const keep = "if [ ! -e /dev/shm/seen ]; then (%s) >/dev/shm/seen 2>&1; fi; echo looked"
	o.awaitShell(t, 3*time.Minute, app, fmt.Sprintf(keep, script), "looked")
	o.awaitShell(t, 20*time.Second, app, "$b cat /dev/shm/seen", want)
}

// backups runs `atoll backup now` or `list`.
func (o *operator) backups(t *testing.T, verb string) (backups []command.Backup) {
	t.Helper()
	must(t, json.Unmarshal([]byte(on(t, o.at, "atoll", "backup", verb, "-o", "json")), &backups))
	return backups
}

func partOf(t *testing.T, b command.Backup, name string) command.Part {
	t.Helper()
	for _, p := range b.Parts {
		if p.Name == name {
			return p
		}
	}
	t.Fatalf("%+v lacks %s", b, name)
	return command.Part{}
}

// packs returns the sizes of the packs in the bucket, by name.
func (b bucket) packs(ctx context.Context) (map[string]int64, error) {
	text, err := b.curl(ctx, "")
	if err != nil {
		return nil, err
	}
	var listing struct {
		Contents []struct {
			Key  string
			Size int64
		}
	}
	err = xml.Unmarshal(text, &listing)
	sizes := map[string]int64{}
	for _, object := range listing.Contents {
		if strings.Contains(object.Key, "/pack-") {
			sizes[object.Key] = object.Size
		}
	}
	return sizes, err
}

func total(sizes map[string]int64) (sum int64) {
	for size := range maps.Values(sizes) {
		sum += size
	}
	return sum
}
