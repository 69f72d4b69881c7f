package fleet_test

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
	"github.com/atollhq/atoll/tests/lab/vm"
)

// debianNode is the first server of a site: a virtual machine with systemd, its own kernel, an NVMe disk and a
// watchdog. The hub and the other servers run natively, because three emulated servers are too slow to keep a leader.
type debianNode struct {
	*shop
	host    vm.Host
	machine vm.Machine
	guest   *vm.Guest
	line    string // the install command that the hub printed
}

func newDebianNode(t *testing.T, servers string) *debianNode {
	if os.Getenv("ATOLL_VM") == "" {
		t.Skip("needs QEMU and takes minutes: set ATOLL_VM=1, or run scripts/soak vm")
	}
	root, err := lab.Repository()
	noError(t, err)
	l := lab.New(t, lab.Options{Binary: binary(t), Nodes: 3, Servers: 3, RestartAfter: time.Second, Images: []string{}})
	s := &shop{chain: &chain{t: t, hub: hubInLab(t, l)}, lab: l, site: l.Site(1), nodes: l.Site(1).Nodes()}
	s.hub.start()
	token, hints, err := s.hub.try("fleet", "site", "add", shopName, "--servers", servers, "--hub-allow", "recover,reboot")
	noError(t, err)
	s.token = strings.TrimSpace(token)

	d := &debianNode{shop: s, line: regexp.MustCompile(`\{ echo .*install.sh.*`).FindString(hints)}
	cache, dir := filepath.Join(root, "out", "vm"), t.TempDir()
	d.host, err = vm.Prepare(t.Context(), cache)
	noError(t, err)
	d.machine, err = vm.InstalledDebian(t.Context(), cache)
	noError(t, err)
	router, err := s.site.RouterPID()
	noError(t, err)
	ssd := filepath.Join(dir, "ssd.img")
	noError(t, os.WriteFile(ssd, make([]byte, 1<<20), 0o600))
	m := &d.machine
	m.CPUs = 1 // two emulated processors that share a core wait for each other, and the API server never starts
	m.Hostname, m.NIC = "n1", &vm.NIC{RouterPID: router, Address: s.nodes[0].Address()}
	m.Disk, m.DiskMB, m.State, m.Monitor = filepath.Join(dir, "disk.img"), 16384, dir, filepath.Join(dir, "monitor")
	m.Devices, m.Files = []vm.Device{vm.NVMe("ssd", ssd), vm.Watchdog()}, map[string]string{"/hub-ca.crt": s.hub.caFile()}
	d.boot()
	t.Cleanup(func() {
		if t.Failed() {
			ctx, cancel := lab.Within(time.Minute, "the journal")
			defer cancel()
			t.Log(d.guest.Exec(ctx, "atoll status; journalctl -n 60 -o cat | cut -c -400"))
		}
		d.guest.Kill()
	})
	return d
}

func (d *debianNode) boot() {
	d.t.Helper()
	// The machine outlives the test's context, so that a failed test can read the journal.
	ctx, cancel := lab.Within(time.Hour, "the machine")
	guest, err := d.host.Start(ctx, d.machine)
	if err != nil {
		cancel()
		d.t.Fatal(err)
	}
	go func() { _ = guest.Wait(); cancel() }()
	d.guest = guest
	d.logf("the machine has booted")
}

// bootAgain waits for a reboot or a reset, either of which ends QEMU.
func (d *debianNode) bootAgain() {
	d.t.Helper()
	if err := d.guest.Wait(); !errors.Is(err, vm.ErrEnded) {
		d.t.Fatalf("the machine did not restart: %v", err)
	}
	d.logf("the machine restarts")
	d.boot()
}

func (d *debianNode) sh(script string) string {
	d.t.Helper()
	out, err := d.guest.Exec(context.Background(), script)
	d.logf("%.60s\n%s", script, out)
	noError(d.t, err)
	return strings.TrimSpace(out)
}

// runInstaller runs the hub's line, with more patience for the emulated processor.
func (d *debianNode) runInstaller(flags string) {
	d.t.Helper()
	d.sh(strings.Replace(d.line, "sudo ", "sudo INSTALL_ATOLL_WAIT=600 ", 1) + " " + flags)
	d.sh("systemctl is-enabled atoll && systemctl is-active atoll")
}

func (d *debianNode) awaitOutput(script, pattern string) {
	d.t.Helper()
	eventually(d.t, 10*time.Minute, script+" with "+pattern, func() error {
		out, err := d.guest.Exec(d.t.Context(), script)
		if err != nil || !regexp.MustCompile(pattern).MatchString(out) {
			time.Sleep(5 * time.Second) // each command takes seconds from the node
			return errors.Join(err, errors.New(out))
		}
		d.logf("%s\n%s", script, out)
		return nil
	})
}

