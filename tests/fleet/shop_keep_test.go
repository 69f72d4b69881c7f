package fleet_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const shopSnapshot = `apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshot
metadata: {name: %s}
spec: {source: {persistentVolumeClaimName: data-db-0}}
`

// Snapshots survive an undo, a rollback and a removal, and the shop gets its sales back from one.
func TestShopKeepsSnapshots(t *testing.T) {
	tier.Soak(t, 3*time.Minute)
	s := openShop(t, shopOptions{plainDisks: true, oneNode: true})
	taken := time.Now()
	s.work.commit("A snapshot", map[string]string{"apps/snap/app.yaml": "{}\n", "apps/snap/snapshot.yaml": fmt.Sprintf(shopSnapshot, "undone")})
	s.release = s.work.push()
	s.awaitTrading(shopName)
	s.work.git("rm", "-r", "apps/snap")
	s.work.commit("Remove the snapshot", nil)
	plan, _ := s.work.try("push", "-o", "plan", "hub", "main") // Git reports a plan as a refused push
	expectMatch(t, plan, `VolumeSnapshot shop/undone on 1 site \(kept: `)
	s.hub.atoll("fleet", "rollout", "undo", "--reason", "sales are gone", s.release)
	s.awaitShown(shopName, `snap +held .*removed; kept: VolumeSnapshot/shop/undone`)

	s.work.commit("Another snapshot", map[string]string{
		"apps/till/app.yaml":      "dependsOn: [db]\nstrategy: {progressDeadline: 20s}\n",
		"apps/till/snapshot.yaml": fmt.Sprintf(shopSnapshot, "rolled-back"),
	})
	s.pushTill("2-crash")
	s.logf("%s", s.awaitShown(shopName, `till +rolledBack .*kept.*VolumeSnapshot/shop/rolled-back`))
	expectMatch(t, s.hub.atoll("fleet", "status"), "snap is removed, but objects of it are kept")

	n := s.nodes[0]
	kubectl := func(args string) { s.on(n, strings.Fields("kubectl -n shop "+args)...) }
	kubectl("wait --for=jsonpath={.status.readyToUse}=true --timeout=2m volumesnapshot/undone volumesnapshot/rolled-back")
	kubectl("annotate statefulset/db fleet.atoll.dev/drift=ignore")
	kubectl("scale statefulset/db --replicas=0")
	kubectl("delete pvc/data-db-0")
	noError(t, n.WriteFile("/etc/claim.yaml", []byte(`apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data-db-0}
spec:
  storageClassName: replicated
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 512Mi}}
  dataSource: {apiGroup: snapshot.storage.k8s.io, kind: VolumeSnapshot, name: undone}
`), 0o600))
	kubectl("apply -f /etc/claim.yaml")
	kubectl("scale statefulset/db --replicas=1")
	s.awaitSelling()
	s.logf("the snapshot has every sale before it, and lacks %d later ones", s.wantSalesUntil(taken))
}

// A hub from before a rekey says that it refuses the shop, takes the shop back by its code, and shows that it is ahead.
func TestShopIsNewerThanItsHub(t *testing.T) {
	tier.Soak(t, 4*time.Minute)
	s := openShop(t, shopOptions{plainDisks: true, oneNode: true})
	s.hub.atoll("fleet", "user", "grant", "system:admin", "--sessions", "shell", "--role", "admin")
	file, known := filepath.Join(t.TempDir(), "hub.backup"), s.release
	s.hub.atoll("hub", "backup", "--data-dir", s.hub.dir, "--to", file)
	s.hub.atoll("fleet", "site", "rekey", "--reason", "a drill", "--yes", shopName)
	s.release = s.pushTill("2")
	s.awaitTrading(shopName)
	s.hub.stop(syscall.SIGTERM)
	s.hub.dir = filepath.Join(t.TempDir(), "hub")
	s.hub.atoll("hub", "restore", "--from", file, "--data-dir", s.hub.dir)
	s.hub.start()

	views := [][]string{{"fleet", "status"}, {"fleet", "why", shopName}, {"fleet", "site", "show", shopName}}
	shell := []string{"fleet", "ssh", shopName + "/" + s.nodes[0].Hostname(), "--reason", "a drill", "--", "true"}
	allSay := func(commands [][]string, patterns ...string) {
		s.awaitShown(shopName, patterns[0])
		for _, command := range commands {
			out, errs, _ := s.hub.try(command...) // the shell fails
			s.logf("%v\n%s%s", command, out, errs)
			expectMatch(t, out+errs, patterns...)
		}
	}
	allSay(append(views, shell), "the hub refuses a caller", "atoll fleet site approve --site "+shopName)
	waiting := s.hub.atoll("fleet", "site", "waiting")
	s.logf("%s", waiting)
	code := regexp.MustCompile(`(?m)^\w{4}-\w{4}`).FindString(waiting)
	awaitNodeOutput(t, s.nodes[0], "atoll status", "approve --site "+shopName+" "+code)
	s.refuses("has a certificate of site "+shopName, "approve", "--site", "other", code)
	s.hub.atoll("fleet", "site", "approve", "--site", shopName, code)

	allSay(views, "ahead of the hub's backup")
	s.awaitShown(shopName, "Connected, release newer than "+known)
	s.hub.atoll(shell...)
	s.release = s.pushTill("3")
	s.awaitTrading(shopName)
	if shown := s.awaitShown(shopName, `db +healthy`); strings.Contains(shown, "ahead") || strings.Contains(shown, "Refused") {
		t.Errorf("after the next push:\n%s", shown)
	}
	s.awaitSelling()
	s.wantAllSales()
}

