package vm

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"github.com/atollhq/atoll/internal/remedy"
)

// Firmware is what the machine runs first.
type Firmware int

const (
	BIOS       Firmware = iota // boots fastest
	UEFI                       // OVMF
	SecureBoot                 // OVMF with Microsoft's keys, for Machine.BootDevices with a signed boot chain
)

// Device is the QEMU arguments for one piece of hardware. Its id names the device in monitor commands, and is also its
// serial number.
type Device []string

// NVMe is a disk backed by an existing raw image.
func NVMe(id, image string) Device { return drive("nvme", id, image) }

// USBStick is a removable disk backed by an existing raw image.
func USBStick(id, image string) Device { return drive("usb-storage,removable=on", id, image) }

func drive(model, id, image string) Device {
	return Device{
		"-drive", fmt.Sprintf("if=none,format=raw,id=%s-image,file=%s", id, image),
		"-device", fmt.Sprintf("%s,id=%s,serial=%[2]s,drive=%[2]s-image", model, id),
	}
}

// Watchdog is an Intel 6300ESB. When the watchdog resets the machine, Run returns ErrEnded.
func Watchdog() Device { return Device{"-device", "i6300esb"} }

// USBSerial is an FTDI adapter (0403:6001). The adapter is plugged in while a client is connected to the Unix socket,
// and that client is the far end of the line.
func USBSerial(id, socket string) Device {
	return Device{
		"-chardev", fmt.Sprintf("socket,id=%s-line,server=on,wait=off,path=%s", id, socket),
		"-device", fmt.Sprintf("usb-serial,id=%s,serial=%[1]s,chardev=%[1]s-line", id),
	}
}

// hardware adds a Machine's devices to QEMU's command, and owns what the devices need on the host.
type hardware struct {
	qemu, swtpm *exec.Cmd
}

func (h *hardware) add(args ...string) { h.qemu.Args = append(h.qemu.Args, args...) }

func (h *hardware) attach(m Machine, work string) error {
	if err := os.MkdirAll(m.State, 0o700); err != nil {
		return err
	}
	if m.Firmware != BIOS {
		if err := h.attachUEFI(m); err != nil {
			return remedy.Wrap(fmt.Errorf("set up UEFI: %w", err), "apt-get install ovmf")
		}
	}
	if m.TPM {
		if err := h.attachTPM(m.State, filepath.Join(work, "tpm.sock")); err != nil {
			return remedy.Wrap(fmt.Errorf("start the TPM: %w", err), "apt-get install swtpm")
		}
	}
	if m.Monitor != "" {
		h.add("-qmp", "unix:"+m.Monitor+",server=on,wait=off")
	}
	if len(m.Devices) > 0 || m.Monitor != "" {
		h.add("-device", "qemu-xhci")
	}
	for _, device := range m.Devices {
		h.add(device...)
	}
	if m.NIC == nil {
		return nil
	}
	tap, err := m.NIC.plug()
	if err != nil {
		return err
	}
	h.qemu.ExtraFiles = []*os.File{tap}
	device := "virtio-net-pci,id=eth0,netdev=lan,romfile=,mac=" + m.NIC.mac().String()
	h.add("-netdev", "tap,id=lan,fd=3", "-device", device)
	if m.NIC.Capture != "" {
		h.add("-object", "filter-dump,id=capture,netdev=lan,file="+m.NIC.Capture)
	}
	return nil
}

func (h *hardware) attachUEFI(m Machine) error {
	const ovmf = "/usr/share/OVMF/"
	suffix := "_4M.fd"
	h.add("-machine", "q35")
	if m.Firmware == SecureBoot {
		suffix = "_4M.ms.fd"
		h.add("-machine", "smm=on", "-global", "driver=cfi.pflash01,property=secure,value=on")
	}
	variables := filepath.Join(m.State, "OVMF_VARS"+suffix)
	h.add("-drive", "if=pflash,format=raw,readonly=on,file="+ovmf+"OVMF_CODE"+suffix,
		"-drive", "if=pflash,format=raw,file="+variables)
	if _, err := os.Stat(variables); err == nil {
		return nil
	}
	return copyFile(ovmf+"OVMF_VARS"+suffix, variables, 0o600)
}

// attachTPM hands swtpm a socket that already listens, so QEMU cannot connect too early.
func (h *hardware) attachTPM(state, socket string) error {
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: socket})
	if err != nil {
		return err
	}
	listener.SetUnlinkOnClose(false)
	defer func() { _ = listener.Close() }()
	file, err := listener.File()
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	swtpm := exec.Command("swtpm", "socket", "--tpm2", "--tpmstate", "dir="+state, "--ctrl", "type=unixio,fd=3")
	swtpm.ExtraFiles, swtpm.Stderr = []*os.File{file}, os.Stderr
	swtpm.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := swtpm.Start(); err != nil {
		return err
	}
	h.swtpm = swtpm
	h.add("-chardev", "socket,id=swtpm,path="+socket, "-tpmdev", "emulator,id=tpm,chardev=swtpm",
		"-device", "tpm-tis,tpmdev=tpm")
	return nil
}

func (h *hardware) release() {
	for _, file := range h.qemu.ExtraFiles {
		_ = file.Close()
	}
	if h.swtpm != nil { // the TPM loses power with the machine
		_ = h.swtpm.Process.Kill()
		_ = h.swtpm.Wait()
	}
}