// The recovery restarts atoll, which must work under systemd's unit as it does under the lab's init.
func TestMachineRecovers(t *testing.T) {
	tier.Soak(t, 30*time.Minute, tier.VM)
	d := newDebianNode(t, "3")
	others := d.nodes[1:]
	d.install(d.token, others...)
	d.start(others...)
	d.runInstaller("")
	d.hubSays(`Connected`, "fleet", "site", "list")
	d.awaitOutput("atoll kubectl get nodes", `(?s)(n\d +Ready.*){3}`)
	d.sh("atoll kubectl create configmap before --from-literal sale=4711")
	admin := d.rescuer("recover")
	d.kill(others...)
	d.wantText(d.siteRecover(admin, "--yes"), shopName+" has a quorum. It runs no apps.")
	d.awaitOutput("atoll kubectl label --overwrite configmap before written=after -o yaml", "4711")
	d.awaitOutput("systemctl is-active atoll && atoll status | cat", "recovered from quorum loss")
}

// Each step can run alone, and a step that fails leaves the machine to the next.
func TestMachineMaintenance(t *testing.T) {
	tier.Soak(t, 30*time.Minute, tier.VM)
	d := newDebianNode(t, "1")
	d.runInstaller("--host-update-command apt")
	d.awaitOutput("atoll kubectl get nodes", `n1 +Ready`)
	d.hubSays(`Connected`, "fleet", "site", "list")
	for _, step := range []struct {
		name string
		run  func()
	}{{"nvme", d.failNVMe}, {"kernel", d.updateKernel}, {"watchdog", d.hangKernel}} {
		t.Run(step.name, func(part *testing.T) { d.t = part; step.run() })
	}
	d.t = t
}

func (d *debianNode) failNVMe() {
	warn := func(bits string) {
		_, err := vm.Monitor(d.t.Context(), d.machine.Monitor, "qom-set /machine/peripheral/ssd smart_critical_warning "+bits)
		noError(d.t, err)
	}
	warn("4")
	defer warn("0")
	d.hubSays(`nvme0n1 reports degraded reliability`, "fleet", "alerts")
	d.awaitOutput("atoll status", "degraded: disk nvme0n1 reports degraded reliability")
}

func (d *debianNode) updateKernel() {
	before := d.sh("uname -r")
	d.hubSays(regexp.QuoteMeta(before), "fleet", "host", "list")
	ctx, cancel := context.WithTimeout(d.t.Context(), 40*time.Minute)
	defer cancel()
	args := append(slices.Clone(d.hub.in), binary(d.t),
		"fleet", "host", "update", "--site", shopName, "--allow-downtime", "--reason", "monthly patches", "--yes", "--wait")
	update := exec.CommandContext(ctx, args[0], args[1:]...)
	update.Env = append(os.Environ(), "ATOLL_FLEET_KUBECONFIG="+d.hub.kubeconfig(), "HOME="+d.t.TempDir())
	update.Stdout, update.Stderr = d.t.Output(), d.t.Output()
	updated, ended, guest := make(chan error, 1), make(chan error, 1), d.guest
	go func() { updated <- update.Run() }()
	go func() { ended <- guest.Wait() }()
	select {
	case err := <-updated:
		d.t.Fatalf("the command ended before a reboot: %v\n%s", err, d.sh("tail /var/lib/atoll/agent/logs/host-update.log"))
	case <-ended:
	}
	d.bootAgain()
	noError(d.t, <-updated)
	after := d.sh("uname -r")
	if after == before {
		d.t.Errorf("the machine still runs %s", before)
	}
	d.hubSays(regexp.QuoteMeta(after), "fleet", "host", "list")
	d.awaitOutput("atoll kubectl get nodes", `n1 +Ready +control-plane`) // and not cordoned
}

func (d *debianNode) hangKernel() {
	const state = "cat /sys/class/watchdog/watchdog0/state"
	d.awaitOutput(state, `^active`)
	// With panic=0 the kernel hangs for ever, so only the watchdog can end the machine.
	d.sh("echo 0 >/proc/sys/kernel/panic; (sleep 3; echo c >/proc/sysrq-trigger) &")
	d.bootAgain()
	d.awaitOutput("atoll status | cat", "reset by its watchdog")
	d.awaitOutput(state, `^active`)
	d.awaitOutput("systemctl is-active atoll && atoll kubectl get nodes", `n1 +Ready`)
}
