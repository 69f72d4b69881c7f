package fleet_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	releases "github.com/atollhq/atoll/tests/compat/released"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// A shop that grew under the third release has one voter. It gets three when its first server is upgraded.
func TestShopThatGrewBeforeAnUpgrade(t *testing.T) {
	tier.Soak(t, 4*time.Minute, tier.ThirdRelease)
	s := openShop(t, shopOptions{plainDisks: true, oneNode: true, spareNodes: 2, binary: releases.V03.Binary(t)})
	n1, n2, n3 := s.nodes[0], s.site.Node(2), s.site.Node(3)
	s.addServers(n2, n3)
	s.awaitShown(shopName, threeCurrentCopies.String())
	for _, n := range []*lab.Node{n2, n3} {
		noError(t, errors.Join(n.SetBinary(binary(t)), n.Restart(t.Context())))
		s.awaitStatusText(n, "at risk: only n1 votes")
	}
	s.kill(n1)
	s.awaitStatusText(n2, "no quorum: n1 is down, and only n1 votes")
	s.awaitHubVerdict(wire.CannotTrade, wire.CauseNoQuorum, "only n1 votes")

	noError(t, n1.SetBinary(binary(t)))
	s.start(n1)
	s.awaitThreeVoters()
	s.sellWithout(n1)
}

// addServers installs blank machines with the settings of the first server, and the token that it prints.
func (s *shop) addServers(nodes ...*lab.Node) {
	s.t.Helper()
	first := s.others(nodes...)[0]
	config, err := first.ReadFile("/etc/atoll/config.yaml")
	noError(s.t, err)
	s.install(strings.TrimSpace(s.on(first, "token", "site")), nodes...)
	for _, n := range nodes {
		noError(s.t, n.WriteFile("/etc/atoll/config.yaml", config, 0o600))
	}
	s.nodes = append(s.others(nodes...), nodes...)
	s.start(nodes...)
}

func (s *shop) awaitThreeVoters() {
	s.t.Helper()
	began := time.Now()
	eventually(s.t, 3*time.Minute, "three voters", func() error {
		out, err := s.nodes[0].Exec(s.t.Context(), "atoll", "member", "list")
		if strings.Count(out, "voter") != 3 || strings.Contains(out, "learner") {
			return errors.Join(err, errors.New(out))
		}
		return nil
	})
	s.logf("three servers vote after %s", time.Since(began).Round(time.Second))
	s.awaitSelling()
	s.awaitWhole()
}

// sellWithout cuts a server's power, and waits for sales from the other two.
func (s *shop) sellWithout(n *lab.Node) {
	s.t.Helper()
	began := time.Now()
	s.kill(n)
	s.awaitSelling()
	s.logf("without %s, no sales for %v", n.Hostname(), s.sales.outages(began))
	s.awaitHubVerdict(wire.AtRisk, "ServersMissing", "2 of 3 servers work: "+n.Hostname()+" is down")
	s.wantAllSales()
}

func (s *shop) awaitStatusText(n *lab.Node, text string) {
	s.t.Helper()
	eventually(s.t, 3*time.Minute, n.Name()+" saying "+text, func() error {
		out, _ := n.Exec(s.t.Context(), "atoll", "status") // the exit code is about any problem
		if !strings.Contains(out, text) {
			return fmt.Errorf("it says\n%s", out)
		}
		s.logf("%s", out)
		return nil
	})
}
