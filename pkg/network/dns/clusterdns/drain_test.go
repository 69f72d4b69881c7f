package clusterdns_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	discoverylisters "k8s.io/client-go/listers/discovery/v1"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/network/dns/clusterdns"
)

type dnsSite struct {
	t      *testing.T
	client *fake.Clientset
	view   cache.Indexer
}

func newDNSSite(t *testing.T, nodes ...string) dnsSite {
	s := dnsSite{t, fake.NewClientset(), cache.NewIndexer(cache.MetaNamespaceKeyFunc, cache.Indexers{cache.NamespaceIndex: cache.MetaNamespaceIndexFunc})}
	for _, name := range nodes {
		checktest.NoError(t, s.client.Tracker().Add(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}}))
		s.publish(name)
	}
	return s
}

func (s dnsSite) publish(node string) {
	checktest.NoError(s.t, clusterdns.Publish(s.t.Context(), s.client, node, netip.MustParseAddr("10.42.0.1")))
	s.state(node)
}

// state returns a node's stored conditions, and brings them into the view.
func (s dnsSite) state(node string) string {
	slice, err := s.client.DiscoveryV1().EndpointSlices("kube-system").Get(s.t.Context(), "kube-dns-"+node, metav1.GetOptions{})
	checktest.NoError(s.t, errors.Join(err, s.view.Update(slice)))
	is := func(condition *bool) bool { return condition == nil || *condition }
	c := slice.Endpoints[0].Conditions
	if !slices.Equal(slice.Endpoints[0].Addresses, []string{"10.42.0.1"}) || slice.AddressType != discoveryv1.AddressTypeIPv4 {
		s.t.Errorf("the slice has lost its address: %v", slice)
	}
	return fmt.Sprintf("ready=%t serving=%t", is(c.Ready), is(c.Serving))
}

// stop returns the states that kube-proxy was given time to see.
func (s dnsSite) stop(node string) (seen []string) {
	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	drain := clusterdns.Drain{
		Client: s.client, NodeName: node, Slices: discoverylisters.NewEndpointSliceLister(s.view), Log: slog.New(slog.DiscardHandler),
		AwaitRules: func(_ context.Context, after time.Time) {
			if time.Since(after) < time.Second {
				s.t.Error("the other nodes had less than kube-proxy's sync period")
			}
			seen = append(seen, s.state(node))
		},
	}
	checktest.NoError(s.t, drain.Run(ctx, cancel))
	return seen
}

func TestStopDrainsTheEndpointInTwoSteps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newDNSSite(t, "n1", "n2")
		if got, want := s.stop("n1"), []string{"ready=false serving=true", "ready=false serving=false"}; !slices.Equal(got, want) {
			t.Errorf("kube-proxy saw %q, want %q", got, want)
		}
		if got := s.stop("n2"); got != nil || s.state("n2") != "ready=true serving=true" {
			t.Errorf("the last endpoint went through %q", got)
		}
		if s.publish("n1"); s.state("n1") != "ready=true serving=true" {
			t.Errorf("after the next start: %s", s.state("n1"))
		}
	})
}

func TestStopWithoutQuorumDoesNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newDNSSite(t, "n1", "n2")
		s.client.PrependReactor("patch", "*", func(clienttesting.Action) (bool, runtime.Object, error) {
			return true, nil, errors.New("no leader")
		})
		began := time.Now()
		if s.stop("n1"); time.Since(began) != 0 {
			t.Errorf("the stop took %s", time.Since(began))
		}
	})
}

func TestAwaitSyncedWaitsOutServerFailures(t *testing.T) {
	const serverFailure, nameError, failures = 2, 3, 12
	conn, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	checktest.NoError(t, err)
	defer func() { _ = conn.Close() }()
	var queries atomic.Int32
	go func() {
		message := make([]byte, 1500)
		for {
			n, from, err := conn.ReadFromUDPAddrPort(message)
			if err != nil {
				return
			}
			// The query, turned into an authoritative response.
			message[2], message[3] = message[2]|0x84, nameError
			if queries.Add(1) <= failures {
				message[3] = serverFailure
			}
			_, _ = conn.WriteToUDPAddrPort(message[:n], from)
		}
	}()
	clusterdns.AwaitSynced(t.Context(), netip.MustParseAddrPort(conn.LocalAddr().String()), "cluster.local")
	if got := queries.Load(); got != failures+1 {
		t.Errorf("returned after %d queries, want %d", got, failures+1)
	}
}
