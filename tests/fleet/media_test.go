package fleet_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/tests/lab/tier"
	"github.com/atollhq/atoll/tests/lab/vm"
)

// shopPC is a virtual machine with Secure Boot, a TPM, no keyboard, and a stick that comes first in the boot order.
type shopPC struct {
	t             *testing.T
	host          vm.Host
	machine       vm.Machine
	disk, console string
	powerOff      func()
}

func newShopPC(t *testing.T, stick string) *shopPC {
	t.Helper()
	cache, err := filepath.Abs("../../out/vm")
	noError(t, err)
	host, err := vm.PrepareGeneric(t.Context(), cache)
	noError(t, err)
	dir := t.TempDir()
	pc := &shopPC{t: t, host: host, disk: filepath.Join(dir, "ssd"), console: filepath.Join(dir, "console"), powerOff: func() {}}
	noError(t, errors.Join(os.WriteFile(pc.disk, nil, 0o600), os.Truncate(pc.disk, 32<<30)))
	devices := []vm.Device{vm.USBStick("stick", stick), vm.NVMe("ssd", pc.disk)}
	for i, device := range devices {
		device[len(device)-1] += fmt.Sprint(",bootindex=", i)
	}
	pc.machine = vm.Machine{CPUs: 1, Firmware: vm.SecureBoot, TPM: true, State: dir, BootDevices: true, Devices: devices}
	t.Cleanup(func() { pc.powerOff() })
	return pc
}

// powerCycle cuts the power, clears the screen, and runs the machine through its reboots.
func (pc *shopPC) powerCycle() {
	pc.powerOff()
	console, err := os.Create(pc.console)
	noError(pc.t, err)
	ctx, cancel := context.WithCancel(pc.t.Context())
	machine, off := pc.machine, make(chan struct{})
	machine.Console, pc.powerOff = console, func() { cancel(); <-off }
	go func() {
		defer close(off)
		for err == nil {
			_, err = pc.host.Run(ctx, machine)
		}
		if err = errors.Join(err, console.Close()); ctx.Err() == nil {
			pc.t.Error(err)
		}
	}()
}

func (pc *shopPC) awaitScreen(pattern string) (found []string) {
	pc.t.Helper()
	eventually(pc.t, 20*time.Minute, pattern, func() error {
		screen := readText(pc.t, pc.console)
		if found = regexp.MustCompile(pattern).FindStringSubmatch(screen); found == nil {
			return fmt.Errorf("%q", tail(screen, 30))
		}
		return nil
	})
	pc.t.Logf("%s %q", time.Now().Format(time.TimeOnly), found[0])
	return found
}

func buildStick(t *testing.T, h *hubProcess) string {
	t.Helper()
	stick := filepath.Join(t.TempDir(), "stick")
	// On a busy host the kernel's check of the emulated timer fails.
	argv := append(slices.Clone(h.in), binary(t), "fleet", "media", "--cache-dir", "../../out/media", "--kernel-args", "console=ttyS0 no_timer_check tsc=reliable", stick)
	cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
	cmd.Env = append(os.Environ(), "ATOLL_FLEET_KUBECONFIG="+h.kubeconfig())
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	noError(t, err)
	return stick
}

func TestMediaProtectsDisks(t *testing.T) {
	tier.Soak(t, 15*time.Minute, tier.VM)
	h := newHub(t, porttest.Reserve(t).String())
	h.start()
	pc := newShopPC(t, buildStick(t, h))
	modified := func() time.Time {
		info, err := os.Stat(pc.disk)
		noError(t, err)
		return info.ModTime()
	}
	runOnHost(t, "mke2fs", "-qF", pc.disk, "64M")
	before := modified()
	pc.powerCycle()
	pc.awaitScreen("Nothing was changed. The disk /dev/nvme0n1 has data")
	if pc.powerOff(); !modified().Equal(before) {
		t.Error("the installer wrote to a disk with data")
	}

	noError(t, errors.Join(os.Truncate(pc.disk, 0), os.Truncate(pc.disk, 32<<30)))
	pc.powerCycle()
	eventually(t, 5*time.Minute, "the copy's beginning", func() error { return exec.Command("blkid", "-p", "-O", "257MiB", pc.disk).Run() })
	pc.powerCycle()
	pc.awaitScreen("Installing atoll")
	code := pc.awaitScreen(`(Code: \S+)\s+No contact`)[1]

	pc.powerCycle()
	pc.awaitScreen("installed already. Starting from the disk")
	pc.awaitScreen(code)

	// GRUB misses the marker if a firmware's fast boot hides the disk. The installer must then notice by itself.
	pc.powerOff()
	runOnHost(t, "mdel", "-i", pc.disk+"@@1M", "::atoll-installed")
	pc.powerCycle()
	pc.awaitScreen("installed on /dev/nvme0n1 already")
	pc.awaitScreen(code)
}

// TestMediaFallsBack runs the stick's real scripts and signed GRUB, without a site. The steps are in kernel-trials.sh.
func TestMediaFallsBack(t *testing.T) {
	tier.Soak(t, 20*time.Minute, tier.VM)
	h := newHub(t, porttest.Reserve(t).String())
	h.start()
	stick := buildStick(t, h)
	runOnHost(t, "debugfs", "-w", "-f", write(t, `write testdata/kernel-trials.sh kernel-trials.sh
cd /etc/systemd/system
write testdata/kernel-trials.service kernel-trials.service
cd multi-user.target.wants
symlink kernel-trials.service ../kernel-trials.service
rm atoll-spare.service
`), fmt.Sprintf("%s?offset=%d", stick, 129<<20))
	pc := newShopPC(t, stick)
	pc.machine.TPM = false
	pc.powerCycle()
	good := regexp.QuoteMeta(pc.awaitScreen(`default: (\S+), failure: none`)[1])
	fellBack := func(cause string) string {
		return `(?s:.*)default: ` + good + `, failure: kernel ` + cause + `.*; the node fell back to kernel ` + good
	}
	pc.awaitScreen("Kernel panic" + fellBack("91 did not boot"))
	pc.awaitScreen("the initrd hangs" + fellBack("92 did not boot"))
	pc.awaitScreen("on trial: 93" + fellBack("93 booted, but the node did not rejoin"))
	pc.awaitScreen("the timer has ended without a reset")
	pc.awaitScreen("default: 94, failure: none")
}
