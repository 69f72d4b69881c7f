package fleet_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/tests/images"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// dumpJob has no label and no limits. It takes a name, the node, the volume, the image, and the number and size of its files.
const dumpJob = `apiVersion: batch/v1
kind: Job
metadata: {name: %s, namespace: shop}
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      nodeSelector: {kubernetes.io/hostname: %s}
      volumes: [{name: s, %s}]
      containers:
        - name: dump
          image: %s
          volumeMounts: [{name: s, mountPath: /scratch}]
          command: [sh, -ec, "for i in $(seq %d); do dd if=/dev/zero of=/scratch/dump bs=1M count=%d conv=fsync; rm /scratch/dump; done"]
          livenessProbe: {exec: {command: [sh, -c, "true"]}, periodSeconds: 3}
`

const dumpClaim = `---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: %s, namespace: shop}
spec: {storageClassName: replicated, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
`

// dumpTarget is where a dump goes.
type dumpTarget string

const (
	toEmptyDir      dumpTarget = "emptydir"
	toClaim         dumpTarget = "claim"
	toDatabaseClaim dumpTarget = "database-claim"
)

// Bulk work beside the database, on disks that it saturates, ends with nothing moved and next to no sale refused.
func TestShopSellsThroughBulkWork(t *testing.T) {
	tier.Soak(t, 12*time.Minute)
	opened := openShop(t, shopOptions{sickly: true, customers: true, editFiles: placeByLabels(t)})
	run := func(name string, speed int64, work func(*shop, shopLayout)) {
		t.Run(fmt.Sprintf("%s-%d", name, speed), func(t *testing.T) {
			s := opened.in(t)
			s.awaitSound(nil)
			s.sellThrough(speed*megabytes, func(l shopLayout) { work(s, l) })
		})
	}
	for _, target := range []dumpTarget{toEmptyDir, toClaim} {
		for _, speed := range []int64{100, 40} {
			run(string(target), speed, func(s *shop, l shopLayout) { s.dump(l, target, 4, 700) })
		}
	}
	run(string(toDatabaseClaim), 40, func(s *shop, l shopLayout) { s.dump(l, toDatabaseClaim, 3, 250) })
	run("image", 40, (*shop).importLargeImage)
	// The first file fills the queue before its writer is known, which would make a leader hand over. Under cgroup v1
	// the kernel's own writeback has no limit, so each file is flushed before that begins.
	opened.choosePatient(placeDB)
	run("long-queue", 40, func(s *shop, l shopLayout) {
		s.lengthenQueue(l.db)
		if events := s.dump(l, toEmptyDir, 20, 100); !slices.Contains(events, "WritesSlowed") {
			s.t.Errorf("the dump has the events %v", events)
		}
	})
}

// sellThrough runs work while all disks have a speed.
func (s *shop) sellThrough(bytesPerSecond int64, work func(shopLayout)) {
	s.t.Helper()
	setDrives := func(fault lab.DriveFault) {
		for _, n := range s.nodes {
			noError(s.t, n.SetDrive(fault))
		}
	}
	setDrives(lab.DriveFault{BytesPerSecond: bytesPerSecond})
	defer setDrives(lab.DriveFault{})
	before, began := s.awaitLayout(), time.Now()
	work(before)
	for _, till := range s.sales.tills() {
		all, refused := till.since(began), till.refused(began)
		s.logf("in %s, at load %.0f, %d of %d sales were refused; the slowest took %s", time.Since(began).Round(time.Second), loadAverage(),
			len(refused), len(all), till.slowest(began).Round(10*time.Millisecond))
		if 100*len(refused) > len(all) {
			s.t.Errorf("over 1 %% of the sales were refused, the first at %s: %v", refused[0].began.UTC().Format(time.TimeOnly), refused[0].err)
		}
	}
	after := s.awaitLayout()
	same := func(a, b corev1.Pod) bool {
		return a.UID == b.UID && a.Status.ContainerStatuses[0].ContainerID == b.Status.ContainerStatuses[0].ContainerID
	}
	if after.leader != before.leader || !slices.EqualFunc(before.pods, after.pods, same) {
		s.t.Errorf("something has moved: %s led and %s had the database, now %s and %s", before.leader.Hostname(), before.db.Hostname(),
			after.leader.Hostname(), after.db.Hostname())
	}
}

