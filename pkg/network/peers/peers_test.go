package peers_test

import (
	"context"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/certtest"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/network/peers"
	"github.com/atollhq/atoll/pkg/status"
)

// certificates returns the file of a CA, and then a file for each common name.
func certificates(t *testing.T, names ...string) []string {
	ca := certtest.NewCA()
	files := []string{ca.File(t)}
	for _, name := range names {
		template := x509.Certificate{Subject: pkix.Name{Organization: []string{"nodes"}}}
		if name == "node:expired" {
			template.NotAfter = time.Now().Add(-time.Minute)
		}
		files = append(files, certtest.Issue(ca, name, template).File(t))
	}
	return files
}

// lan records whether each pattern is for members only.
type lan map[string]bool

func (l lan) Handle(pattern string, membersOnly bool, _ http.Handler) { l[pattern] = membersOnly }
func (lan) Transfers() *http.Client                                   { return new(http.Client) }

func TestCallersAndRoutes(t *testing.T) {
	files := certificates(t, "node:n1", "server", "node:expired", "node:removed")
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	nodes := []*corev1.Node{{}, {}}
	for i, name := range []string{"n1", "expired"} {
		nodes[i].Name, nodes[i].Spec.PodCIDR = name, "127.0.0.0/24"
	}
	network := func(file string) *peers.Network {
		n := peers.New(peers.Config{
			Name: func() string { return "n1" }, Port: netip.MustParseAddrPort(l.Addr().String()).Port(), CAFile: files[0],
			NodeFile: file, NodePrefix: "node:", NodeGroup: "nodes", ServerFile: files[2], ServerUser: "server",
			Members: func(context.Context) []status.Server { return []status.Server{{Name: "member", Box: "key"}} },
		})
		n.UseNodes(func() []*corev1.Node { return nodes })
		return n
	}
	n, onLAN, errFull := network(files[1]), lan{}, peers.Sentinel("full", "disk full")
	paths := map[string]peers.Callers{"/both": peers.Servers, "/pod": peers.PodNodes, "/lan": peers.LANNodes}
	for path, callers := range paths {
		n.Handle(path, callers, peers.JSON(func(_ context.Context, in []byte) ([]byte, error) { return in, nil }))
	}
	n.Handle("/full", peers.PodServers, peers.JSON(func(context.Context, int) (int, error) {
		return 0, remedy.Wrap(fmt.Errorf("write: %w", errFull), "make room")
	}))
	if n.UseLAN(onLAN); !maps.Equal(onLAN, lan{"/both": true, "/lan": false}) {
		t.Errorf("handlers on the LAN: %v", onLAN)
	}
	var wg sync.WaitGroup
	wg.Go(func() { _ = n.Serve(t.Context(), l) }) // ends with the test
	t.Cleanup(wg.Wait)

	routes := n.Routes(t.Context())
	if c := routes.Client("member"); !c.OverLAN || c.URL("/p") != "https://key/p" {
		t.Errorf("route to a member: %+v", c)
	}
	for name, row := range map[string]struct {
		client  peers.Client
		allowed peers.Callers
	}{
		"server":             {routes.Client("n1"), peers.PodServers | peers.PodNodes},
		"node":               {n.PodClient("n1", peers.PodNodes), peers.PodNodes},
		"expired":            {network(files[3]).PodClient("n1", peers.PodNodes), 0},
		"removed":            {network(files[4]).PodClient("n1", peers.PodNodes), 0},
		"wrong node answers": {routes.Client("expired"), 0},
		"unknown node":       {routes.Client("n9"), 0},
	} {
		for path, callers := range paths {
			var got []byte
			err := row.client.Call(t.Context(), http.MethodPost, path, make([]byte, 2<<20), &got)
			if (err == nil && len(got) == 2<<20) != (callers&row.allowed != 0) {
				t.Errorf("%s, %s: %d bytes, %v", name, path, len(got), err)
			}
		}
	}
	err = routes.Client("n1").Call(t.Context(), http.MethodPost, "/full", 1, new(int))
	if !errors.Is(err, errFull) || errors.Is(err, peers.Sentinel("other", "disk full")) || remedy.Of(err) != "make room" {
		t.Errorf("the error lost its kind or remedy: %v", err)
	}
}
