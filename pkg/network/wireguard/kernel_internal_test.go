package wireguard

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/network/netnstest"
	"github.com/vishvananda/netlink"
)

// testSite stands in for the API of a site whose nodes are network namespaces.
type testSite struct {
	repairs  atomic.Int32
	t        *testing.T
	keys     string
	nodes    [3]atomic.Pointer[corev1.Node] // by number
	noQuorum atomic.Bool
}

func (s *testSite) list() (nodes []*corev1.Node) {
	for i := range s.nodes {
		if node := s.nodes[i].Load(); node != nil {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// run starts the mesh of node i and waits until the mesh is ready.
func (s *testSite) run(ns *netnstest.Namespace, i byte) (m *Mesh, stop func()) {
	m = New(Config{
		NodeName: ns.Name, NodeIP: lanAddress(i), ClusterCIDR: netip.MustParsePrefix("10.42.0.0/16"), MTU: 1400,
		KeyFile: filepath.Join(s.keys, ns.Name), Nodes: s.list,
		Report: func(repaired []string, _ error) { s.repairs.Add(int32(len(repaired))) },
		Patch: func(_ context.Context, patch []byte) error {
			if s.noQuorum.Load() {
				return errors.New("no quorum")
			}
			node := s.nodes[i].Load().DeepCopy()
			defer s.nodes[i].Store(node)
			return json.Unmarshal(patch, node)
		},
	}, slog.New(slog.DiscardHandler))
	ctx, cancel := context.WithCancel(s.t.Context())
	ready, done := make(chan struct{}), make(chan error, 1)
	go func() { done <- ns.Do(func() error { return m.Run(ctx, func() { close(ready) }) }) }()
	stop = sync.OnceFunc(func() { cancel(); must(s.t, <-done) })
	select {
	case <-ready:
	case err := <-done:
		s.t.Fatal(err)
	}
	s.t.Cleanup(stop)
	return m, stop
}

func damages() map[string]func(netlink.Link) error {
	configure := func(cfg wgtypes.Config) func(netlink.Link) error {
		return func(netlink.Link) error {
			kernel := checktest.Must(wgctrl.New())
			return errors.Join(kernel.ConfigureDevice(linkName, cfg), kernel.Close())
		}
	}
	return map[string]func(netlink.Link) error{
		"link":  netlink.LinkDel,
		"state": netlink.LinkSetDown,
		"MTU":   func(l netlink.Link) error { return netlink.LinkSetMTU(l, 600) },
		"address and route": func(l netlink.Link) error {
			return netlink.AddrDel(l, checktest.Must(netlink.ParseAddr("10.42.1.0/32")))
		},
		"port":  configure(wgtypes.Config{ListenPort: new(9)}),
		"peers": configure(wgtypes.Config{ReplacePeers: true}),
	}
}

func TestKernel(t *testing.T) {
	if os.Getenv("ATOLL_WIREGUARD") == "" {
		t.Skip("needs a kernel with WireGuard: ATOLL_WIREGUARD=1, or ATOLL_SOAK=1 go test ./tests/lab/vm -run WireGuard")
	}
	s := &testSite{t: t, keys: t.TempDir()}
	s.nodes[1].Store(testNode(t, 1))
	s.nodes[2].Store(testNode(t, 2))
	n1 := netnstest.New(t, "n1")
	n2 := n1.Attach("n2", []netip.Addr{lanAddress(1)}, lanAddress(2))
	n1.Route(netip.MustParsePrefix("10.42.2.0/24"), lanAddress(2)) // as host-gw leaves it
	n2.Serve(80)
	connected := func() bool {
		source, err := n1.Ask("tcp", netip.MustParseAddrPort("10.42.2.0:80"), 2*time.Second)
		if err == nil && !strings.Contains(source, "10.42.1.0") {
			t.Errorf("a connection from %s bypassed the tunnel", source)
		}
		return err == nil
	}
	await := func(what string, done func() bool) {
		t.Helper()
		began := time.Now()
		for ; !done(); time.Sleep(100 * time.Millisecond) {
			if time.Since(began) > 2*time.Minute {
				t.Fatalf("timed out: %s", what)
			}
		}
		t.Logf("%4.1f s: %s", time.Since(began).Seconds(), what)
	}
	reports := func(m *Mesh, text string) func() bool {
		return func() bool { return strings.Contains(fmt.Sprint(m.Problems()), text) }
	}

	first, _ := s.run(n1, 1)
	await("a silent peer is reported", reports(first, "no WireGuard handshake with 192.0.2.2:51820"))
	_, stop := s.run(n2, 2)
	await("the nodes connect", connected)
	await("the report ends", reports(first, "[]"))
	if s.repairs.Load() != 0 {
		t.Error("the setup was recorded as a repair")
	}
	for what, damage := range damages() {
		before := s.repairs.Load()
		must(t, n1.Do(func() error { return damage(checktest.Must(netlink.LinkByName(linkName))) }))
		await("the repair of the "+what, func() bool { return s.repairs.Load() > before && connected() })
	}
	stop()
	await("the tunnel outlives the process", connected)

	s.noQuorum.Store(true)
	must(t, n2.Do(Remove)) // as a reboot does
	_, stop = s.run(n2, 2)
	await("the peers return without quorum", connected)

	stop()
	must(t, os.Remove(filepath.Join(s.keys, "n2")))
	second, stop := s.run(n2, 2)
	await("an unpublished key is reported", reports(second, "no quorum"))
	s.noQuorum.Store(false)
	await("the new key works", connected)

	stop()
	s.nodes[2].Store(nil)
	await("a removed node is cut off", func() bool { return !connected() })
}
