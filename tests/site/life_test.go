package site_test

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/clock"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// What happens to a site over the years: it is upgraded, all boxes restart, the router gives them other addresses, one burns and is replaced.
func TestASiteLives(t *testing.T) {
	tier.Soak(t, 6*time.Minute)
	s := newShop(t, 3, lab.Options{Images: archives(t)})
	all := s.site.Nodes()
	n1, n2, n3 := all[0], all[1], all[2]
	s.start(t, all...)
	s.awaitReady(t, 90*time.Second, all...)
	s.awaitVoters(t, 20*time.Second, n1, "n1", "n2", "n3")
	on(t, n1, "atoll", "kubectl", "create", "configmap", "kept", "--from-literal=a=b")
	kept := func(t *testing.T, n *lab.Node) {
		t.Helper()
		eventually(t, 30*time.Second, "the object on "+n.Name(), func(context.Context) error {
			if out := try(t, n, "atoll", "kubectl", "get", "configmap", "kept", "-o", "jsonpath={.data.a}"); out != "b" {
				return fmt.Errorf("got %q", out)
			}
			return nil
		})
	}
	if !t.Run("every box has the whole API", func(t *testing.T) {
		for _, n := range all {
			kept(t, n)
		}
	}) {
		return
	}
	apply(t, n1, deployment("web", 3))
	awaitPods(t, 60*time.Second, n1, "web", 3, all...)
	till := openTill(t, s.site, netip.Addr{}, all...)
	if !t.Run("a version that ends at once is tried by one box", func(t *testing.T) {
		refuseVersion(t, s, badVersion(t, "no"), "it ended 3 times before it was healthy", 60*time.Second)
	}) {
		return
	}
	if !t.Run("a version that hangs is tried by one box", func(t *testing.T) {
		refuseVersion(t, s, badVersion(t, "yes"), "it was not healthy within 2m15s", 4*time.Minute)
	}) {
		return
	}
	if !t.Run("another version rolls through the boxes", func(t *testing.T) {
		upgradeSite(t, s)
	}) {
		return
	}
	if !t.Run("a clock that is minutes away from those of the others is told", func(t *testing.T) { wrongClock(t, n3) }) {
		return
	}
	if !t.Run("power cut of all three", func(t *testing.T) {
		addresses := podAddresses(t, n1)
		must(t, s.lab.Kill(within(t, 60*time.Second, "the power cut"), all...))
		began := time.Now()
		s.start(t, all...)
		s.awaitReady(t, 90*time.Second, all...)
		t.Logf("from power to three Ready: %s", time.Since(began).Round(100*time.Millisecond))
		kept(t, n2)
		for _, n := range all {
			wantAddresses(t, 60*time.Second, n, addresses)
		}
		till.expect(t, all...)
	}) {
		return
	}
	if !t.Run("all three come back with other addresses", func(t *testing.T) {
		must(t, s.lab.Kill(within(t, 60*time.Second, "the power cut"), all...))
		for i, n := range all {
			must(t, n.PowerOn(within(t, 30*time.Second, "power")))
			old := n.Address().String()
			parts := strings.Split(old, ".")
			next := strings.Join(parts[:3], ".") + fmt.Sprintf(".%d", 200+(i+1)%3)
			link := strings.TrimSpace(on(t, n, "sh", "-c", "ip -4 -o addr | grep -F ' "+old+"/' | awk '{print $2}'"))
			gateway := strings.TrimSpace(on(t, n, "sh", "-c", "ip route | awk '/^default/ {print $3}'"))
			on(t, n, "sh", "-c", fmt.Sprintf("ip addr del %s/24 dev %s && ip addr add %s/24 dev %s && ip route replace default via %s", old, link, next, link, gateway))
		}
		s.start(t, all...)
		s.awaitReady(t, 120*time.Second, all...)
		kept(t, n3)
		s.awaitVoters(t, 20*time.Second, n1, "n1", "n2", "n3")
	}) {
		return
	}
	if !t.Run("the router gives all three other addresses while they run", func(t *testing.T) {
		s.readdress(t, all)
		till.expect(t, all...)
	}) {
		return
	}
	t.Run("a box burns and a blank one of its name takes its place", func(t *testing.T) {
		before := s.box(t, n3)
		must(t, n3.Blank(within(t, 60*time.Second, "the fire")))
		began := time.Now()
		s.start(t, n3)
		eventually(t, 180*time.Second, "n3 voting as a new box", func(context.Context) error {
			list := s.members(t, n1)
			if voters := slices.DeleteFunc(slices.Clone(list), func(m memberLine) bool { return m.Role != "voter" }); list != nil && len(voters) < 3 {
				t.Errorf("meanwhile the site has %d voters: %+v", len(voters), list)
			}
			for _, m := range list {
				if m.Name == "n3" && m.Box != before && m.Role == "voter" && len(list) == 3 {
					return nil
				}
			}
			return fmt.Errorf("the members are %+v", list)
		})
		t.Logf("from the blank box to a voter: %s", time.Since(began).Round(100*time.Millisecond))
		s.awaitReady(t, 120*time.Second, n3)
		kept(t, n3)
		if got := s.nodes(t, n3); !slices.Equal(got, []string{"n1=True", "n2=True", "n3=True"}) {
			t.Errorf("nodes: %v", got)
		}
		logs := ""
		for _, n := range []*lab.Node{n1, n2} {
			text, err := n.Logs()
			must(t, err)
			logs += text
		}
		for _, part := range []string{"a server was removed", "a server votes from now on", "quorum=", "a server that is gone was forgotten"} {
			if !strings.Contains(logs, part) {
				t.Errorf("the logs of the others do not say %q", part)
			}
		}
	})
}

