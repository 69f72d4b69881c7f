package site_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/clock"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// More boxes than seats, and what happens to those beyond: one serves people while its own disk hangs, one comes back as an agent, one is copied.
func TestFiveBoxesForThreeSeats(t *testing.T) {
	tier.Soak(t, 4*time.Minute)
	s := newShop(t, 5, lab.Options{DiskMB: 4000, Images: []string{}})
	all := s.site.Nodes()
	var spare []*lab.Node
	if !t.Run("three vote, and all are Ready", func(t *testing.T) {
		s.start(t, all...)
		// Not awaitReady: where five boxes share two cores, some give up waiting for the others and start again, which is no harm.
		eventually(t, 150*time.Second, "five boxes being Ready", func(context.Context) error {
			if nodes := s.nodes(t, all[0]); !slices.Equal(nodes, []string{"n1=True", "n2=True", "n3=True", "n4=True", "n5=True"}) {
				return fmt.Errorf("the nodes are %v", nodes)
			}
			return nil
		})
		eventually(t, 60*time.Second, "three voters of five servers", func(context.Context) error {
			list := s.members(t, all[0])
			if v := voters(list); len(list) != 5 || len(v) != 3 {
				return fmt.Errorf("the members are %+v", list)
			}
			spare = slices.DeleteFunc(slices.Clone(all), func(n *lab.Node) bool { return slices.Contains(voters(list), n.Hostname()) })
			return nil
		})
	}) {
		return
	}
	server := without(all, spare...)[0]
	t.Run("the kubeconfig of a box works while its own API does not", func(t *testing.T) { ownAPIDown(t, spare[0]) })
	s.awaitReady(t, 90*time.Second, spare[0])
	if !t.Run("one comes back as an agent, whose clock is in 2099 at first", func(t *testing.T) { s.lateAgent(t, server, spare[1]) }) {
		return
	}
	t.Run("the copy of a server's disk does not run beside it", func(t *testing.T) { s.copied(t, spare[0], spare[1]) })
}

// ownAPIDown stops the datastore of a box by its disk, and uses the file for people on it.
func ownAPIDown(t *testing.T, n *lab.Node) {
	kubectl := func(args ...string) string {
		return try(t, n, append([]string{"atoll", "kubectl", "--kubeconfig", "/etc/atoll/kubeconfig.yaml", "--request-timeout", "5s"}, args...)...)
	}
	own := func() string { return kubectl("--tls-server-name", "kubernetes", "get", "--raw", "/readyz") }
	if out := own(); out != "ok" {
		t.Fatalf("its API says %s", out)
	}
	t.Cleanup(func() { _ = n.ResumeDisk() }) // nothing that waits for a stalled disk can be ended
	must(t, n.StallDisk())
	eventually(t, 60*time.Second, "its API not being well", func(context.Context) error {
		if out := own(); out == "ok" {
			return errors.New("it is")
		}
		return nil
	})
	eventually(t, 20*time.Second, "a change by the kubeconfig of the box", func(context.Context) error {
		if out := kubectl("create", "configmap", "by-hand"); !strings.Contains(out, "created") && !strings.Contains(out, "already exists") {
			return errors.New(out)
		}
		return nil
	})
	if out := own(); out == "ok" {
		t.Error("its API was well again meanwhile: this shows nothing")
	}
	must(t, n.ResumeDisk())
}

// lateAgent has a server become an agent, with the token of the site alone.
func (s *shop) lateAgent(t *testing.T, server, n *lab.Node) {
	must(t, n.Blank(within(t, 60*time.Second, "a new disk")))
	if said := try(t, server, "sh", "-c", "atoll member remove "+n.Hostname()+" --yes 2>&1"); !strings.Contains(said, "was removed") {
		t.Fatalf("it says: %s", said)
	}
	must(t, n.Configure(func(c *lab.Config) { c.Role = "agent" }))
	must(t, n.PowerOn(within(t, 30*time.Second, "power")))
	must(t, n.CutLAN())
	s.start(t, n)
	err := n.ShiftClock(within(t, 10*time.Second, "the jump"), 73*365*24*time.Hour)
	must(t, n.HealLAN())
	if !errors.Is(err, clock.ErrMachine) {
		must(t, err)
		wantStatus(t, 60*time.Second, n, "years and cannot be set") // in the lab; a box sets it
		must(t, n.ShiftClock(within(t, 10*time.Second, "the right time"), 0))
	}
	eventually(t, 150*time.Second, "the agent being Ready in the place of the server", func(context.Context) error {
		const look = `jsonpath={.status.conditions[?(@.type=="Ready")].status} {.metadata.labels.node-role\.kubernetes\.io/control-plane}`
		if out := try(t, server, "atoll", "kubectl", "get", "node", n.Hostname(), "-o", look); strings.TrimSpace(out) != "True" {
			return fmt.Errorf("its node: %s", out)
		}
		return nil
	})
}

// copied puts what makes a server the box that it is on another machine, as a copy of the disk does.
func (s *shop) copied(t *testing.T, from, to *lab.Node) {
	must(t, from.Stop(within(t, 60*time.Second, "the stop")))
	disk := on(t, from, "tar", "-C", "/var/lib/atoll", "-czf", "-", "server", "agent/tls", "agent/cred")
	s.start(t, from)
	s.awaitReady(t, 90*time.Second, from)
	must(t, to.Blank(within(t, 60*time.Second, "another disk")))
	must(t, to.Configure(func(c *lab.Config) { c.Role = "server" }))
	must(t, to.PowerOn(within(t, 30*time.Second, "power")))
	_, err := to.ExecInput(within(t, 60*time.Second, "the copy"), []byte(disk), "sh", "-c", "mkdir -p /var/lib/atoll && tar -C /var/lib/atoll -xzf -")
	must(t, err)
	s.start(t, to)
	wantStatus(t, 60*time.Second, to, "another machine, at "+from.Address().String()+", runs with a copy of this node's disk")
	if err := from.Ready(within(t, 20*time.Second, "the first one")); err != nil {
		t.Errorf("the one that was copied: %v", err)
	}
}
