package fleet_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/tests/images"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
	"github.com/atollhq/atoll/tests/lab/vm"
)

const (
	vmManifest = "apps/back-office/vm.yaml"
	vmKubectl  = "atoll kubectl -n back-office "
)

// vmShop runs manifests/examples/vm with the guest of testdata/guest. QEMU emulates the processor, and the nodes' /dev/kvm
// is a node of /dev/zero.
type vmShop struct {
	*shop
	guest *shop // the same shop, as a second till sees it that sells to the guest
}

// TestShopVirtualMachine has a guest commit numbered records through the loss of its node, and through a release.
func TestShopVirtualMachine(t *testing.T) {
	tier.Soak(t, 8*time.Minute, tier.VM)
	qemu, disk := guestImages(t)
	s := &vmShop{shop: openShop(t, shopOptions{})}
	s.startGuestTill()
	s.refuseMemory()
	s.pushExample(qemu, disk)

	first := s.vipHolder()
	s.hubSays(`device kvm \(/dev/kvm\) is not available on any node`, "fleet", "site", "show", shopName)
	s.refuseOnNode(first, "b 240 0", "the file is not a character device")
	s.refuseOnNode(first, "c 5 0", "/dev/tty gives access to the node's terminals")
	if last, _ := s.guest.sales.streak(); last.err == nil {
		t.Error("the guest runs without its device")
	}
	s.addKVM(first)
	s.guest.awaitSelling()
	s.awaitTrading(shopName)
	s.inspectPods(first)

	s.addKVM(s.others(first)...)
	s.loseNode(first)
	s.releaseEmptyImage()
	s.wantAllSales()
}

func guestImages(t *testing.T) (qemu, disk images.Root) {
	repository, err := lab.Repository()
	noError(t, err)
	host, err := vm.Prepare(t.Context(), filepath.Join(repository, "out", "vm"))
	noError(t, err)
	build := exec.CommandContext(t.Context(), "sh", repository+"/tests/fleet/testdata/guest/build.sh", host.Kernel, host.Modules)
	build.Dir = t.TempDir()
	out, err := build.CombinedOutput()
	if err != nil {
		t.Fatalf("build the guest, with the tools of `scripts/deps vm`: %v\n%s", err, out)
	}
	content, err := os.ReadFile(filepath.Join(build.Dir, "disk.qcow2"))
	noError(t, err)
	shell, err := os.ReadFile(host.Busybox)
	noError(t, err)

	// QEMU finds its other files relative to its real path.
	qemu = images.Root{"/bin/sh": shell, "/bin/qemu-system-x86_64": []byte("#!/bin/sh\nexec " + host.QEMU + ` "$@"` + "\n")}
	noError(t, qemu.AddLinked(t.Context(), host.QEMU, "/usr/lib/x86_64-linux-gnu/qemu/accel-tcg-x86_64.so"))
	noError(t, qemu.Add("/usr/share/seabios/bios-256k.bin", "/usr/share/seabios/vgabios-stdvga.bin",
		"/usr/share/qemu/kvmvapic.bin", "/usr/share/qemu/keymaps/en-us", "/usr/lib/ipxe/qemu/efi-virtio.rom"))
	return qemu, images.Root{"/disk.qcow2": content}
}

func (s *vmShop) startGuestTill() {
	till := &salesLog{netns: s.sales.netns, address: s.vip.String() + ":8080", forgiven: map[int64]bool{}}
	till.patience.Store(int64(5 * time.Second))
	var selling sync.WaitGroup
	selling.Go(func() { till.run(s.t.Context()) })
	s.t.Cleanup(selling.Wait)
	s.guest = &shop{chain: s.chain, sales: till}
}

func (s *vmShop) commitClass(path string) {
	s.work.commit("List "+path, map[string]string{"apps/settings/settings.yaml": s.settingsFile(shopOptions{}) +
		"  deviceClasses: [{name: kvm, characterDevice: {path: " + path + ", shared: true}}]\n"})
}

func (s *vmShop) refuseMemory() {
	s.commitClass("/dev/mem")
	out, err := s.work.try("push", "hub", "main")
	if err == nil {
		s.t.Fatalf("the push was accepted:\n%s", out)
	}
	s.wantText(out, "/dev/mem exposes the node's memory or kernel")
}

