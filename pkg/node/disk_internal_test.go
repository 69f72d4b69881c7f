package node

import (
	"bytes"
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	kubeletv1beta1 "k8s.io/kubelet/config/v1beta1"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/kube/kubelet"
	"github.com/atollhq/atoll/pkg/pki"
	"github.com/atollhq/atoll/pkg/status"
)

// TestNewAddressOnAFullDisk: after a power cut the router gives a server whose disk is full another address, for which it needs certificates before its datastore.
func TestNewAddressOnAFullDisk(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root to mount a disk of its own")
	}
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

func TestLittleSpaceSaysWhatComesNext(t *testing.T) {
	const gib = 1 << 30
	for _, row := range []struct {
		name        string
		free, total uint64
		severity    status.Severity
		next        string
	}{
		{"14 %", 14 * gib, 100 * gib, status.Note, "below 10 % images that no pod uses are deleted"},
		{"9 %", 9 * gib, 100 * gib, status.Degraded, "below 5 % pods are evicted"},
		{"4 %", 4 * gib, 100 * gib, status.Degraded, "pods are evicted until 6 % are free"},
		{"nothing of a small disk", 63 << 20, gib, status.Failing, "is full"},
	} {
		if p := littleSpace("/d", row.free, row.total); p.Severity != row.severity || !strings.Contains(p.Text, row.next) || p.Remedy == "" {
			t.Errorf("%s: %+v, want %s and %q", row.name, p, row.severity, row.next)
		}
	}
}

// TestSpaceIsAsTheKubeletHasIt: the shares that status names are those at which the kubelet acts.
func TestSpaceIsAsTheKubeletHasIt(t *testing.T) {
	data, err := kubelet.Settings{}.File()
	if err != nil {
		t.Fatal(err)
	}
	var c kubeletv1beta1.KubeletConfiguration
	if err := yaml.Unmarshal(data, &c); err != nil {
		t.Fatal(err)
	}
	percent := func(s string) int64 {
		n, err := strconv.ParseInt(strings.TrimSuffix(s, "%"), 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	for _, disk := range []string{"nodefs.available", "imagefs.available"} {
		if from := percent(c.EvictionHard[disk]); from != 5 || from+percent(c.EvictionMinimumReclaim[disk]) != 6 {
			t.Errorf("%s: pods are evicted from %s until %s more are free, status says from 5 %% until 6 %%", disk, c.EvictionHard[disk], c.EvictionMinimumReclaim[disk])
		}
	}
	if *c.ImageGCHighThresholdPercent != 100-10 || *c.ImageGCLowThresholdPercent != 100-15 {
		t.Errorf("images are deleted from %d %% in use until %d %%, status says 90 and 85", *c.ImageGCHighThresholdPercent, *c.ImageGCLowThresholdPercent)
	}
}
