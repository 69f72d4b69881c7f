package unlock

import (
	"bytes"
	"context"
	"errors"
	"net/netip"
	"os"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/atollhq/atoll/internal/contract/diskkey"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/config"
)

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) || remedy.Of(err) == "" {
		t.Fatalf("got %v (try %q), want %q with a remedy", err, remedy.Of(err), text)
	}
}

func TestRawDiskShowsNothing(t *testing.T) {
	m := newMachine(t, 1, "encrypt")
	before := []string{"/etc/atoll/config.yaml.d/token.yaml", "/var/lib/atoll/server/manifests/a.yaml"}
	after := []string{"/etc/atoll/kubeconfig.yaml", "/var/lib/atoll/x", "/var/lib/kubelet/x", "/var/lib/cni/results/x", "/var/log/pods/x"}
	for _, path := range before {
		m.put(path, "secret marker")
	}
	m.install(ModeTPM)
	for _, path := range after {
		m.put(path, "secret marker")
	}
	m.put("/control", "public marker")
	m.powerOff()
	raw, err := os.ReadFile(m.dir + "/disk.img")
	must(t, err)
	for text, want := range map[string]bool{"public marker": true, "secret marker": false, keyPrefix: false, string(m.key[:]): false} {
		if bytes.Contains(raw, []byte(text)) != want {
			t.Errorf("%q in the image: want %v", text, want)
		}
	}
	for range 6 { // without noDA, swtpm refuses at the fourth boot
		m.boot()
		if os.Mkdir(m.DataDir+"/new", 0o700) == nil {
			t.Fatal("a locked data directory is writable")
		}
		m.start(ModeTPM)
	}
	for _, path := range append(before, after...) {
		if text, err := os.ReadFile(m.Root + path); string(text) != "secret marker" {
			t.Errorf("%s holds %q, %v", path, text, err)
		}
	}
}

func TestOwnerRecovers(t *testing.T) {
	m := newMachine(t, 1, "encrypt").install(ModeTPM)
	former := m.owner
	var err error
	m.owner, err = age.GenerateX25519Identity()
	must(t, err)
	m.start(ModeTPM)
	diskKey := m.key.text()
	m.powerOff()
	m.run("rm", "-r", "tpm")
	m.boot()
	wantError(t, m.Unlock(t.Context()), "sealed by another TPM")
	m.eventually("the answer that it is locked", func() bool { return diskkey.Locked(t.Context(), m.addr) })
	wantError(t, m.UnlockAsOwner(strings.NewReader(former.String())), "decrypt")
	wantError(t, m.UnlockAsOwner(strings.NewReader("nonsense")), "neither")
	wantError(t, m.UnlockAsOwner(bytes.NewReader(key{1}.text())), "another disk")
	must(t, m.UnlockAsOwner(strings.NewReader(m.owner.String())))
	if diskkey.Locked(t.Context(), m.addr) {
		t.Error("the node says that it is locked while the kernel has the key")
	}
	m.start(ModeTPM)
	m.boot()
	m.start(ModeTPM)

	m.put("/var/lib/atoll.vault/keys.json", "damaged")
	m.boot()
	wantError(t, m.Unlock(t.Context()), "keys.json")
	must(t, m.UnlockAsOwner(bytes.NewReader(diskKey)))
	m.start(ModeTPM)
	m.boot()
	m.start(ModeTPM)
}

func TestDestroy(t *testing.T) {
	m := newMachine(t, 1, "encrypt")
	if err := m.Destroy(); !errors.Is(err, ErrNotEncrypted) {
		t.Fatal(err)
	}
	m.install(ModeTPM)
	remnant, err := os.ReadFile(m.recordFile())
	must(t, err)
	must(t, m.Destroy())
	must(t, m.Destroy())
	wantError(t, m.Configure(Settings{Mode: ModeTPM, Recipients: m.recipients()}), "destroyed")
	m.boot()
	wantError(t, m.Unlock(t.Context()), "destroyed")
	m.put("/var/lib/atoll.vault/keys.json", string(remnant)) // as an SSD may have kept it
	wantError(t, m.Unlock(t.Context()), "holds no share")
	if m.UnlockAsOwner(strings.NewReader(m.owner.String())) == nil {
		t.Error("the owner's key still opens the disk")
	}
}