// flicker takes from a box what a DHCP client takes from it while a cable is out, or what a driver forgets that starts its card again, and gives it
// back. Its pods have to reach those of another box, which takes routes that the kernel has lost.
func flicker(t *testing.T, boxes []*lab.Node) {
	where := strings.Fields(on(t, boxes[0], "atoll", "kubectl", "get", "pods", "-l", "app=web", "-o", "jsonpath={.items[0].status.podIP} {.items[0].spec.nodeName}"))
	pod, n := where[0], boxes[0]
	if n.Hostname() == where[1] {
		n = boxes[1]
	}
	reached := func(d time.Duration) {
		t.Helper()
		eventually(t, d, n.Name()+" reaching a pod of "+where[1], func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			conn, err := n.Dial(ctx, "tcp", pod+":8080")
			if err == nil {
				conn.Close()
			}
			return err
		})
	}
	reached(10 * time.Second)
	const address = `$(ip -4 -o addr show dev eth0 | awk '{print $4; exit}')`
	const router = `$(ip route | awk '/^default/ {print $3}')`
	for _, change := range []string{"ip addr flush dev eth0 && ip addr add $address dev eth0", "ip link set eth0 down && ip link set eth0 up"} {
		on(t, n, "sh", "-c", "address="+address+" router="+router+"; "+change+" && ip route replace default via $router")
		began := time.Now()
		reached(10 * time.Second)
		t.Logf("%s: reached again after %s", change, time.Since(began).Round(100*time.Millisecond))
	}
}

// wrongClock lets the clock of a box be wrong from its start on, either way, and right in the end. It cannot be set in the lab, so a person has to.
func wrongClock(t *testing.T, n *lab.Node) {
	for _, row := range []struct {
		off  time.Duration
		says string
	}{{2 * time.Minute, "the clock is ahead by 2m by node n"}, {-2 * time.Minute, "the clock is off by 2m and cannot be set"}} {
		must(t, n.Restart(within(t, 60*time.Second, "starting again")))
		err := n.ShiftClock(within(t, 10*time.Second, "the jump"), row.off)
		if errors.Is(err, clock.ErrMachine) {
			t.Skip(err)
		}
		must(t, err)
		wantStatus(t, 60*time.Second, n, row.says)
	}
	must(t, n.Restart(within(t, 60*time.Second, "starting again")))
	must(t, n.WaitReady(within(t, 60*time.Second, "the box with the right clock becoming Ready")))
	if text := try(t, n, "atoll", "status"); strings.Contains(text, "the clock") {
		t.Errorf("with the right time it says:\n%s", text)
	}
}

// readdress gives running boxes other addresses of their LAN. They follow by themselves, and pods run on.
func (s *shop) readdress(t *testing.T, boxes []*lab.Node) {
	pods := func() string {
		return try(t, boxes[0], "atoll", "kubectl", "get", "pods", "-l", "app=web", "--sort-by=.metadata.name", "-o", "jsonpath={range .items[*]}{.metadata.name} {.status.containerStatuses[0].containerID}{\"\\n\"}{end}")
	}
	awaitPods(t, 90*time.Second, boxes[0], "web", 3, boxes...)
	before := pods()
	s.move(t, 90*time.Second, boxes)
	s.awaitVoters(t, 20*time.Second, boxes[0], "n1", "n2", "n3")
	awaitPods(t, 60*time.Second, boxes[0], "web", 3, boxes...)
	if after := pods(); before == "" || after != before {
		t.Errorf("pods were\n%s\nand are\n%s", before, after)
	}
}

