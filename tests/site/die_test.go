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

	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// Boxes die one after the other, until one is left, which then becomes the site.
func TestBoxesDie(t *testing.T) {
	tier.Full(t, 4*time.Minute)
	s := newShop(t, 4, lab.Options{Images: archives(t), ServerArgs: []string{"--vip", "auto"}})
	all, customer := s.site.Nodes()[:3], s.site.Nodes()[3]
	must(t, customer.PowerOn(within(t, 30*time.Second, "power"))) // a machine on the same LAN, without atoll
	s.start(t, all...)
	s.awaitReady(t, 90*time.Second, all...)
	first := s.leader(t, all[0])
	rest := without(all, first)
	last, second := rest[0], rest[1]
	apply(t, last, deployment("web", 3), statefulSet("queue", 3), shopWindow)
	awaitPods(t, 60*time.Second, last, "web", 3, all...)
	awaitPods(t, 30*time.Second, last, "queue", 3, all...)
	promises := func(want ...string) {
		t.Helper()
		eventually(t, 30*time.Second, "promises of "+strings.Join(want, ", "), func(context.Context) error {
			out := strings.Fields(try(t, last, "atoll", "kubectl", "get", "nodes", "-o",
				`jsonpath={range .items[?(@.metadata.annotations.atoll\.dev/freezes-after)]}{.metadata.name}{"\n"}{end}`))
			if slices.Sort(out); !slices.Equal(out, want) {
				return fmt.Errorf("they are %v", out)
			}
			return nil
		})
	}
	promises("n1", "n2", "n3")
	vip := s.vip(t, all...)
	awaitPages(t, 20*time.Second, vip, customer, 10)
	till := openTill(t, s.site, vip, all...)
	if !t.Run("the leader is cut off: the virtual IP moves, and has one holder when the cable is back", func(t *testing.T) {
		must(t, first.CutLAN())
		took := awaitVIP(t, 5*time.Second, vip, rest, rest...)
		t.Logf("the address answers on the other side after %s", took.Round(100*time.Millisecond))
		took = awaitPages(t, 10*time.Second, vip, customer, 1)
		t.Logf("a customer gets a page from it %s later", took.Round(100*time.Millisecond))
		must(t, first.HealLAN())
		awaitVIP(t, 10*time.Second, vip, rest, all...)
		s.awaitReady(t, 30*time.Second, all...)
		till.await(t, 60*time.Second, all...)
		oneHolder(t, vip, all)
	}) {
		return
	}
	first = s.leader(t, all[0])
	rest = without(all, first)
	last, second = rest[0], rest[1]

	if !t.Run("the leader dies: its pods run elsewhere", func(t *testing.T) {
		must(t, first.Kill(within(t, 60*time.Second, "the power cut")))
		began := time.Now()
		took := awaitVIP(t, 5*time.Second, vip, rest, rest...)
		t.Logf("the site's address answers again after %s", took.Round(100*time.Millisecond))
		awaitPages(t, 10*time.Second, vip, customer, 1)
		t.Logf("a customer gets a page from it after %s", time.Since(began).Round(100*time.Millisecond))
		eventually(t, 10*time.Second, "a write", func(context.Context) error {
			if out := try(t, last, "atoll", "kubectl", "create", "configmap", "after"); !strings.Contains(out, "created") && !strings.Contains(out, "already exists") {
				return fmt.Errorf("%s", out)
			}
			return nil
		})
		t.Logf("the API takes writes after %s", time.Since(began).Round(100*time.Millisecond))
		awaitPods(t, 30*time.Second, last, "web", 3, rest...)
		t.Logf("pods of the Deployment run elsewhere after %s", time.Since(began).Round(100*time.Millisecond))
		awaitPages(t, 5*time.Second, vip, customer, 10)
		t.Logf("and ten pages in a row after %s", time.Since(began).Round(100*time.Millisecond))
		till.expect(t, rest...)
		awaitPods(t, 10*time.Second, last, "queue", 3, rest...)
		t.Logf("pods of the StatefulSet run elsewhere after %s", time.Since(began).Round(100*time.Millisecond))
		if taints := on(t, last, "atoll", "kubectl", "get", "node", first.Hostname(), "-o", "jsonpath={.spec.taints[*].key}"); !strings.Contains(taints, "node.kubernetes.io/out-of-service") {
			t.Errorf("the dead node has the taints %q", taints)
		}
		wantStatus(t, 10*time.Second, s.leader(t, last), "node "+first.Hostname()+" is dead; its pods run elsewhere")
	}) {
		return
	}
	// The two that are left are no majority one without the other.
	promises(first.Hostname())
	mine := func(t *testing.T, app string) (names []string) {
		t.Helper()
		list, err := pods(within(t, 30*time.Second, "pods"), last, app)
		must(t, err)
		for _, p := range list {
			if p.node == last.Hostname() && p.ready {
				names = append(names, p.name)
			}
		}
		return names
	}
	before := append(mine(t, "queue"), mine(t, "web")...)
	addresses := podAddresses(t, last)
	podRange := func(t *testing.T, n *lab.Node) string {
		t.Helper()
		return on(t, last, "atoll", "kubectl", "get", "node", n.Hostname(), "--ignore-not-found", "-o", "jsonpath={.spec.podCIDR}")
	}
	ranges := map[*lab.Node]string{first: podRange(t, first), second: podRange(t, second)}
	if !t.Run("two of three are dead: the last one keeps its pods, and says what it cannot do", func(t *testing.T) {
		must(t, second.Kill(within(t, 60*time.Second, "the power cut")))
		till.expect(t, last)
		wantStatus(t, 40*time.Second, last, "all pods of this node go on")
		wantStatus(t, 10*time.Second, last, "1 of 3 servers reach each other, 2 are needed; nothing can be changed, and what is read may be old")
		if text := try(t, last, "atoll", "status"); strings.HasPrefix(text, "OK") || !strings.Contains(text, "the site has no quorum") ||
			strings.Contains(text, "its pods run elsewhere") {
			t.Errorf("status without quorum:\n%s", text)
		}
		awaitPages(t, time.Second, vip, customer, 20)
		if now := append(mine(t, "queue"), mine(t, "web")...); !slices.Equal(now, before) || len(now) == 0 {
			t.Errorf("its pods are %v, they were %v", now, before)
		}
		out := try(t, last, "atoll", "kubectl", "create", "configmap", "refused")
		if !strings.Contains(out, "1 of 3") || !strings.Contains(out, "member recover") {
			t.Errorf("a write says: %s", out)
		}
		out = try(t, last, "sh", "-c", "atoll kubectl get nodes 2>&1")
		if !strings.Contains(out, "n1") || !strings.Contains(out, "Warning") {
			t.Errorf("a read says: %s", out)
		}
	}) {
		return
	}
	if !t.Run("it is switched off and on: its pods start again", func(t *testing.T) {
		must(t, last.Kill(within(t, 60*time.Second, "the power cut")))
		began := time.Now()
		s.start(t, last)
		tasks := 2 * (len(before) + 2) // a sandbox and a container for each pod, the till's two included
		wantAddresses(t, 90*time.Second, last, addresses)
		till.expect(t, last)
		eventually(t, 90*time.Second, "the pods of before", func(ctx context.Context) error {
			out, err := last.Exec(ctx, "atoll", "ctr", "-n", "k8s.io", "tasks", "ls")
			if got := strings.Count(out, "RUNNING"); err == nil && got != tasks {
				err = fmt.Errorf("%d of %d: %s", got, tasks, out)
			}
			return err
		})
		t.Logf("from power to pods running, alone: %s", time.Since(began).Round(100*time.Millisecond))
		wantStatus(t, 20*time.Second, last, "all pods of this node go on")
	}) {
		return
	}
	if !t.Run("it becomes the site", func(t *testing.T) {
		must(t, last.Stop(within(t, 60*time.Second, "the stop")))
		out := try(t, last, "sh", "-c", "atoll member recover --last-survivor --yes 2>&1")
		if !strings.Contains(out, "group of one") {
			t.Fatalf("it says: %s", out)
		}
		s.start(t, last)
		s.awaitReady(t, 90*time.Second, last)
		on(t, last, "atoll", "kubectl", "create", "configmap", "alone")
		if audit := on(t, last, "cat", "/var/lib/atoll/server/logs/recover.log"); !strings.Contains(audit, "last-survivor") {
			t.Errorf("the audit says: %s", audit)
		}
		t.Logf("the pods of the lost servers run here after %s", awaitPods(t, 60*time.Second, last, "queue", 3, last).Round(100*time.Millisecond))
	}) {
		return
	}
	t.Run("those that were dead join it as new nodes, each with the other's pod range", func(t *testing.T) {
		on(t, last, "atoll", "kubectl", "delete", "node", "--ignore-not-found", first.Hostname(), second.Hostname())
		if ranges[first] < ranges[second] { // the first to register gets the lowest free range
			first, second = second, first
		}
		for _, n := range []*lab.Node{first, second} {
			s.start(t, n)
			eventually(t, 90*time.Second, "a pod range for "+n.Name(), func(context.Context) error {
				if podRange(t, n) == "" {
					sleep(t, 500*time.Millisecond)
					return errors.New("it has none")
				}
				return nil
			})
		}
		if got := podRange(t, first); got != ranges[second] {
			t.Errorf("%s has the range %s, want %s", first.Name(), got, ranges[second])
		}
		s.awaitVoters(t, 120*time.Second, last, "n1", "n2", "n3")
		for _, n := range all {
			eventually(t, 60*time.Second, "the object of the survivor on "+n.Name(), func(context.Context) error {
				if out := try(t, n, "atoll", "kubectl", "get", "configmap", "alone", "-o", "name"); !strings.Contains(out, "configmap/alone") {
					return fmt.Errorf("%s", out)
				}
				return nil
			})
		}
		awaitPods(t, 90*time.Second, last, "queue", 3, all...)
		till.await(t, 60*time.Second, all...)
	})
}