func TestCreateRefuses(t *testing.T) {
	plain := newMachine(t, 2, "^encrypt")
	wantError(t, plain.Create(plain.recipients()), "does not support encryption")
	m := newMachine(t, 1, "encrypt")
	wantError(t, m.Create([]string{"age1typo"}), "disk-recipient")
	wantError(t, Vault{DataDir: m.DataDir, Root: m.Root, TPM: m.dir + "/none"}.Create(m.recipients()), "open the TPM")
	wantError(t, Vault{DataDir: m.Root, Root: m.Root, TPM: m.TPM}.Create(m.recipients()), "mount point")
	m.put("/swapfile", "")
	m.put("/proc/swaps", "Filename Type\n"+m.Root+"/swapfile file\n")
	wantError(t, m.Create(m.recipients()), "swap")
	m.put("/var/lib/atoll/agent/tls/key", "")
	wantError(t, m.Create(m.recipients()), "in place")
	if m.Encrypted() || plain.Encrypted() {
		t.Error("a refused node counts as encrypted")
	}
}

func TestLeaks(t *testing.T) {
	m := newMachine(t, 1, "encrypt").install(ModeTPM)
	m.put("/etc/atoll/token", "x")
	m.put("/etc/default/atoll", "# ATOLL_TOKEN=example\nATOLL_TOKEN_FILE=/etc/atoll/token\n")
	cfg := config.Config{TokenFile: m.Root + "/etc/atoll/token", Kubeconfig: m.Root + "/srv/config"}
	must(t, errors.Join(m.Leaks(cfg)...))
	m.put("/srv/config", "x")
	m.put("/etc/default/atoll", "ATOLL_TOKEN=\"abc\"\n")
	wantError(t, errors.Join(m.Leaks(cfg)...), "write-kubeconfig")
	wantError(t, errors.Join(m.Leaks(cfg)...), "holds a token")
}

func TestPeers(t *testing.T) {
	a := newMachine(t, 1, "encrypt").install(ModePeers)
	b := newMachine(t, 2, "encrypt").install(ModePeers)
	remnant, err := os.ReadFile(b.recordFile())
	must(t, err)

	// A peer that has never answered must not be relied on.
	a.Reconcile(t.Context(), []Member{{Name: b.name, ID: b.identity.ID, Address: b.addr}})
	wantError(t, errors.Join(a.Problems()...), "n2 cannot unlock")
	a.boot()
	must(t, a.Unlock(t.Context()))
	a.start(ModePeers)

	formSite(a, b)
	b.powerOff()
	a.boot()
	wantError(t, a.Unlock(t.Context()), "no share came from n2")

	// Both are locked, and the first is no longer at its recorded address.
	a.addr = a.addr.Next().Next()
	a.boot()
	wantError(t, a.Unlock(t.Context()), "no share")
	b.boot()
	b.LAN.Broadcasts = func() []netip.Addr { return []netip.Addr{a.addr} }
	b.start(ModePeers)
	a.start(ModePeers)
	formSite(a, b)

	formSite(a) // removes b
	b.boot()
	wantError(t, b.Unlock(t.Context()), "no share came from n1")
	b.put("/var/lib/atoll.vault/keys.json", string(remnant))
	wantError(t, b.Unlock(t.Context()), "holds no share")
	b.powerOff()
	a.boot()
	a.start(ModePeers)
	wantError(t, errors.Join(a.Problems()...), "the TPM alone")
}

func TestHubHelps(t *testing.T) {
	hub, err := diskkey.NewIdentity([]byte("hub"))
	must(t, err)
	client := func(_ context.Context, route HubRoute, r *diskkey.Request) ([]byte, error) {
		if route.Proxy != "password" {
			return nil, errors.New("no route")
		} else if r == nil {
			return []byte(hub.ID), nil
		}
		return hub.Answer(*r)
	}
	a := newMachine(t, 1, "encrypt").install(ModePeers)
	b := newMachine(t, 2, "encrypt").install(ModePeers)
	a.Hub = client
	for _, proxy := range []string{"password", "a wrong setting"} {
		a.UseHub(func() (HubRoute, bool) { return HubRoute{Proxy: proxy}, true })
		formSite(a, b)
	}
	if mode, _ := a.State(); mode != ModePeers || bytes.Contains(a.record.Hub, []byte("password")) {
		t.Errorf("mode %s with the record %q", mode, a.record.Hub)
	}
	b.powerOff()
	a.boot()
	uplink := make(chan struct{})
	a.Hub = func(ctx context.Context, route HubRoute, r *diskkey.Request) ([]byte, error) {
		<-uplink
		return client(ctx, route, r)
	}
	wantError(t, a.Unlock(t.Context()), "no answer yet")
	close(uplink)
	a.start(ModeTPM) // and back to the other mode
	a.boot()
	must(t, a.Unlock(t.Context()))
}
