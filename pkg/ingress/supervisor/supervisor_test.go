package supervisor_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/ingress/route"
	"github.com/atollhq/atoll/pkg/ingress/supervisor"
)

const patience = time.Minute

// TestSupervisor runs the real binary, which is built once for all cases.
func TestSupervisor(t *testing.T) {
	binary := filepath.Join(t.TempDir(), supervisor.BinaryName)
	build := exec.Command("go", "build", "-trimpath", "-ldflags=-s -w", "-o", binary, "../atoll-ingress")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for name, test := range map[string]func(*testing.T, *node){
		"an empty table costs nothing":                  emptyTable,
		"restart, upgrade and rollback drop no request": restartUpgradeRollback,
		"a crashed or hung proxy is replaced":           crashAndHang,
		"the stored table is served after a reboot":     reboot,
		"a port in use is reported and retried":         portInUse,
		"a broken upgrade leaves the old proxy serving": brokenUpgrade,
		"the old proxy does not leave a route open":     restrictionDuringBrokenUpgrade,
		"the access log outlives atoll and is rotated":  accessLog,
		"an unreadable table leaves the proxy serving":  unreadableTable,
		"counts outlast the proxy and atoll":            countsOutlastProcesses,
		"failed requests are logged":                    failureLog,
		"trusted proxies reach the proxy":               trustedProxies,
	} {
		t.Run(name, func(t *testing.T) { test(t, newNode(t, binary)) })
	}
}

func emptyTable(t *testing.T, n *node) {
	n.start("v1").Apply(route.Table{})
	n.stop()
	if _, err := os.Stat(n.dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("an empty table created the directory: %v", err)
	}
	s := n.start("v1")
	n.serve(s)
	pid := n.onlyProxy()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	check(t, err)
	if os.Geteuid() == 0 {
		for _, want := range []string{"Uid:\t65534\t65534\t65534", "CapPrm:\t0000000000000000", "NoNewPrivs:\t1"} {
			if !strings.Contains(string(status), want) {
				t.Errorf("the proxy's status lacks %q", want)
			}
		}
	}

	s.Apply(route.Table{})
	eventually(t, "the process is reaped and the table is gone", func() bool { return syscall.Kill(pid, 0) != nil && len(s.Stored().Listeners) == 0 })
	socket, err := net.Listen("tcp", n.address.String())
	check(t, err)
	check(t, socket.Close())
}

func restartUpgradeRollback(t *testing.T, n *node) {
	n.serve(n.start("v1"))
	first := n.onlyProxy()
	var requests atomic.Int64
	var clients sync.WaitGroup
	ctx, stopClients := context.WithCancel(t.Context())
	defer clients.Wait()
	defer stopClients()
	for i := range 4 {
		client := &http.Client{Transport: &http.Transport{DisableKeepAlives: i%2 == 0}, Timeout: patience}
		clients.Go(func() {
			defer client.CloseIdleConnections()
			for ; ctx.Err() == nil; requests.Add(1) {
				if err := n.post(client); err != nil {
					t.Errorf("a request was dropped: %v", err)
				}
			}
		})
	}
	traffic := func() {
		before := requests.Load()
		eventually(t, "requests are answered", func() bool { return requests.Load() > before+100 })
	}
	tunnel := n.upgradeConnection()

	n.stop()
	traffic()
	n.awaitServing(n.start("v1"))
	if got := n.onlyProxy(); got != first {
		t.Errorf("a restart replaced process %d by %d", first, got)
	}
	for _, version := range []string{"v2", "v1"} {
		n.stop()
		n.awaitServing(n.start(version))
		traffic()
		eventually(t, "only the first proxy and that of "+version+" run", func() bool {
			all := n.proxies()
			delete(all, first)
			return slices.Equal(slices.Collect(maps.Values(all)), []string{version})
		})
	}
	_, err := io.WriteString(tunnel, "ping")
	check(t, err)
	_, err = io.ReadFull(tunnel, make([]byte, 4))
	check(t, errors.Join(err, tunnel.Close()))
	eventually(t, "the first proxy exits", func() bool { return n.proxies()[first] == "" })
	t.Logf("%d requests", requests.Load())
}

func crashAndHang(t *testing.T, n *node) {
	n.responseTimeout = 3 * time.Second
	n.serve(n.start("v1"))
	n.stop() // the next supervisor is not the one that bound the port
	n.awaitServing(n.start("v1"))
	for _, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP} {
		pid := n.onlyProxy()
		check(t, syscall.Kill(pid, signal))
		eventually(t, "the signal has arrived", func() bool {
			status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
			return err != nil || strings.Contains(string(status), "(stopped)")
		})
		check(t, n.post(oneShot())) // waits in the socket's queue
	}
}

func reboot(t *testing.T, n *node) {
	n.serve(n.start("v1"))
	n.stop()
	n.killAll()
	info, err := os.Stat(filepath.Join(n.dir, "routes.json"))
	if err != nil || info.Mode() != 0o600 {
		t.Errorf("stored table: %v, %v", info, err)
	}
	n.awaitServing(n.start("v1"))
	check(t, n.post(oneShot()))
	if sockets, _ := filepath.Glob(filepath.Join(n.dir, "*.sock")); len(sockets) != 1 {
		t.Errorf("control sockets: %v", sockets)
	}
}

func portInUse(t *testing.T, n *node) {
	other, err := net.Listen("tcp", n.address.String())
	check(t, err)
	s := n.start("v1")
	s.Apply(n.table)
	<-s.Changed()
	if p := s.Problems(); len(p) != 1 || !p[0].Down || p[0].Listener != "http" || !strings.Contains(p[0].Message, "in use") || len(s.Serving()) > 0 {
		t.Errorf("problems %+v, serving %v", p, s.Serving())
	}
	check(t, other.Close())
	n.awaitServing(s)
	check(t, n.post(oneShot()))
}

func brokenUpgrade(t *testing.T, n *node) {
	n.serve(n.start("v1"))
	n.stop()
	check(t, os.WriteFile(filepath.Join(n.binaries, "broken"), []byte("#!/bin/sh\nexit 1\n"), 0o755))
	s := n.start("broken")
	<-s.Changed()
	if p := s.Problems(); len(p) != 1 || !strings.Contains(p[0].Message, "exited while starting") {
		t.Errorf("problems: %+v", p)
	}
	check(t, n.post(oneShot()))
}

func unreadableTable(t *testing.T, n *node) {
	n.serve(n.start("v1"))
	n.stop()
	check(t, os.WriteFile(filepath.Join(n.dir, "routes.json"), []byte(`{"version":2}`), 0o600))
	n.start("v1")
	n.stop()
	check(t, n.post(oneShot()))
	s := n.start("v1")
	n.serve(s)
	if len(s.Stored().Listeners) != 1 {
		t.Error("the table was not stored again")
	}
}
