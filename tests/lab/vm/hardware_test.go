package vm_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
	"github.com/atollhq/atoll/tests/lab/vm"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// prepareGeneric returns a host with the generic kernel, and the repository's root.
func prepareGeneric(t *testing.T) (vm.Host, string) {
	t.Helper()
	root, err := lab.Repository()
	must(t, err)
	h, err := vm.PrepareGeneric(t.Context(), filepath.Join(root, "out", "vm"))
	must(t, err)
	return h, root
}

func start(t *testing.T, h vm.Host, m vm.Machine) *vm.Guest {
	t.Helper()
	began := time.Now()
	g, err := h.Start(t.Context(), m)
	must(t, err)
	t.Cleanup(g.Kill)
	t.Logf("booted in %.0f s", time.Since(began).Seconds())
	return g
}

// expect repeats the script until the script succeeds and prints want.
func expect(t *testing.T, g *vm.Guest, script, want string) string {
	t.Helper()
	for began := time.Now(); ; time.Sleep(2 * time.Second) {
		out, err := g.Exec(t.Context(), script)
		if err == nil && strings.Contains(out, want) {
			t.Logf("%3.0f s: %.90q", time.Since(began).Seconds(), script)
			return out
		}
		if time.Since(began) > 4*time.Minute || errors.Is(err, vm.ErrEnded) {
			t.Fatalf("%s: want %q, got %v:\n%s", script, want, err, out)
		}
	}
}

// nicOf puts a machine in the place of a node that the lab has not started.
func nicOf(t *testing.T, l *lab.Lab, node int) *vm.NIC {
	t.Helper()
	router, err := l.Site(1).RouterPID()
	must(t, err)
	return &vm.NIC{RouterPID: router, Address: l.Site(1).Node(node).Address()}
}

func blankImage(t *testing.T) string {
	t.Helper()
	image := filepath.Join(t.TempDir(), "blank.img")
	must(t, os.WriteFile(image, make([]byte, 1<<20), 0o600))
	return image
}

func TestHardware(t *testing.T) {
	tier.Soak(t, 5*time.Minute, tier.VM)
	h, _ := prepareGeneric(t)
	dir := t.TempDir()
	monitor, scanner := filepath.Join(dir, "monitor"), filepath.Join(dir, "scanner")
	g := start(t, h, vm.Machine{
		CPUs: 1, MemoryMB: 512, Firmware: vm.UEFI, TPM: true, Monitor: monitor,
		Devices: []vm.Device{
			vm.NVMe("ssd", blankImage(t)), vm.USBStick("stick", blankImage(t)), vm.USBSerial("scanner", scanner),
			vm.Watchdog(),
		},
	})
	expect(t, g, "modprobe -a crct10dif_generic crc64_rocksoft_generic nvme xhci_pci ftdi_sio i6300esb", "")
	expect(t, g, "ls /sys/firmware", "efi")
	expect(t, g, "cat /sys/class/tpm/tpm0/tpm_version_major", "2")
	expect(t, g, "cat /sys/block/nvme0n1/device/serial", "ssd")

	expect(t, g, "cat /sys/bus/usb/devices/*/serial", "stick")
	_, err := vm.Monitor(t.Context(), monitor, "device_del stick")
	must(t, err)
	expect(t, g, "! grep stick /sys/bus/usb/devices/*/serial", "")
	if _, err := vm.Monitor(t.Context(), monitor, "device_del stick"); err == nil {
		t.Error("the monitor removed the stick twice")
	}
	_, err = vm.Monitor(t.Context(), monitor, "qom-set /machine/peripheral/ssd smart_critical_warning 4")
	must(t, err)

	line, err := net.Dial("unix", scanner)
	must(t, err)
	expect(t, g, "exec 3</dev/ttyUSB0; head -n 1 <&3 >/run/scanned &", "")
	_, err = fmt.Fprintln(line, "4006381333931")
	must(t, err)
	expect(t, g, "cat /run/scanned", "4006381333931")
	must(t, line.Close())
	expect(t, g, "! ls /dev/ttyUSB0", "")

	out, err := g.Exec(t.Context(), "timeout 50 watchdog -F -T 2 -t 60 /dev/watchdog")
	if !errors.Is(err, vm.ErrEnded) {
		t.Errorf("the watchdog did not reset the machine: %v: %s", err, out)
	}
}

func TestFirmwareTriesTheStick(t *testing.T) {
	tier.Soak(t, 3*time.Minute, tier.VM)
	h, _ := prepareGeneric(t)
	ctx, cut := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cut()
	var console []byte
	_, err := h.Run(ctx, vm.Machine{
		CPUs: 1, MemoryMB: 512, Firmware: vm.SecureBoot, BootDevices: true,
		Devices: []vm.Device{vm.USBStick("stick", blankImage(t))},
		Console: writerFunc(func(p []byte) {
			if console = append(console, p...); bytes.Contains(console, []byte("USB HARDDRIVE stick")) {
				cut()
			}
		}),
	})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("%v; console: %q", err, console)
	}
}

func TestNetwork(t *testing.T) {
	tier.Soak(t, 5*time.Minute, tier.VM)
	h, root := prepareGeneric(t)
	debian, err := vm.Debian(t.Context(), filepath.Join(root, "out", "vm"))
	must(t, err)
	l := lab.New(t, lab.Options{Nodes: 2})
	_, err = l.StartHub(t.Context())
	must(t, err)
	hub, err := l.World()
	must(t, err)
	first := nicOf(t, l, 1)
	expect(t, start(t, h, vm.Machine{CPUs: 1, MemoryMB: 512, NIC: first, Root: debian, Hostname: "n1"}), "uname -n", "n1")
	g := start(t, h, vm.Machine{CPUs: 1, MemoryMB: 512, NIC: nicOf(t, l, 2)})
	expect(t, g, fmt.Sprint("ping -c 1 ", first.Address), "")
	connect := fmt.Sprintf("nc -w 2 %s 443 -e true", hub)
	expect(t, g, connect, "")
	must(t, l.Site(1).CutWAN())
	expect(t, g, "! "+connect, "")
}

func TestInstalledDebianHasAKernelUpdate(t *testing.T) {
	tier.Soak(t, 15*time.Minute, tier.VM)
	h, root := prepareGeneric(t)
	m, err := vm.InstalledDebian(t.Context(), filepath.Join(root, "out", "vm"))
	must(t, err)
	m.CPUs, m.MemoryMB, m.Console = 1, 1024, t.Output()
	g := start(t, h, m)
	expect(t, g, "ls /boot/vmlinuz-$(uname -r) && apt-get update && apt-get -s dist-upgrade", "Inst linux-image-")
}