// One of three is cut off, and is taken for the last survivor. Two go on without it. Nobody loses what it has when the cable is mended, and a person has the
// one join the others.
func TestACutOffServerIsNoSurvivor(t *testing.T) {
	tier.Soak(t, 2*time.Minute)
	s := newShop(t, 3, lab.Options{Images: archives(t), ServerArgs: []string{"--vip", "auto"}})
	all := s.site.Nodes()
	s.start(t, all...)
	s.awaitReady(t, 90*time.Second, all...)
	s.awaitVoters(t, 20*time.Second, all[0], "n1", "n2", "n3")
	lone, a, b := all[0], all[1], all[2]
	till := openTill(t, s.site, s.vip(t, all...), all...)
	step(t, "each side of a cut serves its own tills", func(t *testing.T) {
		must(t, lone.CutLAN())
		till.beside(lone).expect(t, lone)
		till.expect(t, a, b)
		must(t, lone.HealLAN())
		till.await(t, 60*time.Second, all...)
		oneHolder(t, till.vip, all)
	})
	till.vip = netip.Addr{} // two datastore clusters compete for it
	recovery := func(t *testing.T) string {
		t.Helper()
		return try(t, lone, "sh", "-c", "atoll member recover --last-survivor --yes 2>&1")
	}
	if !t.Run("while the others answer it is refused", func(t *testing.T) {
		must(t, lone.Stop(within(t, 60*time.Second, "the stop")))
		if out := recovery(t); !strings.Contains(out, "not the last one") || !strings.Contains(out, "n2 (") || !strings.Contains(out, "n3 (") {
			t.Fatalf("it says: %s", out)
		}
	}) {
		return
	}
	boxes := map[*lab.Node]string{a: s.box(t, a), b: s.box(t, b)}
	kept := func(t *testing.T, n *lab.Node, name string) {
		t.Helper()
		eventually(t, 60*time.Second, name+" on "+n.Name(), func(context.Context) error {
			if out := try(t, n, "atoll", "kubectl", "get", "configmap", name, "-o", "name"); !strings.Contains(out, "configmap/"+name) {
				return fmt.Errorf("%s", out)
			}
			return nil
		})
	}
	if !t.Run("cut off it becomes a site, and the others stay one", func(t *testing.T) {
		must(t, lone.CutLAN())
		if out := recovery(t); !strings.Contains(out, "group of one") {
			t.Fatalf("it says: %s", out)
		}
		on(t, a, "atoll", "kubectl", "create", "configmap", "traded")
		s.start(t, lone)
		s.awaitReady(t, 90*time.Second, lone)
		on(t, lone, "atoll", "kubectl", "create", "configmap", "alone")
		must(t, lone.HealLAN())
		for n, others := range map[*lab.Node][]*lab.Node{lone: {a, b}, a: {lone}, b: {lone}} {
			wantTwice(t, 90*time.Second, n, others...)
		}
		for _, n := range []*lab.Node{a, b} { // they trade on, whatever the lone one takes them for
			on(t, n, "atoll", "kubectl", "create", "configmap", "traded-on-"+n.Hostname())
		}
		till.await(t, 60*time.Second, a, b)
	}) {
		return
	}
	if !t.Run("also when the two lose power", func(t *testing.T) {
		must(t, s.lab.Kill(within(t, 60*time.Second, "the power cut"), a, b))
		s.start(t, a, b)
		s.awaitReady(t, 90*time.Second, a, b)
		for n, box := range boxes {
			kept(t, n, "traded")
			if s.box(t, n) != box {
				t.Errorf("%s came back as another box", n.Name())
			}
		}
		kept(t, lone, "alone")
	}) {
		return
	}
	t.Run("a person has it join them", func(t *testing.T) {
		must(t, lone.Stop(within(t, 60*time.Second, "the stop")))
		if out := try(t, lone, "sh", "-c", "atoll member rejoin --yes 2>&1"); !strings.Contains(out, "joins the site on n2 (") {
			t.Fatalf("it says: %s", out)
		}
		s.start(t, lone)
		eventually(t, 120*time.Second, "three voters, as before", func(context.Context) error {
			if got := voters(s.members(t, lone)); !slices.Equal(got, []string{"n1", "n2", "n3"}) {
				return fmt.Errorf("they are %v", got)
			}
			return nil
		})
		kept(t, lone, "traded")
		till.await(t, 90*time.Second, all...)
		if out := on(t, lone, "ls", "/var/lib/atoll/server"); !strings.Contains(out, "db-given-up-of-group-") {
			t.Errorf("what it had is not kept: %s", out)
		}
		must(t, lone.Stop(within(t, 60*time.Second, "the stop")))
		if out := recovery(t); !strings.Contains(out, "not the last one") {
			t.Errorf("it says: %s", out)
		}
		if out := try(t, lone, "sh", "-c", "atoll member recover --last-survivor --leave-living --yes 2>&1"); !strings.Contains(out, "group of one") {
			t.Errorf("whoever insists is told: %s", out)
		}
	})
}

