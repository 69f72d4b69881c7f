package vm_test

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/images"
	"github.com/atollhq/atoll/tests/lab/tier"
	"github.com/atollhq/atoll/tests/lab/vm"
)

// checks begins both scripts. A check that fails shows what its command said, and the rest goes on.
const checks = `
failed=0
check() { # WHAT COMMAND...
	what=$1
	shift
	if "$@" >/run/said 2>&1; then echo "ok:     $what"; else failed=1; echo "FAILED: $what"; cat /run/said; fi
	echo "        $(cut -d. -f1 /proc/uptime) s after the start"
}
eventually() { # COMMAND...
	tries=0
	until "$@"; do
		tries=$((tries+1))
		[ $tries -lt 100 ] || return 1
		sleep 2
	done
}
same() { [ "$1" = "$2" ] || { printf 'is:\n%s\nwanted:\n%s\n' "$1" "$2"; return 1; }; }
# What a machine has on its disk but for journals, scratch 
files() { find / -xdev ! -path '/var/log/journal/*' ! -path '/var/lib/systemd/*' ! -path '/tmp/*' ! -path '/var/tmp/*' ! -path '/opt/*' ! -path "$HOME/.kube*" | sort; }
`

const installed = checks + `
files | grep -v /atoll >/opt/files
ls /sys/class/net >/opt/links
check "install.sh installs the unit" env INSTALL_ATOLL_SKIP_DOWNLOAD=true INSTALL_ATOLL_WAIT=1500 sh /opt/install.sh
check "the unit runs" systemctl is-active atoll
check "the node is Ready" eventually kubectl wait --for=condition=Ready node/vm --timeout=2m
cat >/opt/pods.yaml <<END
apiVersion: v1
kind: Pod
metadata: {name: alone}
spec:
  containers:
  - name: hello
    image: ` + images.Hello + `
    env: [{name: GRACE, value: 3s}]
    resources: {limits: {cpu: 200m, memory: 64Mi}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - name: hello
        image: ` + images.Hello + `
END
eventually kubectl apply -f /opt/pods.yaml >/dev/null 2>&1
check "a pod of a Deployment runs" kubectl rollout status deployment web --timeout=4m
check "a pod with limits runs" kubectl wait --for=condition=Ready pod/alone --timeout=4m

set -- $(kubectl get pod alone -o jsonpath='{.metadata.uid} {.status.containerStatuses[0].containerID}')
scope=cri-containerd-${2#containerd://}.scope
slice=kubepods-pod$(echo $1 | tr - _).slice
check "systemd has the container in its pod's slice" same "$(systemctl show --value -p ControlGroup $scope)" "/kubepods.slice/$slice/$scope"
check "systemd knows the container's limit" same "$(systemctl show --value -p MemoryMax $scope)" 67108864

nice_of() { cut -d" " -f19 /proc/$1/stat; }
check "atoll has a raised CPU priority" same "$(nice_of $(systemctl show --value -p MainPID atoll))" -10
check "containers do not inherit the priority" same "$(nice_of $(pidof -s hello))" 0

before=$(pidof hello)
check "the unit restarts" systemctl restart atoll
check "the node is Ready again" eventually kubectl wait --for=condition=Ready node/vm --timeout=2m
check "the restart left pods alone" same "$(pidof hello)" "$before"
check "the kubelet holds up shutdowns" eventually sh -c 'systemd-inhibit --list | grep kubelet'
[ $failed = 0 ] || journalctl -u atoll -n 60 -o cat | cat
exit $failed
`

const rebooted = checks + `
# First, because the kubelet may remove the logs of an ended pod once it has started.
check "the shutdown waited for pods" grep -h ' ended$' /var/log/pods/default_alone_*/hello/0.log
check "the unit runs after the reboot" eventually systemctl is-active atoll
check "the pod of the Deployment comes back" eventually pidof hello
check "the Deployment is whole" kubectl rollout status deployment web --timeout=4m
# The kubelet releases its inhibitor without waiting for the API, so the pod's end may not have been recorded.
ended_or_restarted() {
	kubectl get pod alone -o jsonpath='{.status.phase} {.status.containerStatuses[0].restartCount} {.status.containerStatuses[0].ready}' |
		grep -Ex 'Succeeded 0 false|Running 1 true'
}
check "the pod without a controller has ended or was restarted" eventually ended_or_restarted

check "atoll-killall.sh" atoll-killall.sh
check "no process is left" same "$(pidof atoll hello pause containerd-shim-runc-v2)" ""
check "no mount is left" same "$(grep -E 'atoll|kubelet|netns' /proc/mounts)" ""
check "no link is left" same "$(ls /sys/class/net)" "$(cat /opt/links)"
check "no packet rule is left" same "$(/var/lib/atoll/data/*/bin/nft list tables 2>&1)" ""
check "no slice is left" same "$(systemctl list-units --all --plain --no-legend 'kubepods*' 'cri-containerd*')" ""
check "atoll-uninstall.sh" atoll-uninstall.sh --yes
files >/opt/files.now
check "no file is left" diff /opt/files /opt/files.now
[ $failed = 0 ] || journalctl -u atoll -n 60 -o cat | cat
exit $failed
`

// TestSystemd takes a box with systemd through its life: installation, restart of the service, reboot, and removal.
func TestSystemd(t *testing.T) {
	tier.Soak(t, 30*time.Minute, tier.VM)
	h, root := prepare(t)
	debian, err := vm.Debian(t.Context(), filepath.Join(root, "out", "vm"))
	if err != nil {
		t.Fatal(err)
	}
	archives := filepath.Join(t.TempDir(), "images")
	if _, err := images.Build(t.Context(), root, archives); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	box := vm.Machine{
		Root: debian, Disk: filepath.Join(t.TempDir(), "disk.img"), DiskMB: 6144, MemoryMB: 6144,
		Files: map[string]string{
			"/usr/local/bin/atoll": filepath.Join(root, "bin", "atoll"), "/opt/install.sh": filepath.Join(root, "scripts", "install.sh"),
			"/var/lib/atoll/agent/images/hello.tar": filepath.Join(archives, "hello.tar"),
		},
	}
	for _, script := range []string{installed, rebooted} {
		box.Script, box.Output = script, t.Output()
		began := time.Now()
		code, err := h.Run(ctx, box)
		t.Logf("took %s with its shutdown", time.Since(began).Round(time.Second))
		if err != nil || code != 0 {
			t.Fatalf("exit code %d, %v", code, err)
		}
	}
}
