package fleet_test

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
	"github.com/atollhq/atoll/tests/lab/vm"
)

const machineDeviceClasses = `apiVersion: atoll.dev/v1
kind: SiteSettings
metadata: {name: atoll}
spec:
  deviceClasses:
    - {name: scanner, usb: {vendor: "0403", product: "6001"}}
    - {name: keyboard, usb: {vendor: "0627", product: "0001", serialNumber: wedge}}
    - {name: stick, usb: {vendor: "46f4", product: "0001"}}
    - {name: hub, node: n2, usb: {vendor: "1d6b", product: "0002"}}
    - {name: scale, node: n2, serialPort: {path: /dev/ttyS1}}
    - {name: gpu, node: n2, gpu: {}}
---
`

// usbSite is a native server, and an agent in a virtual machine with QEMU's devices and Debian's drivers.
type usbSite struct {
	t       *testing.T
	server  *lab.Node
	guest   *vm.Guest
	sockets string
}

// TestMachineDevices reads USB and serial ports from pods without privileges, and shares a render node.
func TestMachineDevices(t *testing.T) {
	tier.Soak(t, 15*time.Minute, tier.VM)
	if os.Getenv("ATOLL_VM") == "" {
		t.Skip("needs QEMU and takes minutes: set ATOLL_VM=1, or run scripts/soak vm")
	}
	const image = "registry.atoll.test/busybox:1"
	s := startUSBSite(t, busyboxArchive(t, image))
	const read = `echo ready; while read -r line; do echo "read $line"; done </dev/atoll/%s/tty; busybox sleep 9999`
	const open = `for f in /dev/atoll/%s/*; do true <>$f && echo -n "$f "; done; echo; busybox sleep 9999`
	manifests := machineDeviceClasses
	for class, script := range map[string]string{"scanner": read, "scale": read, "keyboard": open, "gpu": open} {
		manifests += fmt.Sprintf(deviceReader, class, image, fmt.Sprintf(script, class))
	}
	eventually(t, time.Minute, "the manifests", func() error {
		_, err := s.server.ExecInput(t.Context(), []byte(manifests), "atoll", "kubectl", "apply", "-f", "-")
		return err
	})
	s.await("kubectl label namespace default --overwrite pod-security.kubernetes.io/enforce=baseline", "labeled")
	s.await("kubectl scale deployment gpu --replicas 2", "scaled")

	s.wantRead("scale", s.connect("scale"), "0.450 kg")
	s.await("kubectl logs -l app=gpu", `(?s)(/dev/atoll/gpu/render.*){2}`)
	s.await("kubectl logs -l app=keyboard", "/dev/atoll/keyboard/event /dev/atoll/keyboard/hidraw /dev/atoll/keyboard/usb")
	const unplugged = `device scanner \(USB 0403:6001\) is not plugged into any node`
	s.await("status", unplugged)
	expectMatch(t, s.sh("atoll status | cat"), "class stick: .* is a disk", "class hub: .* is a hub")

	line := s.connect("scanner")
	s.wantRead("scanner", line, "4006381333931")
	noError(t, line.Close())
	s.await("status", unplugged)

	// A spare in another port. The open file keeps the kernel from giving the spare ttyUSB0.
	line = s.connect("scanner")
	s.wantRead("scanner", line, "5901234123457")
	s.sh("sleep 9999 </dev/ttyUSB0 >/dev/null 2>&1 & sleep 1")
	noError(t, line.Close())
	s.wantRead("scanner", s.connect("spare"), "9780201379624")
	expectMatch(t, s.sh("ls /dev/ttyUSB*"), "^/dev/ttyUSB1\n$")
	s.await("kubectl get resourceslices -o yaml", "name: scanner-0")

	// A pod cannot end without the driver, which must therefore outlast the classes.
	s.await("kubectl delete sitesettings atoll", "deleted")
	s.await("kubectl get pods -o jsonpath={.items[*].status.phase}", `^Pending( Pending){4}$`)
	s.await("kubectl get deviceclasses,resourceslices -o name", "^$")
	s.sh("for i in `seq 30`; do ls /var/lib/kubelet/plugins_registry | grep devices || exit 0; sleep 1; done; exit 1")
}