// wantTwice waits until a box reports as a failure that the site runs twice, where the other group is, and what to do.
func wantTwice(t *testing.T, d time.Duration, n *lab.Node, others ...*lab.Node) {
	t.Helper()
	eventually(t, d, n.Name()+" saying that the site runs twice", func(ctx context.Context) error {
		r, err := report(ctx, n)
		for _, p := range r.Problems {
			missing := slices.ContainsFunc(others, func(o *lab.Node) bool { return !strings.Contains(p.Text, o.Hostname()+" ("+o.Address().String()+")") })
			if p.Severity == status.Failing && strings.Contains(p.Text, "split brain") && !missing && strings.Contains(p.Remedy, "atoll member rejoin --yes") {
				return nil
			}
		}
		return errors.Join(err, fmt.Errorf("its problems are %+v", r.Problems))
	})
}

// A server that was off while another one took its vote knows neither that one nor what has changed since. It is not made the site while that one answers.
func TestAnOldServerIsNoSurvivor(t *testing.T) {
	tier.Soak(t, 8*time.Minute)
	s := newShop(t, 4, lab.Options{Images: []string{}})
	all := s.site.Nodes()
	old, last := all[0], all[3]
	s.start(t, all[:3]...)
	s.awaitReady(t, 90*time.Second, all[:3]...)
	s.start(t, last)
	s.awaitReady(t, 90*time.Second, last)
	must(t, old.Kill(within(t, 60*time.Second, "the switch")))
	s.awaitVoters(t, 7*time.Minute, last, "n2", "n3", "n4")
	on(t, last, "atoll", "kubectl", "create", "configmap", "late")
	must(t, s.lab.Kill(within(t, 60*time.Second, "the power cut"), all[1], all[2]))
	must(t, old.PowerOn(within(t, 30*time.Second, "power")))
	recovery := func(n *lab.Node) string {
		return try(t, n, "sh", "-c", "atoll member recover --last-survivor --yes 2>&1")
	}
	eventually(t, 120*time.Second, "the old one naming the last one", func(context.Context) error { // for a minute it says that the site goes on
		if out := recovery(old); !strings.Contains(out, "n4 (") || !strings.Contains(out, "has later changes") {
			return fmt.Errorf("it says: %s", out)
		}
		return nil
	})
	must(t, last.Stop(within(t, 60*time.Second, "the stop")))
	if out := recovery(last); !strings.Contains(out, "group of one") {
		t.Fatalf("the last one says: %s", out)
	}
	s.start(t, last)
	s.awaitReady(t, 90*time.Second, last)
	on(t, last, "atoll", "kubectl", "get", "configmap", "late")
}
