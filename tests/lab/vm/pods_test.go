package vm_test

import (
	"bytes"
	"context"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/images"
	"github.com/atollhq/atoll/tests/lab/tier"
	"github.com/atollhq/atoll/tests/lab/vm"
)

// limitedPod starts atoll in the machine as on any box, runs a pod with limits, looks at its control group and drives it over both limits.
const limitedPod = `set -e
ip link add lan0 type bridge
ip addr add 10.0.0.2/24 dev lan0
ip link set lan0 up
ip route add default via 10.0.0.1
echo root:x:0:0::/:/bin/sh >/etc/passwd
atoll server >/var/atoll.log 2>&1 &
tries=0
until atoll status >/tmp/status 2>&1; do
	tries=$((tries+1))
	[ $tries -lt 400 ] || { cat /tmp/status; tail -n 50 /var/atoll.log; exit 1; }
	sleep 3
done
cat /tmp/status
export KUBECONFIG=/etc/atoll/kubeconfig.yaml
for name in limited neighbour; do cat <<END
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: $name}
spec:
  selector: {matchLabels: {app: $name}}
  template:
    metadata: {labels: {app: $name}}
    spec:
      containers:
      - name: hello
        image: ` + images.Hello + `
        resources: {limits: {cpu: 200m, memory: 64Mi}}
END
done >/tmp/pod.yaml
atoll kubectl apply -f /tmp/pod.yaml
atoll kubectl wait --for=condition=Available -f /tmp/pod.yaml --timeout=6m || {
	atoll kubectl describe pod limited
	tail -n 60 /var/atoll.log
	exit 1
}
pod=$(atoll kubectl get pod -l app=limited -o name)
echo "shims: $(grep -l containerd-shim /proc/[0-9]*/comm | wc -l)"
address=$(atoll kubectl get $pod -o jsonpath='{.status.podIP}')
container=$(atoll kubectl get $pod -o jsonpath='{.status.containerStatuses[0].containerID}')
group=$(find /sys/fs/cgroup -type d -name "*${container#containerd://}*")
echo "memory.max $(cat $group/memory.max)"
echo "cpu.max $(cat $group/cpu.max)"
wget -q -O /dev/null "http://$address:8080/burn?cpu=1&for=10s"
grep nr_throttled $group/cpu.stat
wget -q -O /dev/null "http://$address:8080/alloc?mb=200&for=5s" & # nobody answers: it is killed
tries=0
until atoll kubectl get $pod -o jsonpath='ended by {.status.containerStatuses[0].lastState.terminated.reason}{"\n"}' | grep OOMKilled; do
	tries=$((tries+1))
	[ $tries -lt 60 ] || exit 1
	sleep 3
done
atoll kubectl get pod -l app=neighbour -o jsonpath='restarts: {.items[0].status.containerStatuses[0].restartCount}{"\n"}'
`

// TestPodsOnControlGroupsV2 runs real pods on the kernel interface that all newer distributions have. The lab's own nodes use that of the machine
// they are on.
func TestPodsOnControlGroupsV2(t *testing.T) {
	tier.Soak(t, 10*time.Minute, tier.VM)
	h, root := prepare(t)
	archives := filepath.Join(t.TempDir(), "images")
	if _, err := images.Build(t.Context(), root, archives); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 40*time.Minute)
	defer cancel()
	var out bytes.Buffer
	code, err := h.Run(ctx, vm.Machine{
		Script: limitedPod, DiskMB: 6144, MemoryMB: 6144, Output: &out,
		Files: map[string]string{
			"/usr/bin/atoll": filepath.Join(root, "bin", "atoll"), "/var/lib/atoll/agent/images/hello.tar": filepath.Join(archives, "hello.tar"),
		},
	})
	t.Log(out.String())
	if err != nil || code != 0 {
		t.Fatalf("exit code %d, %v", code, err)
	}
	for _, want := range []string{"memory.max 67108864\n", "cpu.max 20000 100000\n", "ended by OOMKilled\n", "shims: 1\n", "restarts: 0\n"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in the output", want)
		}
	}
	if strings.Contains(out.String(), "nr_throttled 0\n") {
		t.Error("a busy container was never held back")
	}
}
