package site_test

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// Claims without a class, at a site that grows from one server to three.
func TestDefaultClass(t *testing.T) {
	tier.Full(t, 4*time.Minute)
	o := newOperator(t)
	n1, n2, n3 := o.site.Node(1), o.site.Node(2), o.site.Node(3)
	const none, wait = "null", 90 * time.Second
	step := o.steps(t)
	o.startAlone(t)
	join := func(t *testing.T, n *lab.Node) {
		token := strings.TrimSpace(on(t, n1, "atoll", "token", "site"))
		must(t, n.Configure(func(c *lab.Config) { c.Args = []string{"--token", token} }))
		o.start(t, n)
		o.awaitReady(t, 2*time.Minute, n)
	}
	container := func(t *testing.T) string {
		return o.kubectl(t, "get", "pod", "db-0", "-o", "jsonpath={.status.containerStatuses[0].containerID}")
	}

	step("one server keeps one copy, and a marked workload a directory", func(t *testing.T) {
		cache := strings.Replace(o.statefulSet("cache", none, ""), "{name: cache}", "{name: cache, annotations: {fleet.atoll.dev/local-data: accepted}}", 1)
		o.apply(t, o.statefulSet("db", none, ""), cache)
		o.write(t, wait, "db", "bread")
		o.write(t, wait, "cache", "crumbs")
		o.awaitVolume(t, wait, "data-db-0", api.Healthy, "n1 current")
		o.await(t, wait, "cat /var/lib/atoll/storage/*data-cache-0/crumbs; atoll kubectl get events", "crumbs\n", "because it is marked")
		if defaults := o.kubectl(t, "get", "storageclass"); !strings.Contains(defaults, "automatic (default)") || strings.Count(defaults, "(default)") != 1 {
			t.Error(defaults)
		}
		o.kubectl(t, "delete", "statefulset/cache", "pvc/data-cache-0")
		o.await(t, wait, "ls /var/lib/atoll/storage | grep -c cache", "0")
	})
	step("the request is no limit", func(t *testing.T) {
		o.awaitShell(t, wait, "db", "$b fallocate -l 750M /data/large && echo fits", "fits")
		o.await(t, wait, "atoll volume list", "1.5 GiB")
		o.kubectl(t, "delete", "pod", "db-0") // the lab's nodes may lack the capability to grow a mounted file system
		o.awaitShell(t, wait, "db", "$b fallocate -l 1200M /data/large && $b rm /data/large && echo fits", "fits")
		o.kubectl(t, "patch", "pvc", "data-db-0", "-p", `{"spec":{"resources":{"requests":{"storage":"128Mi"}}}}`)
		o.await(t, wait, "atoll kubectl get pv", "128Mi")
	})
	step("with two servers, each pod goes on without the other server", func(t *testing.T) {
		join(t, n2)
		o.apply(t, o.statefulSet("queue", none, o.prefer("n2")))
		o.write(t, wait, "queue", "milk")
		o.awaitVolume(t, wait, "data-queue-0", api.Healthy, "n2 current")
		must(t, n2.CutLAN())
		sleep(t, 20*time.Second) // longer than any fence
		o.write(t, 10*time.Second, "db", "butter")
		on(t, n2, "sh", "-ec", "cd /var/lib/kubelet/pods/*/volumes/kubernetes.io~csi/*/mount; echo eggs | busybox timeout 10 dd of=eggs conv=fsync")
		if log, err := n2.Logs(); err != nil || regexp.MustCompile(`are paused.* pods=[1-9]`).MatchString(log) {
			t.Errorf("n2 has frozen a pod (%v)", err)
		}
		must(t, n2.HealLAN())
		o.read(t, wait, "queue", "milk", "eggs")
	})
	step("a third server gets copies, and no pod restarts", func(t *testing.T) {
		before := container(t)
		join(t, n3)
		o.awaitVoters(t, time.Minute, n1, "n1", "n2", "n3")
		o.awaitHealthy(t, wait, "data-db-0")
		o.awaitHealthy(t, wait, "data-queue-0")
		o.await(t, wait, "atoll kubectl get pv -o yaml | grep -c kubernetes.io/hostname; atoll kubectl get pvc | grep -c Bound", "0\n2")
		o.write(t, wait, "db", "cheese")
		if now := container(t); now != before {
			t.Errorf("the container %s has become %s", before, now)
		}
	})
	step("the data outlives its first server", func(t *testing.T) {
		o.avoid("n1")
		must(t, n1.Kill(within(t, time.Minute, "the power cut")))
		o.read(t, 3*time.Minute, "db", "bread", "butter", "cheese")
	})
}
