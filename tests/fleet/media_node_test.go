package fleet_test

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
	"github.com/atollhq/atoll/tests/lab/vm"
)

// stickNode is the only node of the site "new". Like its owner, the test has only the screen, the LAN and the hub.
type stickNode struct {
	*shopPC
	hub                   *hubProcess
	name, stick, ownerKey string
}

// TestMediaToConnected has several steps in one machine, because an emulated installation takes so long.
func TestMediaToConnected(t *testing.T) {
	tier.Soak(t, 40*time.Minute, tier.VM)
	fillMediaCache(t)
	l := lab.New(t, lab.Options{Binary: binary(t), Nodes: 1, Images: []string{}})
	n := &stickNode{hub: hubInLab(t, l)}
	n.hub.start()
	n.stick = buildStick(t, n.hub)
	n.shopPC = newShopPC(t, n.stick)
	router, err := l.Site(1).RouterPID()
	noError(t, err)
	n.machine.NIC = &vm.NIC{RouterPID: router, Address: l.Site(1).Node(1).Address()}
	serveDHCP(t, n.machine.NIC)
	defer n.holdAfterFailure()

	n.install()
	repository := t.TempDir()
	source := "deb [trusted=yes] http://" + serveInWorld(t, l, http.FileServer(http.Dir(repository))) + "/ ./"
	n.shell("echo '" + source + "' >/etc/apt/sources.list")
	n.fallBackFromBrokenKernel(repository)
	n.keepWorkingKernel(repository)
	n.unlockWithClearedTPM()
}

// fillMediaCache builds a stick outside the lab, which cannot reach Debian's mirror.
func fillMediaCache(t *testing.T) {
	h := newHub(t, porttest.Reserve(t).String())
	h.start()
	noError(t, os.Remove(buildStick(t, h)))
	h.stop(syscall.SIGTERM)
}

func serveDHCP(t *testing.T, nic *vm.NIC) {
	argv := append(inNetworkOf(nic.RouterPID), "busybox", "udhcpd", "-f", write(t, fmt.Sprintf(
		"interface lan\nstart %s\nend %[1]s\nlease_file %s/leases\npidfile %[2]s/pid\nopt subnet 255.255.255.0\nopt router %s\n",
		nic.Address, t.TempDir(), netip.PrefixFrom(nic.Address, 24).Masked().Addr().Next())))
	dhcp := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
	noError(t, dhcp.Start())
	t.Cleanup(func() { _ = dhcp.Wait() }) // killed by the context
}

// holdAfterFailure keeps the machine and the hub running if ATOLL_VM_HOLD is set, because another run needs up to an
// hour to get as far.
func (n *stickNode) holdAfterFailure() {
	if !n.t.Failed() || os.Getenv("ATOLL_VM_HOLD") == "" {
		return
	}
	hold := write(n.t, "")
	n.t.Logf("the screen is %s; run clients with ATOLL_FLEET_KUBECONFIG=%s behind %s; delete %s to end the test",
		n.console, n.hub.kubeconfig(), n.hub.in, hold)
	for err := error(nil); err == nil; _, err = os.Stat(hold) {
		time.Sleep(time.Second)
	}
}

func (n *stickNode) install() {
	began := time.Now()
	n.powerCycle()
	code := n.awaitScreen(codeOnScreen.String())[1]
	var recipient string
	n.name = "new/node-" + code
	n.ownerKey, recipient = keyFile(n.t)
	n.hub.atoll("fleet", "site", "approve", "--site", "new", "--servers", "1", "--hub-allow", "shell", "--host-updates",
		"--disk-encryption", "tpm", "--disk-recipient", recipient, code)
	if shown := n.awaitScreen(`(installed as server)|installation failed.*\n.*\n`); shown[1] == "" {
		n.t.Fatal(shown[0])
	}
	n.awaitConnected()
	n.t.Logf("connected and ready %s after power-on", time.Since(began).Round(time.Second))

	n.hub.atoll("fleet", "user", "grant", "system:admin", "--sessions", "shell", "--role", "admin")
	expectMatch(n.t, n.shell("cat /etc/os-release; dmesg | grep secureboot; findmnt -no PARTLABEL /var; "+
		"lsattr -dl /var/lib/atoll; systemctl is-system-running; atoll status; true"),
		"VERSION_CODENAME=trixie", "Secure boot enabled", "atoll-data", "Encrypted")
}

