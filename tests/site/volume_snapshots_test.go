package site_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// claimInUse is a replicated claim, and a pod of the same name that mounts it.
const claimInUse = `
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: %[1]s}
spec:
  storageClassName: replicated
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: %[2]s}}
  dataSource: %[3]s
---
apiVersion: v1
kind: Pod
metadata: {name: %[1]s, labels: {app: %[1]s}}
spec:
  nodeSelector: {kubernetes.io/hostname: %[4]s}
  containers:
  - {name: main, image: registry.atoll.test/hello:1, volumeMounts: [{name: data, mountPath: /data}]}
  volumes:
  - {name: data, persistentVolumeClaim: {claimName: %[1]s}}
`

const mondaySnapshot = `
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshot
metadata: {name: monday}
spec:
  source: {persistentVolumeClaimName: ledger}
`

// A snapshot of a volume that is being written keeps its content, also after the volume's node has died.
func TestVolumeSnapshots(t *testing.T) {
	tier.Soak(t, 2*time.Minute)
	s := newShop(t, 3, lab.Options{Images: archives(t)})
	all := s.site.Nodes()
	s.start(t, all...)
	s.awaitReady(t, 90*time.Second, all...)
	// The leader holds the volume, so that its death also moves the snapshot controller.
	writer := s.leader(t, all[0])
	survivor := without(all, writer)[0]

	// mount creates a claim and returns a function that runs a script in the claim's file system.
	mount := func(name, size, source string, n *lab.Node) func(script string) string {
		t.Helper()
		apply(t, survivor, fmt.Sprintf(claimInUse, name, size, source, n.Hostname()))
		awaitPods(t, 2*time.Minute, survivor, name, 1, n)
		uid := on(t, survivor, "atoll", "kubectl", "get", "pod", name, "-o", "jsonpath={.metadata.uid}")
		return func(script string) string {
			t.Helper()
			return strings.TrimSpace(on(t, n, "sh", "-ec", "cd /var/lib/kubelet/pods/"+uid+"/volumes/kubernetes.io~csi/*/mount; "+script))
		}
	}
	const newSales = "head -c 8000000 /dev/urandom | dd of=sales conv=notrunc,fsync 2>/dev/null; sha256sum sales"
	ledger := mount("ledger", "64Mi", "null", writer)
	monday := ledger(newSales)
	// Receipt n is flushed before n+1 is begun, so a crash-consistent snapshot has no gap among them.
	ledger(`mkdir receipts; (n=0; until [ -e stop ]; do n=$((n+1)); echo $n | dd of=receipts/$n conv=fsync; sleep 0.05; done) >/dev/null 2>&1 &
		until [ -e receipts/3 ]; do sleep 0.1; done`)

	apply(t, survivor, mondaySnapshot)
	on(t, survivor, "atoll", "kubectl", "wait", "--for=jsonpath={.status.readyToUse}=true", "--timeout=3m", "volumesnapshot/monday")
	tuesday := ledger("touch stop; " + newSales)
	if got := mount("clone", "64Mi", "{kind: PersistentVolumeClaim, name: ledger}", survivor)("sha256sum sales"); got != tuesday {
		t.Errorf("the clone has %s, and its source %s", got, tuesday)
	}

	must(t, s.lab.Kill(within(t, 30*time.Second, "the power cut"), writer))
	restored := mount("restored", "256Mi", "{apiGroup: snapshot.storage.k8s.io, kind: VolumeSnapshot, name: monday}", survivor)
	if got := restored("sha256sum sales"); got != monday {
		t.Errorf("the restored claim has %s; the source had %s at the snapshot, and %s later", got, monday, tuesday)
	}
	if gaps := restored(`for n in $(seq $(($(ls receipts | wc -l) - 1))); do [ "$(cat receipts/$n)" = $n ] || echo $n; done; test -s receipts/2`); gaps != "" {
		t.Errorf("the snapshot lacks the receipts %s", gaps)
	}
	restored("head -c 100000000 /dev/zero >larger-than-the-snapshot")

	handle := on(t, survivor, "atoll", "kubectl", "get", "volumesnapshotcontent", "-o", "jsonpath={.items[0].status.snapshotHandle}")
	if list := on(t, survivor, "atoll", "volume", "list"); !strings.Contains(list, handle) {
		t.Errorf("the snapshot %s is not listed:\n%s", handle, list)
	}
	on(t, survivor, "atoll", "kubectl", "delete", "--timeout=1m", "volumesnapshot/monday")
	eventually(t, time.Minute, "the snapshot's volume being deleted", func(ctx context.Context) error {
		list, err := survivor.Exec(ctx, "atoll", "volume", "list")
		if err == nil && strings.Contains(list, handle) {
			err = fmt.Errorf("the site has:\n%s", list)
		}
		return err
	})
}