// dump returns when a Job on the database's node has written its files, with the reasons of its pod's events.
func (s *shop) dump(l shopLayout, target dumpTarget, files, mebibytes int) (reasons []string) {
	s.t.Helper()
	name, volume, claim := fmt.Sprint("dump-", time.Now().Unix()), "emptyDir: {}", ""
	switch target {
	case toClaim:
		volume, claim = "persistentVolumeClaim: {claimName: "+name+"}", fmt.Sprintf(dumpClaim, name)
	case toDatabaseClaim:
		volume = "persistentVolumeClaim: {claimName: data-db-0}"
	}
	db := l.pods[slices.IndexFunc(l.pods, func(pod corev1.Pod) bool { return pod.Labels["app"] == "db" })]
	manifest := fmt.Sprintf(dumpJob, name, l.db.Hostname(), volume, db.Spec.Containers[0].Image, files, mebibytes) + claim
	operator := &patient{shop: s, peer: l.leader}
	noError(s.t, operator.kubectl(manifest, "apply", "--validate=false", "-f", "-"))
	var job batchv1.Job
	eventually(s.t, 10*time.Minute, "the end of the dump", func() error {
		err := s.get(l.leader, "/apis/batch/v1/namespaces/shop/jobs/"+name, &job)
		if job.Status.Succeeded+job.Status.Failed == 0 {
			return errors.Join(errors.New("it has not ended"), err)
		}
		return nil
	})
	var events corev1.EventList
	noError(s.t, s.get(l.leader, "/api/v1/namespaces/shop/events", &events))
	for _, event := range events.Items {
		// A probe may meet the container just after its end.
		if strings.HasPrefix(event.InvolvedObject.Name, name+"-") && !strings.Contains(event.Message, "resulted in unknown state") {
			reasons = append(reasons, event.Reason)
			s.logf("%s %s, %d times: %s", event.FirstTimestamp.UTC().Format(time.TimeOnly), event.Reason, event.Count, event.Message)
		}
	}
	if job.Status.Failed > 0 || slices.Contains(reasons, "Unhealthy") {
		s.t.Errorf("%d pods of the dump failed; its events: %v", job.Status.Failed, reasons)
	}
	noError(s.t, operator.remover("-n", "shop", "job/"+name, "pvc/"+name)())
	return reasons
}

// importLargeImage gives the database's node an archive of 250 MB that does not compress.
func (s *shop) importLargeImage(l shopLayout) {
	const ref = "registry.atoll.test/large:1"
	content := make([]byte, 250*megabytes)
	_, _ = rand.Read(content) // never fails
	program := filepath.Join(s.t.TempDir(), "large")
	noError(s.t, os.WriteFile(program, content, 0o755))
	var archive bytes.Buffer
	noError(s.t, images.Pack(&archive, images.Image{Ref: ref}, program))
	noError(s.t, l.db.WriteFile("/var/lib/atoll/agent/images/large.tar", archive.Bytes(), 0o644))
	eventually(s.t, 5*time.Minute, "the unpacked image", func() error {
		out, err := l.db.Exec(s.t.Context(), "atoll", "ctr", "images", "check", "--quiet")
		if !strings.Contains(out, ref) {
			return errors.Join(errors.New(out), err)
		}
		return nil
	})
}

// lengthenQueue gives a node's disk a queue that atoll cannot shorten, as dm-crypt has.
func (s *shop) lengthenQueue(n *lab.Node) {
	const script = `q=$(busybox realpath /sys/dev/block/$(busybox awk '$5 == "/var" { print $3 }' /proc/self/mountinfo)/queue)
echo 128 >$q/nr_requests; echo 1280 >$q/max_sectors_kb; busybox mount --bind $q $q; busybox mount -o remount,bind,ro $q`
	_, err := n.Exec(s.t.Context(), "sh", "-ec", script)
	noError(s.t, err)
}