func startUSBSite(t *testing.T, archive string) *usbSite {
	root, err := lab.Repository()
	noError(t, err)
	host, err := vm.PrepareGeneric(t.Context(), filepath.Join(root, "out", "vm"))
	noError(t, err)
	site := lab.New(t, lab.Options{Binary: binary(t), Nodes: 2, Images: []string{}}).Site(1)
	s := &usbSite{t: t, server: site.Node(1), sockets: t.TempDir()}
	powerOn(t.Context(), t, s.server)
	token, err := s.server.ReadFile("/var/lib/atoll/server/token")
	noError(t, err)
	router, err := site.RouterPID()
	noError(t, err)
	ctx, cancel := lab.Within(30*time.Minute, "the machine") // outlives the test's context, for the log of a failure
	t.Cleanup(cancel)
	s.guest, err = host.Start(ctx, vm.Machine{
		Hostname: "n2", NIC: &vm.NIC{RouterPID: router, Address: site.Node(2).Address()}, DiskMB: 6144, MemoryMB: 2048,
		Files: map[string]string{
			"/usr/bin/atoll": binary(t), "/var/lib/atoll/agent/images/busybox.tar": archive, "/etc/atoll/token": write(t, string(token)),
		},
		Devices: []vm.Device{
			vm.USBSerial("scanner", s.sockets+"/scanner"), vm.USBSerial("spare", s.sockets+"/spare"),
			vm.USBStick("stick", write(t, strings.Repeat("\x00", 1<<20))), {"-device", "usb-kbd,serial=wedge"},
			{"-serial", "unix:" + s.sockets + "/scale,server=on,wait=off"},
		},
	})
	noError(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(s.guest.Exec(ctx, "atoll status; cat /var/run/cdi/*; tail -n 50 /var/atoll.log | cut -c -400"))
			t.Log(s.server.Exec(ctx, "sh", "-c", "atoll kubectl get pods,resourceslices -o wide; atoll kubectl events | tail -n 30"))
		}
		s.guest.Kill()
	})
	s.sh(fmt.Sprintf(`modprobe -a xhci_pci ftdi_sio usbhid hid_generic evdev usb_storage vgem
echo root:x:0:0::/:/bin/sh >/etc/passwd
atoll agent --server https://%s:6443 --token-file /etc/atoll/token >/var/atoll.log 2>&1 &`, s.server.Address()))
	s.await("kubectl get nodes", `n2 +Ready`)
	return s
}

func (s *usbSite) sh(script string) string {
	s.t.Helper()
	out, err := s.guest.Exec(s.t.Context(), script)
	s.t.Logf("n2# %.60s\n%s", script, out)
	noError(s.t, err)
	return out
}

// await repeats a command of atoll on the server until the output matches.
func (s *usbSite) await(command, pattern string) {
	s.t.Helper()
	began := time.Now()
	eventually(s.t, 5*time.Minute, command+" with "+pattern, func() error {
		out, err := s.server.Exec(s.t.Context(), append([]string{"atoll"}, strings.Fields(command)...)...)
		if !regexp.MustCompile(pattern).MatchString(out) {
			time.Sleep(3 * time.Second) // the emulator needs the processor
			return errors.Join(err, errors.New(out))
		}
		s.t.Logf("after %s: atoll %s\n%s", time.Since(began).Round(time.Second), command, out)
		return nil
	})
}

// connect returns the far end of a serial line. A USB adapter is plugged in while its line is open.
func (s *usbSite) connect(name string) net.Conn {
	line, err := new(net.Dialer).DialContext(s.t.Context(), "unix", filepath.Join(s.sockets, name))
	noError(s.t, err)
	s.t.Cleanup(func() { _ = line.Close() })
	return line
}

// wantRead repeats a text on a line until an app has read the text, since a port that nobody has open drops its input.
func (s *usbSite) wantRead(app string, line net.Conn, text string) {
	s.t.Helper()
	began := time.Now()
	eventually(s.t, 5*time.Minute, app+" reading "+text, func() error {
		if _, err := fmt.Fprintln(line, text); err != nil {
			return err
		}
		time.Sleep(3 * time.Second)
		out, err := s.server.Exec(s.t.Context(), "atoll", "kubectl", "logs", "-l", "app="+app)
		if !strings.Contains(out, "read "+text) {
			return errors.Join(err, errors.New(out))
		}
		return nil
	})
	s.t.Logf("after %s the pod of %s has read %s", time.Since(began).Round(time.Second), app, text)
}
