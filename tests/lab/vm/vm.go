// Package vm runs a shell script in a small virtual machine, to show what works on another kind of host: Debian's own kernel with
// loadable modules, control groups v2 only, and nothing but busybox.
//
// The kernel is taken from Debian's package, qemu from Debian too. The root file system is an ext4 image made from files that the
// caller names. Without hardware virtualization the processor is emulated, which is about ten to twenty times slower: right for
// "does it work at all", wrong for figures.
//
// A machine that is killed loses what its kernel had not written to the image yet: a true power cut for the file systems in it.
package vm

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"

	"github.com/atollhq/atoll/internal/remedy"
)

// flavour is one of Debian's kernels.
type flavour struct {
	pkg string // depends on the package of the newest version
	dir string // in the cache
}

// unusedModules drive hardware that no machine here has. They are over half of the generic kernel, and every disk gets
// a copy of the modules.
var unusedModules = []string{
	"sound", "drivers/media", "drivers/infiniband", "drivers/staging", "drivers/comedi", "drivers/iio",
	"drivers/net/wireless", "drivers/net/ethernet",
	"drivers/gpu/drm/amd", "drivers/gpu/drm/i915", "drivers/gpu/drm/nouveau", "drivers/gpu/drm/radeon",
}

// ErrEnded means that the machine was reset or switched itself off while its script ran.
var ErrEnded = errors.New("the machine ended before its script did")

// Host is what machines are made of.
type Host struct {
	Kernel  string // vmlinuz
	Modules string // folder lib/modules/<version> that belongs to it
	Busybox string // static
	QEMU    string
	Accel   string // "kvm" or "tcg"
}

// Prepare finds qemu and busybox, and fetches the kernel into dir unless it is there.
func Prepare(ctx context.Context, dir string) (Host, error) {
	return prepare(ctx, dir, flavour{"linux-image-cloud-amd64", "kernel"})
}

// PrepareGeneric is Prepare with the kernel for real hardware, which also has USB and hardware watchdogs.
func PrepareGeneric(ctx context.Context, dir string) (Host, error) {
	return prepare(ctx, dir, flavour{"linux-image-amd64", "kernel-generic"})
}

func prepare(ctx context.Context, dir string, kernel flavour) (Host, error) {
	h := Host{Busybox: "/bin/busybox", Accel: accelerator()}
	var err error
	if h.QEMU, err = exec.LookPath("qemu-system-x86_64"); err != nil {
		return h, remedy.Wrap(fmt.Errorf("find qemu: %w", err), "apt-get install --no-install-recommends qemu-system-x86 busybox-static")
	}
	if _, err := os.Stat(h.Busybox); err != nil {
		return h, remedy.Wrap(fmt.Errorf("find busybox: %w", err), "apt-get install busybox-static")
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return h, err
	}
	if !h.findKernel(filepath.Join(dir, kernel.dir)) {
		if err := h.fetchKernel(ctx, dir, kernel); err != nil {
			return h, remedy.Wrap(fmt.Errorf("fetch Debian's kernel: %w", err), "check that apt-get download %s works", kernel.pkg)
		}
		if !h.findKernel(filepath.Join(dir, kernel.dir)) {
			return h, fmt.Errorf("no kernel in the packages that %s depends on", kernel.pkg)
		}
	}
	return h, nil
}

// accelerator chooses hardware virtualization only where the processor has it. /dev/kvm alone says nothing: some clouds offer a kind
// that ordinary kernels cannot boot on.
func accelerator() string {
	info, err := os.ReadFile("/proc/cpuinfo")
	if err != nil {
		return "tcg"
	}
	if _, err := os.Stat("/dev/kvm"); err != nil {
		return "tcg"
	}
	for _, flag := range []string{" vmx ", " svm "} {
		if bytes.Contains(info, []byte(flag)) {
			return "kvm"
		}
	}
	return "tcg"
}

func (h *Host) findKernel(dir string) bool {
	kernels, _ := filepath.Glob(filepath.Join(dir, "boot/vmlinuz-*")) // the pattern is valid
	for _, k := range kernels {
		modules := filepath.Join(dir, "lib/modules", strings.TrimPrefix(filepath.Base(k), "vmlinuz-"))
		if _, err := os.Stat(modules); err == nil {
			h.Kernel, h.Modules = k, modules
			return true
		}
	}
	return false
}

