package unlock

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"filippo.io/age"
	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/needtest"
	"github.com/atollhq/atoll/internal/retry"
)

// TestMain runs the tests in a mount namespace of their own, so that no mount outlives them.
func TestMain(m *testing.M) {
	const inside = "UNLOCK_TEST_NAMESPACE"
	if os.Getenv(inside) != "" || needtest.CheckMounts() != nil {
		os.Exit(m.Run())
	}
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), inside+"=1"), os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	if err := cmd.Run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// machine is a real ext4 image and a real swtpm, with an address on loopback.
type machine struct {
	*Disk
	t        *testing.T
	name     string
	dir      string
	addr     netip.Addr
	owner    *age.X25519Identity
	powerOff func()
}

func newMachine(t *testing.T, number byte, features string) *machine {
	t.Helper()
	needtest.Mounts(t)
	_, noTPM := exec.LookPath("swtpm")
	if (noTPM != nil || !exists("/sys/fs/ext4/features/encryption")) && os.Getenv("ATOLL_SOAK") == "" {
		t.Skip("needs swtpm and a kernel with fscrypt; with ATOLL_SOAK their absence is a failure")
	}
	owner, err := age.GenerateX25519Identity()
	must(t, err)
	m := &machine{t: t, name: fmt.Sprint("n", number), dir: t.TempDir(), addr: netip.AddrFrom4([4]byte{127, 0, 39, number}), owner: owner}
	m.run("/sbin/mkfs.ext4", "-q", "-b", "4096", "-O", features, "disk.img", "16M")
	m.boot()
	t.Cleanup(func() { m.powerOff() })
	return m
}

func (m *machine) run(argv ...string) {
	m.t.Helper()
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Dir = m.dir
	if out, err := cmd.CombinedOutput(); err != nil {
		m.t.Fatalf("%v: %v: %s", argv, err, out)
	}
}

// boot cuts the power if the machine runs, and leaves its disk locked.
func (m *machine) boot() {
	m.t.Helper()
	if m.powerOff != nil {
		m.powerOff()
	}
	root, socket := filepath.Join(m.dir, "root"), filepath.Join(m.dir, "s")
	m.run("mkdir", "-p", "root", "tpm")
	m.run("mount", "-o", "loop", "disk.img", "root")
	must(m.t, os.RemoveAll(socket))
	swtpm := exec.Command("swtpm", "socket", "--tpm2", "--tpmstate", "dir=tpm", "--server", "type=unixio,path=s", "--flags", "not-need-init,startup-clear")
	swtpm.Dir = m.dir
	must(m.t, swtpm.Start())
	disk := &Disk{
		Vault: Vault{DataDir: root + "/var/lib/atoll", Root: root, TPM: socket}, LAN: LAN{Listen: m.addr}, Log: slog.New(slog.DiscardHandler),
	}
	ctx, stop := context.WithCancel(m.t.Context())
	var serving sync.WaitGroup
	serving.Go(func() { disk.Serve(ctx) })
	m.Disk, m.powerOff = disk, sync.OnceFunc(func() {
		stop()
		serving.Wait()
		must(m.t, swtpm.Process.Kill())
		_ = swtpm.Wait() // reports the signal
		must(m.t, unix.Unmount(root, unix.MNT_DETACH))
	})
	m.eventually("swtpm and the port", func() (listens bool) {
		disk.set(func() { listens = disk.conn != nil })
		return listens && tpmAt(socket).use(func(tpm) error { return nil }) == nil
	})
}

func (m *machine) eventually(what string, done func() bool) {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), time.Minute)
	defer cancel()
	for !done() {
		if !retry.Sleep(ctx, 10*time.Millisecond) {
			m.t.Fatalf("%s waited in vain for %s", m.name, what)
		}
	}
}

func (m *machine) recipients() []string { return []string{m.owner.Recipient().String()} }

func (m *machine) install(mode string) *machine {
	m.t.Helper()
	must(m.t, m.Create(m.recipients()))
	m.start(mode)
	return m
}

func (m *machine) start(mode string) {
	m.t.Helper()
	m.eventually("its key", func() bool {
		err := m.Unlock(m.t.Context())
		if len(m.record.Peers) == 0 { // only a peer's answer can be late
			must(m.t, err)
		}
		return err == nil
	})
	must(m.t, m.Configure(Settings{Mode: mode, Recipients: m.recipients()}))
	must(m.t, m.problem)
}

func (m *machine) put(path, text string) {
	m.t.Helper()
	must(m.t, os.MkdirAll(filepath.Dir(m.Root+path), 0o755))
	must(m.t, atomicfile.Write(m.Root+path, []byte(text), 0o600))
}

// formSite reconciles until every machine has confirmed all the others.
func formSite(machines ...*machine) {
	var members []Member
	for _, m := range machines {
		members = append(members, Member{Name: m.name, ID: m.identity.ID, Address: m.addr})
	}
	machines[0].eventually("confirmed peers", func() bool {
		done := true
		for _, m := range machines {
			m.Reconcile(m.t.Context(), members)
			done = done && len(unconfirmed(m.record.Peers)) == 0
		}
		return done
	})
}
