package node

import (
	"bytes"
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/needtest"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/security/pki"
)

// TestNewAddressOnAFullDisk: after a power cut the router gives a server whose disk is full another address, for which it needs certificates before its datastore.
func TestNewAddressOnAFullDisk(t *testing.T) {
	needtest.Mounts(t)
	disk := t.TempDir()
	must(t, unix.Mount("tmpfs", disk, "tmpfs", 0, "size=40m"))
	t.Cleanup(func() { must(t, unix.Unmount(disk, unix.MNT_DETACH)) })
	cfg := config.Default()
	cfg.NodeName, cfg.DataDir, cfg.Kubeconfig = "n1", disk, filepath.Join(disk, "kubeconfig.yaml")
	var log bytes.Buffer
	n := New(cfg, time.Now(), slog.New(slog.NewTextHandler(&log, nil)))
	n.addr = netip.MustParseAddr("192.0.2.10")
	must(t, n.ensureFiles())
	must(t, os.MkdirAll(n.paths.Datastore, 0o700))
	must(t, os.WriteFile(filepath.Join(n.paths.Datastore, "reserve"), make([]byte, 32<<20), 0o600))
	fill := func(name string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(disk, name), make([]byte, 40<<20), 0o600); !errors.Is(err, unix.ENOSPC) {
			t.Fatalf("the disk is not full: %v", err)
		}
	}
	fill("filler")
	n.addr = netip.MustParseAddr("192.0.2.20")
	must(t, n.ensureFiles())
	cert, err := pki.ReadCertificate(n.paths.APIServer)
	must(t, err)
	if err := cert.VerifyHostname(n.addr.String()); err != nil {
		t.Error(err)
	}

	fill("more") // and now there is no reserve
	must(t, pki.Rotate(disk))
	must(t, n.ensureFiles())
	if !strings.Contains(log.String(), "certificates are not renewed") {
		t.Errorf("nobody is told that there are no new keys: %s", log.String())
	}
}
