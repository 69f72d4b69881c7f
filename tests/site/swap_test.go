package site_test

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// A box goes bad bit by bit: first its API server cannot be reached, then it burns. The one that comes for it has a name of its own.
func (s *shop) swapServer(t *testing.T, first []*lab.Node, blank *lab.Node) {
	all := s.site.Nodes()
	leader := s.leader(t, first[0])
	bad := without(first, leader)[0]
	var left []string
	for _, n := range without(all, bad) {
		left = append(left, n.Hostname())
	}
	password := []string{"atoll", "kubectl", "-n", "kube-system", "get", "secret", formation.PasswordSecret(bad.Hostname())}
	eventually(t, 30*time.Second, "the password of "+bad.Name(), func(ctx context.Context) error {
		_, err := leader.Exec(ctx, password...)
		return err
	})
	t.Run("kubelet and kube-proxy work without the API server of their box", func(t *testing.T) { withoutOwnAPI(t, bad, leader) })
	if !t.Run("a blank box of another name votes in its place", func(t *testing.T) {
		must(t, bad.Kill(within(t, 60*time.Second, "the fire")))
		began := time.Now()
		s.start(t, blank)
		s.awaitVoters(t, 60*time.Second, leader, left...)
		t.Logf("from the blank box to a voter: %s", time.Since(began).Round(100*time.Millisecond))
		s.awaitReady(t, 60*time.Second, blank)
	}) {
		return
	}
	t.Run("the dead member, its node and its password go by themselves", func(t *testing.T) {
		tier.LongStep(t)
		sleep(t, 4*time.Minute)
		eventually(t, 90*time.Second, bad.Name()+" being forgotten", func(context.Context) error {
			if list := s.members(t, leader); len(list) != len(left) {
				return fmt.Errorf("the members are %+v", list)
			}
			if nodes := s.nodes(t, leader); !slices.EqualFunc(nodes, left, func(got, name string) bool { return got == name+"=True" }) {
				return fmt.Errorf("the nodes are %v", nodes)
			}
			if out := try(t, leader, password...); !strings.Contains(out, "NotFound") {
				return fmt.Errorf("its password: %s", out)
			}
			return nil
		})
	})
}

// withoutOwnAPI refuses all on a box the way to its own API server, for good. A new pod has to start on it, and a new Service to answer there.
func withoutOwnAPI(t *testing.T, n, other *lab.Node) {
	nft(t, n, "add table inet down; add chain inet down in { type filter hook input priority -300; }; add rule inet down in iif lo tcp dport 6443 reject with tcp reset")
	if conn, err := n.Dial(within(t, 5*time.Second, "the refusal"), "tcp", "127.0.0.1:6443"); err == nil {
		conn.Close()
		t.Fatal("its API server answers: this shows nothing")
	}
	apply(t, other, deployment("web", 1)+"      nodeName: "+n.Hostname()+"\n", shopWindow)
	awaitPods(t, 60*time.Second, other, "web", 1, n)
	service := on(t, other, "atoll", "kubectl", "get", "service", "web", "-o", "jsonpath={.spec.clusterIP}")
	awaitPages(t, 30*time.Second, netip.MustParseAddr(service), n, 1)
}
