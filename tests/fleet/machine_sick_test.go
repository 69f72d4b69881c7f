package fleet_test

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
	"github.com/atollhq/atoll/tests/lab/vm"
)

// machineSickness is a fault of the machine's only disk. A step is a shell script, or a command of QEMU's monitor.
type machineSickness struct {
	name        string
	begin, cure string // without a cure, the machine is switched off and its disk checked
}

const (
	// throttleDisk takes the limits in bytes and in operations a second: each in all, for reads and for writes.
	throttleDisk = "block_set_io_throttle virtio0 "
	liftThrottle = throttleDisk + "0 0 0 0 0 0"
	removeDisk   = "drive_del virtio0"
)

func machineSicknesses() []machineSickness {
	const fill = `(while [ -e /run/fill ]; do
		fallocate -l $(($(stat -f -c '%f * %S' /) * 9 / 10)) /var/fill/$((n += 1)); sleep 0.2; done >/dev/null 2>&1 &)`
	return []machineSickness{
		{name: "disk-hang", begin: throttleDisk + "1 0 0 0 0 0", cure: liftThrottle},
		{name: "disk-crawl", begin: throttleDisk + "0 0 0 0 0 2", cure: liftThrottle},
		{name: "disk-slow", begin: throttleDisk + "0 0 0 0 0 50", cure: liftThrottle},
		{name: "disk-full", begin: "mkdir /var/fill; touch /run/fill; " + fill, cure: "rm /run/fill; sleep 2; rm -r /var/fill"},
		{name: "disk-inodes", begin: "mkdir /var/fill; cd /var/fill; seq $(stat -f -c %d /) | xargs touch 2>/dev/null; true", cure: "rm -r /var/fill"},
		{name: "disk-readonly", begin: "mount -o remount,errors=remount-ro / && echo test >/sys/fs/ext4/vda/trigger_fs_error"},
		{name: "disk-errors", begin: removeDisk},
	}
}

// sickMachine is a shop whose third server is a virtual machine. That server's lab node stays off, and lends its name
// and its address.
type sickMachine struct {
	*debianNode
	node *lab.Node
}

// TestMachineSickDisk repeats the sick disks of TestShopSickServer under systemd and cgroup v2. Unlike a lab node's
// drive, the machine's disk also holds the binary, the journal and the rest of the system.
func TestMachineSickDisk(t *testing.T) {
	tier.Soak(t, 40*time.Minute, tier.VM)
	m := openSickMachine(t)
	for _, sickness := range machineSicknesses() {
		m.bringDatabase()
		cure := func() {}
		t.Run(sickness.name, func(t *testing.T) {
			cure = func() { m.cure(sickness) }
			m.suffer(t, sickness)
		})
		cure()
		m.wantAllSales()
	}
}

func openSickMachine(t *testing.T) sickMachine {
	root, err := lab.Repository()
	noError(t, err)
	cache, dir := filepath.Join(root, "out", "vm"), t.TempDir()
	d := &debianNode{}
	d.host, err = vm.Prepare(t.Context(), cache)
	noError(t, err)
	if d.host.Accel != "kvm" {
		t.Skip("needs KVM: an emulated server is set aside for its starved CPU as soon as it gets the database")
	}
	debian, err := vm.Debian(t.Context(), cache)
	noError(t, err)
	d.shop = openShop(t, shopOptions{plainDisks: true, editFiles: placeByLabels(t)})
	m := sickMachine{d, d.nodes[2]}
	d.nodes = d.nodes[:2]
	d.kill(m.node)

	router, err := d.site.RouterPID()
	noError(t, err)
	d.machine = vm.Machine{
		Hostname: m.node.Hostname(), NIC: &vm.NIC{RouterPID: router, Address: m.node.Address()}, Root: debian, CPUs: 1,
		Disk: filepath.Join(dir, "disk.img"), DiskMB: 4096, Monitor: filepath.Join(dir, "monitor"),
		Files: map[string]string{
			"/usr/bin/atoll": binary(t), "/opt/install.sh": filepath.Join(root, "scripts", "install.sh"),
			"/etc/atoll/hub-ca.crt": d.hub.caFile(),
		},
	}
	d.boot()
	t.Cleanup(func() { d.guest.Kill() })
	d.sh(fmt.Sprintf("echo 'vip: %s' >/etc/atoll/config.yaml", d.vip))
	d.sh(fmt.Sprintf("INSTALL_ATOLL_SKIP_DOWNLOAD=true INSTALL_ATOLL_BIN_DIR=/usr/bin INSTALL_ATOLL_WAIT=900 ATOLL_TOKEN='%s' "+
		"sh /opt/install.sh server --hub %s --hub-ca-file /etc/atoll/hub-ca.crt", d.token, d.hub.url()))
	return m
}