// fetchKernel downloads the package and unpacks it. Nothing is installed.
func (h Host) fetchKernel(ctx context.Context, dir string, kernel flavour) error {
	out, err := exec.CommandContext(ctx, "apt-cache", "depends", kernel.pkg).Output()
	if err != nil {
		return fmt.Errorf("ask for the newest kernel: %w", err)
	}
	var name string
	for line := range strings.Lines(string(out)) {
		if dep, ok := strings.CutPrefix(strings.TrimSpace(line), "Depends: linux-image-"); ok {
			name = "linux-image-" + dep
		}
	}
	if name == "" {
		return errors.New("no such package is known")
	}
	temp, err := os.MkdirTemp(dir, "fetch-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(temp)
	if err := runIn(ctx, temp, "apt-get", "download", name); err != nil {
		return err
	}
	packages, _ := filepath.Glob(filepath.Join(temp, "*.deb")) // the pattern is valid
	if len(packages) != 1 {
		return fmt.Errorf("%s was not downloaded", name)
	}
	if err := runIn(ctx, temp, "dpkg", "-x", packages[0], "kernel"); err != nil {
		return err
	}
	if !h.findKernel(filepath.Join(temp, "kernel")) {
		return fmt.Errorf("%s contains no kernel", name)
	}
	for _, unused := range unusedModules {
		if err := os.RemoveAll(filepath.Join(h.Modules, "kernel", unused)); err != nil {
			return err
		}
	}
	if err := h.indexModules(ctx, filepath.Join(temp, "kernel")); err != nil {
		return err
	}
	return os.Rename(filepath.Join(temp, "kernel"), filepath.Join(dir, kernel.dir))
}

// Machine is one virtual machine to run.
type Machine struct {
	Script   string            // for busybox sh, as root; its exit code ends the machine
	Files    map[string]string // by path in the machine: files of the host
	Root     string            // of a Debian with systemd, see Debian; default: busybox alone
	Disk     string            // image file; made when it does not exist, used again when it does
	DiskMB   int               // default 2048
	MemoryMB int               // default 4096
	CPUs     int               // default 2
	Output   io.Writer         // what the script writes

	Hostname string    // default "vm"; like Files and the NIC's address, it is written when Disk is made
	Firmware Firmware  // default BIOS
	TPM      bool      // a TPM 2.0, emulated by swtpm
	State    string    // directory that keeps the TPM and the UEFI variables between runs; default: both are new
	Devices  []Device  // further hardware
	NIC      *NIC      // default: no network
	Monitor  string    // where QEMU creates the socket for the function Monitor
	Console  io.Writer // everything on the serial line, including the output of the firmware and the kernel

	// BootDevices lets the firmware boot from Devices. The machine then has no Script and no Disk, and Run returns 0
	// when the machine reboots or switches itself off.
	BootDevices bool

	input  *os.File // for the serial line
	loader string   // directory with a UEFI boot loader for the kernel on Disk; Script is then fixed when Disk is made
}

// Run boots the machine, runs the script and returns its exit code. When ctx ends, the machine loses power.
func (h Host) Run(ctx context.Context, m Machine) (code int, err error) {
	work, err := os.MkdirTemp("", "lab-vm-")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(work)
	if m.Disk == "" {
		m.Disk = filepath.Join(work, "disk.img")
	}
	for p, value := range map[*int]int{&m.DiskMB: 2048, &m.MemoryMB: 4096, &m.CPUs: 2} {
		if *p == 0 {
			*p = value
		}
	}
	m.Hostname, m.State = cmp.Or(m.Hostname, "vm"), cmp.Or(m.State, work)
	cpu := "max"
	if h.Accel == "tcg" {
		cpu += ",-aes"  // emulated, these instructions are slower than the ciphers that programs use without them
		cpu += ",-erms" // with this flag the kernel copies byte by byte, which triples the time of file I/O
	}
	cmd := exec.CommandContext(ctx, h.QEMU,
		"-accel", h.Accel, "-cpu", cpu, "-smp", strconv.Itoa(m.CPUs), "-m", strconv.Itoa(m.MemoryMB),
		"-nodefaults", "-no-reboot", "-display", "none", "-serial", "stdio", "-nic", "none")
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} // a killed test leaves no machine behind
	boot, err := h.bootArgs(ctx, work, m)
	if err != nil {
		return 0, err
	}
	cmd.Args = append(cmd.Args, boot...)
	hw := hardware{qemu: cmd}
	defer hw.release()
	if err := hw.attach(m, work); err != nil {
		return 0, err
	}
	out := &console{to: m.Output}
	var problems bytes.Buffer
	cmd.Stdout, cmd.Stderr = out, &problems
	if m.Console != nil {
		cmd.Stdout = io.MultiWriter(out, m.Console)
	}
	if m.input != nil {
		cmd.Stdin = m.input
	}
	runtime.LockOSThread() // QEMU ends with the thread that started it, and tests end the threads that enter a namespace
	defer runtime.UnlockOSThread()
	err = cmd.Run()
	switch {
	case ctx.Err() != nil:
		return 0, context.Cause(ctx)
	case err != nil:
		return 0, fmt.Errorf("run machine: %w: %s", err, problems.Bytes())
	case !out.ended && !m.BootDevices:
		return 0, fmt.Errorf("%w; its last words: %s", ErrEnded, out.tail)
	}
	return out.code, nil
}

// bootArgs makes what the machine boots from, and returns QEMU's arguments for it.
func (h Host) bootArgs(ctx context.Context, work string, m Machine) ([]string, error) {
	if m.BootDevices {
		return nil, nil
	}
	if _, err := os.Stat(m.Disk); errors.Is(err, os.ErrNotExist) {
		if err := h.makeDisk(ctx, filepath.Join(work, "root"), m); err != nil {
			return nil, fmt.Errorf("make disk: %w", err)
		}
	}
	args := []string{"-drive", "format=raw,if=virtio,file=" + m.Disk}
	if m.loader != "" {
		return append(args, "-drive", "format=raw,if=virtio,readonly=on,file=fat:"+m.loader), nil
	}
	initrd := filepath.Join(work, "initrd.gz")
	if err := h.packInitrd(ctx, work, initrd, m.Script); err != nil {
		return nil, fmt.Errorf("pack start-up files: %w", err)
	}
	// On a busy host the kernel's check of the emulated timer fails, and the kernel panics.
	return append(args, "-kernel", h.Kernel, "-initrd", initrd,
		"-append", "console=ttyS0 panic=1 quiet net.ifnames=0 no_timer_check tsc=reliable"), nil
}

func runIn(ctx context.Context, dir, program string, args ...string) error {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", program, err, bytes.TrimSpace(out))
	}
	return nil
}