// move gives running boxes other addresses, and waits until they and the API have noticed.
func (s *shop) move(t *testing.T, d time.Duration, boxes []*lab.Node) {
	t.Helper()
	want := map[*lab.Node]string{}
	for i, n := range boxes {
		old := strings.TrimSpace(on(t, n, "sh", "-c", "ip -4 -o addr show dev eth0 | awk '{print $4; exit}'"))
		router := strings.TrimSpace(on(t, n, "sh", "-c", "ip route | awk '/^default/ {print $3}'"))
		want[n] = old[:strings.LastIndex(old, ".")] + fmt.Sprintf(".%d", 100+i)
		on(t, n, "sh", "-c", fmt.Sprintf("ip addr flush dev eth0 && ip addr add %s/24 dev eth0 && ip route replace default via %s", want[n], router))
	}
	began := time.Now()
	eventually(t, d, "all boxes having their new addresses", func(ctx context.Context) error {
		for n, address := range want {
			if r, err := report(ctx, n); err != nil || !r.Healthy || r.Address != address {
				return errors.Join(err, fmt.Errorf("%s says %s, %+v", n.Name(), r.Address, r.Problems))
			}
			if got := try(t, boxes[0], "atoll", "kubectl", "get", "node", n.Hostname(), "-o", `jsonpath={.status.addresses[?(@.type=="InternalIP")].address}`); got != address {
				return fmt.Errorf("the API has %s at %s", n.Name(), got)
			}
		}
		return nil
	})
	t.Logf("from other addresses to a healthy site: %s", time.Since(began).Round(100*time.Millisecond))
}

// A site of one box grows to three while it runs, and a spare box waits for a seat.
func TestASiteOfOneGrows(t *testing.T) {
	tier.Soak(t, time.Minute)
	s := newShop(t, 3, lab.Options{})
	all := s.site.Nodes()
	n1, n2, n3 := all[0], all[1], all[2]
	must(t, n1.Configure(func(c *lab.Config) { c.Args = nil }))
	s.start(t, n1)
	s.awaitReady(t, 60*time.Second, n1)
	token := strings.TrimSpace(on(t, n1, "atoll", "token", "site"))
	for _, n := range []*lab.Node{n2, n3} {
		must(t, n.Configure(func(c *lab.Config) { c.Args = []string{"--token", token} }))
	}
	if !t.Run("the second learns, and does not vote alone", func(t *testing.T) {
		s.start(t, n2)
		s.awaitReady(t, 90*time.Second, n2)
		s.awaitVoters(t, 10*time.Second, n1, "n1")
	}) {
		return
	}
	if !t.Run("with the third all vote", func(t *testing.T) {
		s.start(t, n3)
		s.awaitReady(t, 90*time.Second, n3)
		s.awaitVoters(t, 60*time.Second, n1, "n1", "n2", "n3")
		must(t, n1.Kill(within(t, 60*time.Second, "the first box dying")))
		eventually(t, 60*time.Second, "writes without the first box", func(context.Context) error {
			if out := try(t, n2, "atoll", "kubectl", "create", "configmap", "later"); !strings.Contains(out, "created") && !strings.Contains(out, "already exists") {
				return fmt.Errorf("%s", out)
			}
			return nil
		})
	}) {
		return
	}
	t.Run("the first is put out, and comes back as a new box of the same site", func(t *testing.T) {
		s.start(t, n1)
		s.awaitReady(t, 90*time.Second, n1)
		before := s.box(t, n1)
		if said := try(t, n2, "sh", "-c", "atoll member remove n1 --yes 2>&1"); !strings.Contains(said, "was removed") {
			t.Fatalf("it says: %s", said)
		}
		eventually(t, 120*time.Second, "n1 voting as a new box", func(context.Context) error {
			list := s.members(t, n2)
			for _, m := range list {
				if m.Name == "n1" && m.Box != before && m.Role == "voter" {
					return nil
				}
			}
			return fmt.Errorf("the members are %+v", list)
		})
		s.awaitReady(t, 90*time.Second, n1)
		if out := try(t, n1, "atoll", "kubectl", "get", "configmap", "later", "-o", "name"); !strings.Contains(out, "configmap/later") {
			t.Errorf("it lacks what the site has: %s", out)
		}
	})
}