// bringDatabase returns when the database has sold from the machine for a while, and the hub sees no trouble there.
func (m sickMachine) bringDatabase() {
	m.t.Helper()
	var calm, reported time.Time
	noError(m.t, tryFor(15*time.Minute, func() error {
		time.Sleep(2 * time.Second)
		err := m.moveDatabase()
		last, _ := m.sales.streak()
		verdict, hubErr := m.hubVerdict()
		if hubErr == nil && mentionsAny(verdict.Text, m.node.Hostname()) {
			hubErr = errors.New(verdict.Text)
		}
		err = errors.Join(err, last.err, hubErr)
		if err != nil || calm.IsZero() {
			calm = time.Now()
		}
		if err != nil && time.Since(reported) > time.Minute {
			reported = time.Now()
			m.logf("waiting for the database in the machine: %.300v", err)
		}
		if time.Since(calm) < steadyAfter {
			return errors.Join(errors.New("the machine does not run the database steadily"), err)
		}
		return nil
	}))
	m.logf("the database runs in the machine")
}

// moveDatabase takes the next step, and returns nil once the database is on the machine.
func (m sickMachine) moveDatabase() error {
	peer, whole := m.nodes[0], false
	err := m.editNodeThrough(peer, m.node, func(node *corev1.Node) bool {
		_, labelled := node.Labels["prefer/db"]
		node.Labels["prefer/db"] = ""
		whole = labelled && len(node.Spec.Taints) == 0
		return !labelled
	})
	if err != nil || !whole {
		return errors.Join(errors.New("the machine is tainted"), err)
	}
	list, err := peer.Exec(m.t.Context(), "atoll", "volume", "list")
	if err != nil || !threeCurrentCopies.MatchString(list) {
		return errors.Join(errors.New(list), err)
	}
	return m.core(peer, func(ctx context.Context, core corev1client.CoreV1Interface) error {
		pod, err := core.Pods("shop").Get(ctx, "db-0", metav1.GetOptions{})
		if err != nil || pod.Spec.NodeName == m.node.Hostname() {
			return err
		}
		if pod.Status.Phase == corev1.PodRunning {
			err = core.Pods("shop").Delete(ctx, pod.Name, metav1.DeleteOptions{})
		}
		return errors.Join(fmt.Errorf("the database is on %q", pod.Spec.NodeName), err)
	})
}

func (m sickMachine) step(command string) {
	if !strings.HasPrefix(command, throttleDisk) && command != removeDisk {
		m.sh(command)
		return
	}
	_, err := vm.Monitor(m.t.Context(), m.machine.Monitor, command)
	noError(m.t, err)
}

func (m sickMachine) suffer(t *testing.T, s machineSickness) {
	m.sh("atoll status | cat") // as on a machine whose operator has run the command before, so that its pages are cached
	m.step(s.begin)
	p := &patient{shop: m.in(t), node: m.node, peer: m.nodes[0]}
	r := sickRecord{node: m.node.Hostname(), began: time.Now()}
	common := sicknesses()[slices.IndexFunc(sicknesses(), func(other sickness) bool { return other.name == s.name })]
	ctx, stop := context.WithCancel(t.Context())
	var watching sync.WaitGroup
	watching.Go(func() { r.setAside, r.cause = p.watchTaint(ctx, r.began) })
	for range loop.NowAndEvery(ctx, 500*time.Millisecond) {
		if p.observe(common, &r) {
			break
		}
	}
	stop()
	watching.Wait()
	p.judge(common, r)
	p.logf("result %s on %s", s.name, r)

	asking, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	status, err := m.guest.Exec(asking, "atoll status | cat")
	p.logf("the machine's status: %v\n%s", err, status)
	if t.Failed() {
		p.keepLogs(p.describe(r))
	}
}

func (m sickMachine) cure(s machineSickness) {
	if s.cure != "" {
		m.step(s.cure)
	} else {
		m.guest.Kill()
		const repaired = 1
		check := exec.CommandContext(m.t.Context(), "e2fsck", "-y", m.machine.Disk)
		out, err := check.CombinedOutput()
		if err != nil && check.ProcessState.ExitCode() != repaired {
			m.t.Fatalf("e2fsck: %v\n%s", err, out)
		}
		m.boot()
	}
	if m.t.Failed() {
		m.sh("journalctl -u atoll -n 150 -o cat | cut -c -300")
	}
	m.awaitOutput("atoll kubectl get --raw /readyz", "ok")
	eventually(m.t, time.Minute, "the end of the wait", func() error { return m.editNodeThrough(m.nodes[0], m.node, removeUnfitTaints) })
}