// The printed command brings an encrypted shop back encrypted. Nodes without those flags cause a warning and an alert.
func TestShopRestoreKeepsEncryption(t *testing.T) {
	tier.Soak(t, 3*time.Minute, tier.TPM)
	s := openShop(t, shopOptions{oneNode: true, encrypt: "tpm", beforeStart: func(n *lab.Node) {
		noError(t, n.Configure(func(c *lab.Config) { c.Args = append(c.Args, "--host-update-command=/bin/true") }))
	}})
	n := s.nodes[0]
	noError(t, n.Configure(func(c *lab.Config) { // from now on, only the printed command encrypts
		c.Env = slices.DeleteFunc(c.Env, func(v string) bool { return strings.HasPrefix(v, "ATOLL_DISK_") })
	}))
	var progress string
	restore := func(edit func(printed string) string) (result string) {
		s.awaitShown(shopName, `Server settings:.* --disk-encryption=tpm`)
		backedUp := time.Now()
		s.on(n, "backup", "now")
		s.awaitShown(shopName, `shop/data-db-0 +healthy .* ago`)
		s.burn(n)
		s.hub.atoll("fleet", "site", "revoke", "--reason", "stolen", "--yes", shopName)
		// The command ends with its timeout, and is run again below.
		_, printed, _ := s.hub.try("fleet", "site", "restore", shopName, "--key", s.key, "--timeout", "1s", "--servers", "1")
		s.logf("%s", printed)
		s.installAsPrinted(edit(printed), n)
		eventually(t, 5*time.Minute, "the start of the restore", func() error {
			_, progress, _ = s.hub.try("fleet", "site", "restore", shopName, "--key", s.key, "--timeout", "30s")
			if !strings.Contains(progress, "restoring on") {
				return errors.New(progress)
			}
			return nil
		})
		s.logf("%s", progress)
		result = s.recover("restore", shopName)
		s.awaitSelling()
		s.wantSalesUntil(backedUp)
		return result
	}

	result := restore(func(printed string) string {
		expectMatch(t, printed, `--disk-encryption=tpm --disk-recipient=age1`, `Add by hand.*host-update-command`, "were encrypted")
		return printed
	})
	expectMatch(t, result, "host-update-command was set on the old servers")
	awaitNodeOutput(t, n, diskModes, "^tpm")
	if strings.Contains(progress+result, "disk") {
		t.Errorf("a warning about encrypted disks:\n%s", result)
	}
	s.hook.wantMessages("DataUnencrypted", 0)

	result = restore(func(printed string) string {
		return regexp.MustCompile(` --disk-\w+=\S+`).ReplaceAllString(printed, "")
	})
	beforehand, _, _ := strings.Cut(progress, "restoring on")
	expectMatch(t, beforehand, "warning: the disks of")
	expectMatch(t, result, "Warning: the disks of "+shopName+" were encrypted")
	s.hook.await("firing", "DataUnencrypted", "plain disks of "+n.Hostname())
	s.logf("%s\n%s", s.awaitShown(shopName, "Warning: the data of .* plain disks"), s.hub.atoll("fleet", "alerts"))
	s.work.commit("Accept plain disks", map[string]string{"sites/shop.yaml": "site: " + shopName + "\ntimeZone: UTC\nlabels: {plain-disks: accepted}\n"})
	s.work.git("push", "hub", "main")
	s.hook.await("resolved", "DataUnencrypted", shopName)
}