func (n *stickNode) fallBackFromBrokenKernel(repository string) {
	good := regexp.QuoteMeta(n.shell("uname -r"))
	cause := "kernel 98-amd64 did not boot .*; the node fell back to kernel " + good
	out, err := n.updateKernel(repository, "broken")
	if err == nil || !regexp.MustCompile(cause).MatchString(out) {
		n.t.Fatalf("the update should fail with %q: %v\n%s", cause, err, tail(readText(n.t, n.console), 40))
	}
	expectMatch(n.t, readText(n.t, n.console), "(?s)Trying a new kernel.*Gave up waiting for root file system")
	n.awaitConnected()
	update := n.hub.kubectl("get", "hostupdates", "-o", "jsonpath={.items[0].metadata.name}")
	n.hub.awaitOutput("(?s)Halted.*Failed.*"+cause, "fleet", "host", "show", update)
	expectMatch(n.t, n.shell("cat /proc/cmdline"), "/boot/atoll/good/vmlinuz")
}

func (n *stickNode) keepWorkingKernel(repository string) {
	// An emulated node on a busy host may need more than the 7 minutes that a trial allows.
	n.shell("sed -i 's/:-420}/:-1200}/' /usr/local/lib/atoll-media/kernel-trial")
	if _, err := n.updateKernel(repository, "working"); err != nil {
		n.t.Fatalf("%v\n%s", err, tail(readText(n.t, n.console), 40))
	}
	expectMatch(n.t, n.shell("cat /proc/cmdline; journalctl -b -o short-monotonic -u atoll-kernel-trial"),
		"/boot/atoll/trial/vmlinuz", "keeping kernel 99-amd64")
}

func (n *stickNode) unlockWithClearedTPM() {
	n.powerOff()
	noError(n.t, os.Remove(filepath.Join(n.machine.State, "tpm2-00.permall")))
	n.powerCycle()
	var shown [][]byte
	eventually(n.t, 20*time.Minute, "the unlock code on the status page", func() error {
		time.Sleep(3 * time.Second)
		argv := append(inNetworkOf(n.machine.NIC.RouterPID), "curl", "-sSm30", fmt.Sprintf("http://%s:6443/", n.machine.NIC.Address))
		page, err := exec.Command(argv[0], argv[1:]...).CombinedOutput()
		if shown = regexp.MustCompile(`unlock code ([-\w]+)`).FindSubmatch(page); shown == nil {
			return fmt.Errorf("%s: %w", page, err)
		}
		return nil
	})
	n.hub.awaitOutput(n.name+" asks", "fleet", "site", "unlock", "new")
	n.t.Log(n.hub.atoll("fleet", "site", "unlock", n.name, "--code", string(shown[1]), "--key", n.ownerKey))
	expectMatch(n.t, n.shell("cat /proc/cmdline /boot/atoll/good/version; journalctl -b -u atoll -g 'disk is (un)?locked'"),
		"/boot/atoll/good/vmlinuz", "99-amd64", "the disk is locked", "the disk is unlocked")
	n.awaitConnected()
}

// updateKernel publishes a kernel of the kind broken or working, and follows a host update to its end.
func (n *stickNode) updateKernel(repository, kind string) (string, error) {
	runOnHost(n.t, "sh", "testdata/publish-kernel.sh", n.stick, repository, kind)
	ctx, cancel := context.WithTimeout(n.t.Context(), 45*time.Minute)
	defer cancel()
	argv := append(slices.Clone(n.hub.in), binary(n.t), "fleet", "host", "update", "--site", "new", "--allow-downtime",
		"--reason", "a "+kind+" kernel", "--yes", "--wait")
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Env, cmd.Stderr = append(os.Environ(), "ATOLL_FLEET_KUBECONFIG="+n.hub.kubeconfig()), n.t.Output()
	out, err := cmd.Output()
	n.t.Logf("%s", out)
	return string(out), err
}

func (n *stickNode) awaitConnected() {
	n.t.Helper()
	n.awaitAnswer("Connected true", "kubectl", "get", "site", "new", "-o", "jsonpath={.status.phase} {.status.nodes[*].ready}")
}

// shell runs a script that is safe to repeat.
func (n *stickNode) shell(script string) string {
	n.t.Helper()
	return n.awaitAnswer("", "fleet", "ssh", "--reason", "test", n.name, "--", script)
}

// awaitAnswer repeats a command until it succeeds and prints a match.
func (n *stickNode) awaitAnswer(pattern string, args ...string) (out string) {
	n.t.Helper()
	eventually(n.t, 20*time.Minute, fmt.Sprint(args), func() (err error) {
		if out, err = n.hub.ask(args...); err == nil && !regexp.MustCompile(pattern).MatchString(out) {
			err = fmt.Errorf("it prints %q", out)
		}
		if err != nil {
			time.Sleep(5 * time.Second) // each client takes processor time from the machine
		}
		return err
	})
	n.t.Logf("%s %s\n%s", time.Now().Format(time.TimeOnly), args[len(args)-1], out)
	return out
}
