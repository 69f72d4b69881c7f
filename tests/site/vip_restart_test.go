package site_test

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
)

// vipHolder returns the server that has the VIP on its interface.
func (s *ingressSite) vipHolder(t *testing.T) *lab.Node {
	t.Helper()
	i := slices.IndexFunc(s.servers, func(n *lab.Node) bool { return holds(t, n, s.vip) })
	if i < 0 {
		t.Fatal("no server has the VIP")
	}
	return s.servers[i]
}

func (s *ingressSite) restartKeepsVIP(t *testing.T) {
	holder := s.vipHolder(t)
	s.underRequests(t, []netip.Addr{s.vip}, func() {
		must(t, holder.Restart(within(t, 60*time.Second, "the restart")))
		eventually(t, 60*time.Second, "the restarted server holding the VIP again", func(ctx context.Context) error {
			r, err := report(ctx, holder)
			if err == nil && (r.Shared == nil || !r.Shared.Here) {
				err = errors.New("its status says otherwise")
			}
			return err
		})
	})
	oneHolder(t, s.vip, s.servers)
}

func (s *ingressSite) stopReleasesVIP(t *testing.T) {
	holder := s.vipHolder(t)
	rest := without(s.servers, holder)
	must(t, holder.Stop(within(t, 60*time.Second, "the stop")))
	t.Logf("the API answers at the VIP again after %s", awaitVIP(t, 45*time.Second, s.vip, s.servers, rest...).Round(time.Second))
	s.start(t, holder)
	s.awaitReady(t, 120*time.Second, s.nodes...)
}