// pushExample changes nothing in the example but the images. A second app claims the same device.
func (s *vmShop) pushExample(qemu, disk images.Root) {
	s.commitClass("/dev/kvm")
	noError(s.t, os.CopyFS(filepath.Join(s.work.dir, "apps", "back-office"), os.DirFS("../../manifests/examples/vm")))
	for name, root := range map[string]images.Root{"back-office/qemu:1": qemu, "back-office/disk:1": disk} {
		s.work.commit("Use "+name, s.edited(vmManifest, "hub.example.com/"+name, s.pushRoot(name, root)))
	}
	s.work.commit("A small guest", s.edited("sites/shop.yaml", "timeZone:",
		"variables: {accelerator: tcg, guestMemory: 160M, podMemory: 256Mi, claimSize: 96Mi}\ntimeZone:"))
	reader := fmt.Sprintf(deviceReader, "kvm", s.hub.address+"/back-office/qemu:1", "sleep 1d")
	s.work.commit("A second user of the device", map[string]string{
		"apps/reader/app.yaml":    "dependsOn: [settings]\n",
		"apps/reader/reader.yaml": strings.Replace(reader, `needed-to-trade: "true"`, `needed-to-trade: "false"`, 1),
	})
	s.release = s.work.push()
}

// refuseOnNode gives the listed path to a device that pods must not get. Nothing opens the file.
func (s *vmShop) refuseOnNode(n *lab.Node, device, cause string) {
	s.scriptSays(n, "rm -f /dev/kvm; mknod -m 0 /dev/kvm "+device, "exit 0")
	s.awaitStatusText(n, "pods do not get /dev/kvm, because "+cause)
}

func (s *vmShop) addKVM(nodes ...*lab.Node) {
	for _, n := range nodes {
		s.scriptSays(n, "rm -f /dev/kvm; mknod -m 600 /dev/kvm c 1 5", "exit 0")
	}
}

// inspectPods needs the site to have only one device.
func (s *vmShop) inspectPods(n *lab.Node) {
	const open = ` -- sh -ec 'id -u; echo >/dev/kvm; head -c 4 /dev/atoll/kvm/device | wc -c'`
	s.scriptSays(n, vmKubectl+"exec vm-0"+open, `^1000\n4\nexit 0`)
	s.scriptSays(n, "atoll kubectl -n shop exec deployment/kvm"+open, `^1000\n4\nexit 0`)
	s.scriptSays(n, "atoll kubectl -n shop exec db-0 -- sh -c 'ls /dev/kvm'", "No such file")
	s.scriptSays(n, vmKubectl+"logs vm-0", "copying the disk", "the guest is up")

	s.scriptSays(n, "("+vmKubectl+"port-forward vm-0 5900 >/dev/null 2>&1 &)", "exit 0") // ends with the node
	eventually(s.t, time.Minute, "the guest's screen", func() error {
		conn, err := n.Dial(s.t.Context(), "tcp", "127.0.0.1:5900")
		if err != nil {
			return err
		}
		noError(s.t, conn.SetDeadline(time.Now().Add(10*time.Second)))
		_, err = fmt.Fscanf(conn, "RFB 003")
		return errors.Join(err, conn.Close())
	})
}

func (s *vmShop) loseNode(n *lab.Node) {
	survivor := s.others(n)[0]
	s.awaitFailoverReady()
	s.awaitScript(n, "atoll volume list | grep 'back-office/data-vm-0 *healthy'")
	s.awaitVerdict(n, wire.CanTrade, "", "passes")
	s.guest.awaitSelling()
	began := time.Now()
	s.kill(n)
	s.wantRecords(began, "boot", "boot")
	s.awaitVerdict(survivor, wire.AtRisk, "ServersMissing", "")
	s.awaitApp("back-office", wire.StateHealthy, "")
	s.scriptSays(survivor, "atoll volume list", `back-office/data-vm-0 +degraded`)
	s.start(n)
	s.awaitWhole()
	s.awaitHubVerdict(wire.CanTrade, "", "passes")
}

// releaseEmptyImage restarts the pod with an image that has no disk.
func (s *vmShop) releaseEmptyImage() {
	s.pushRoot("back-office/disk:empty", images.Root{"/empty": nil})
	s.work.commit("Drop the first disk", s.edited(vmManifest, "disk:1", "disk:empty"))
	began := time.Now()
	s.release = s.work.push()
	s.awaitTrading(shopName)
	s.wantRecords(began, "boot", "boot", "shutdown", "boot")
	s.awaitApp("back-office", wire.StateHealthy, "")
}

// wantRecords checks that the guest has all acknowledged records, and has seen the same machine at each boot.
func (s *vmShop) wantRecords(since time.Time, events ...string) {
	s.t.Helper()
	s.guest.awaitSelling()
	s.guest.wantAllSales()
	till := s.guest.sales
	eventually(s.t, time.Minute, fmt.Sprint("the guest's events ", events), func() error {
		boots, err := s.fromLAN("http://"+till.address+"/boots", nil)
		firstBoot, _, _ := strings.Cut(boots, "\n")
		if err == nil && boots != strings.ReplaceAll(strings.Join(events, "\n"), "boot", firstBoot) {
			return errors.New(boots)
		}
		return err
	})
	acknowledged := len(till.since(time.Time{})) - len(till.refused(time.Time{}))
	s.logf("the guest has all %d records, and took none for %v", acknowledged, till.outages(since))
}
