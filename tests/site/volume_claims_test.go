package site_test

import (
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const runningReplicators = `echo "replicators: $(grep -ls 'atoll-[r]eplicator' /proc/[0-9]*/cmdline | wc -l)"`

// What a claim of the class replicated can do on a site of one server.
func TestReplicatedClaims(t *testing.T) {
	tier.Soak(t, 3*time.Minute)
	const minute = time.Minute
	o := newOperator(t)
	o.startAlone(t)
	step := o.steps(t)

	step("nothing runs before the first claim", func(t *testing.T) {
		o.await(t, minute, "atoll kubectl get storageclass", "automatic (default)", "replicated ")
		o.await(t, 5*time.Second, "atoll volume list; ls /var/lib/atoll/volumes /var/lib/kubelet/plugins/"+api.DriverName+" 2>&1 | grep -c 'No such'; "+runningReplicators,
			"no replicated volumes", "\n2\n", "replicators: 0")
	})
	step("a pod that is not root writes, with fsGroup, subPath and a read-only mount", func(t *testing.T) {
		o.apply(t, o.statefulSet("db", "replicated", "securityContext: {runAsUser: 999, fsGroup: 2000}"))
		o.write(t, minute, "db", "first")
		o.awaitShell(t, minute, "db", "echo x > /sub/x; $b ls -A /readonly; $b stat -c %u:%g /data/first /data/sub/x; echo y > /readonly/y",
			"first\nsub\n999:2000\n999:2000\nsh: can't create /readonly/y: Read-only file system")
		o.awaitVolume(t, minute, "data-db-0", api.Healthy, "n1 current")
	})
	step("the size is enforced and usage is reported", func(t *testing.T) {
		p := o.awaitShell(t, minute, "db", "$b dd if=/dev/urandom of=/data/big bs=1M count=100; $b sync", "No space left on device")
		o.await(t, minute, "atoll status", "volume default/data-db-0 is ", "space is left")
		o.await(t, 2*minute, "atoll kubectl get --raw /api/v1/nodes/"+p.node+"/proxy/metrics | grep volume",
			`kubelet_volume_stats_used_bytes{namespace="default",persistentvolumeclaim="data-db-0"}`, `persistentvolumeclaim="data-db-0",state="current"`)
		t.Log(on(t, o.at, "atoll", "volume", "list"))
	})
	step("a claim grows", func(t *testing.T) {
		o.kubectl(t, "patch", "pvc", "data-db-0", "-p", `{"spec":{"resources":{"requests":{"storage":"256Mi"}}}}`)
		// Without CAP_SYS_RESOURCE the kernel grows only a file system that is not mounted.
		o.await(t, 2*minute, "atoll kubectl describe pvc data-db-0 | grep -q -e 'Capacity: *256Mi' -e 'restart the pod' && echo seen", "seen")
		if !strings.Contains(o.kubectl(t, "get", "pvc", "data-db-0"), "256Mi") {
			t.Log("this machine cannot grow a mounted file system")
			o.kubectl(t, "delete", "pod", "db-0")
		}
		o.await(t, minute, "atoll kubectl get pvc data-db-0", "256Mi")
		o.awaitShell(t, minute, "db", "$b dd if=/dev/zero of=/data/big bs=1M count=100 && $b rm /data/big && echo fits", "fits")
	})
	step("what cannot be had is refused with an event", func(t *testing.T) {
		o.apply(t, o.class("odd", `parameters: {replicas: "2"}`), o.class("kept", "reclaimPolicy: Retain"),
			strings.Replace(o.claim("shared", "replicated", "1Gi", ""), "ReadWriteOnce", "ReadWriteMany", 1),
			o.claim("odd", "odd", "1Gi", ""), o.claim("huge", "kept", "1Ti", ""))
		o.await(t, minute, "atoll kubectl get events", "cannot be ReadWriteMany", "unsupported parameter replicas", "and 1.0 TiB are needed")
		o.kubectl(t, "delete", "pvc", "shared", "odd", "huge")
	})
	step("a clone has the data, and outlives its claim with Retain", func(t *testing.T) {
		o.apply(t, o.claim("clone", "kept", "300Mi", "dataSource: {kind: PersistentVolumeClaim, name: data-db-0}"), o.deployment("web", "clone", ""))
		o.read(t, minute, "web", "first")
	})
	step("a retained volume is deleted by hand only", func(t *testing.T) {
		id := o.awaitVolume(t, minute, "clone", api.Healthy, "n1 current").ID
		o.kubectl(t, "delete", "deployment/web", "pvc/clone")
		o.await(t, minute, "atoll volume delete --yes "+id, "names this volume")
		o.kubectl(t, "delete", "pv", id)
		o.await(t, minute, "atoll volume list", id+" (no claim)")
		o.await(t, minute, "atoll volume delete --yes "+id, "is deleted")
		o.awaitCopy(t, o.at, id, false)
	})
	step("a local-path claim is migrated, across a restart of atoll", func(t *testing.T) {
		o.apply(t, o.statefulSet("old", "local-path", ""))
		const look = "cd /data; $b stat -c '%n %u:%g %a %h %F' sale same link sub; $b readlink link; $b cat sale"
		const want = "sale 7:8 4640 2 regular file\nsame 7:8 4640 2 regular file\nlink 0:0 777 1 symbolic link\nsub 0:0 777 2 directory\n/etc/passwd\n4711\n"
		o.awaitShell(t, minute, "old",
			"cd /data; echo 4711 > sale; $b chown 7:8 sale; $b chmod 4640 sale; $b ln -f sale same; $b ln -sf /etc/passwd link; "+look, want)
		o.kubectl(t, "annotate", "pvc", "data-old-0", "atoll.dev/migrate-to=replicated")
		o.await(t, minute, "atoll kubectl get pv -o yaml", "atoll.dev/migrat")
		must(t, o.at.Restart(within(t, minute, "a restart")))
		o.await(t, 2*minute, "atoll volume migrate default/data-old-0 --yes", "has a replicated volume", "is kept")
		o.awaitShell(t, minute, "old", look, want)
		o.awaitVolume(t, minute, "data-old-0", api.Healthy, "n1 current")
		// The claim may name either class: the StatefulSet races to create it again from its template.
		o.await(t, minute, "atoll kubectl get pvc data-old-0 -o yaml", "volumeName: migrated-", "atoll.dev/migrated-from: local-path")
		if out := on(t, o.at, "sh", "-c", "cat /var/lib/atoll/storage/*data-old-0/sale"); out != "4711\n" {
			t.Errorf("the old directory has %q", out)
		}
	})
	step("the last volume takes its copy and the replicator with it", func(t *testing.T) {
		o.kubectl(t, "delete", "statefulset,pvc", "--all")
		o.await(t, minute, `atoll volume list; echo "copies: $(ls /var/lib/atoll/volumes/copies)."; `+runningReplicators,
			"no replicated volumes", "copies: .", "replicators: 0")
	})
}
