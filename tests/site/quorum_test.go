package site_test

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/compat/released"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const reservationFile = "/var/lib/atoll/agent/pod-addresses.json"

// step ends the test when a subtest fails, because the next one starts from its result.
func step(t *testing.T, name string, f func(*testing.T)) {
	t.Helper()
	if !t.Run(name, f) {
		t.FailNow()
	}
}

// Two of three servers die at once. The last one and an agent follow each other's pods without a single write.
func TestTillsWithoutQuorum(t *testing.T) {
	tier.Soak(t, 5*time.Minute)
	s := newShop(t, 4, lab.Options{Images: archives(t), ServerArgs: []string{"--vip", "auto"}})
	all := s.site.Nodes()
	servers, last, agent := all[:3], all[0], all[3]
	both := []*lab.Node{last, agent}
	must(t, agent.Configure(func(c *lab.Config) { c.Role, c.Args = "agent", []string{"--token", s.token} }))
	s.start(t, all...)
	s.awaitReady(t, 120*time.Second, all...)
	till := openTill(t, s.site, s.vip(t, servers...), all...)
	addresses := podAddresses(t, last)
	// The StatefulSet has no readiness probe, so only the fence knows that its pod is frozen.
	queue := strings.Split(statefulSet("queue", 1), "        readinessProbe")[0] + "      nodeName: " + last.Hostname() + "\n"
	apply(t, last, queue, "{apiVersion: v1, kind: Service, metadata: {name: queue}, spec: {selector: {app: queue}, ports: [{port: 8080}]}}\n")
	awaitPods(t, 60*time.Second, last, "queue", 1, last)
	setOrdersReady(t, last, addresses, false)
	till.awaitReady(t, tillMark, all, without(all, last))

	step(t, "two servers die at once", func(t *testing.T) {
		must(t, s.lab.Kill(within(t, 60*time.Second, "the power cut"), servers[1:]...))
		till.awaitReady(t, tillMark, both, []*lab.Node{agent})
		for _, n := range both {
			wantStatus(t, 30*time.Second, n, "this node sends no traffic to the pods of unreachable nodes: n2, n3")
			wantStatus(t, 30*time.Second, n, "these Services have no ready pod that this node can reach: default/queue\n")
		}
		if text := try(t, last, "atoll", "status"); strings.HasPrefix(text, "OK") || strings.Contains(text, "its pods run elsewhere") {
			t.Errorf("the status is:\n%s", text)
		}
	})
	step(t, "a pod that is stored as not ready becomes ready", func(t *testing.T) {
		setOrdersReady(t, last, addresses, true)
		till.expect(t, both...)
	})
	step(t, "a pod that is stored as ready fails its probe", func(t *testing.T) {
		setOrdersReady(t, agent, addresses, false)
		till.awaitReady(t, tillMark, both, []*lab.Node{last})
	})
	step(t, "the agent loses power and returns", func(t *testing.T) {
		must(t, agent.Kill(within(t, 60*time.Second, "the power cut")))
		till.expect(t, last)
		s.start(t, agent)
		wantAddresses(t, 90*time.Second, agent, addresses)
		till.expect(t, both...)
	})
	step(t, "the survivor reboots without its reservations", func(t *testing.T) {
		must(t, last.Kill(within(t, 60*time.Second, "the power cut")))
		must(t, last.PowerOn(within(t, 30*time.Second, "power")))
		on(t, last, "rm", reservationFile)
		s.start(t, last)
		wantAddresses(t, 90*time.Second, last, addresses)
		till.expect(t, both...)
	})
	step(t, "quorum returns while one server stays dead", func(t *testing.T) {
		s.start(t, servers[1])
		wantAddresses(t, 90*time.Second, servers[1], addresses)
		till.expect(t, without(all, servers[2])...)
		oneHolder(t, till.vip, servers[:2])
	})
	step(t, "no server is left", func(t *testing.T) {
		must(t, s.lab.Kill(within(t, 60*time.Second, "the power cut"), servers[:2]...))
		till.vip, till.noAPI = netip.Addr{}, true
		till.expect(t, agent)
	})
}

// Pods keep their addresses through an upgrade from the release, a rollback to it, and the loss of the reservations.
func TestPodAddressesLast(t *testing.T) {
	tier.Soak(t, 3*time.Minute, tier.FirstRelease)
	l := lab.New(t, lab.Options{Nodes: 1, Images: archives(t), DiskMB: 4000, RestartAfter: time.Second, Binary: os.Getenv(envBinary)})
	s := &shop{lab: l, site: l.Site(1)}
	n := s.site.Node(1)
	config, err := n.Configured()
	must(t, err)
	current, release := config.Binary, released.V01.Binary(t)
	must(t, n.SetBinary(release))
	must(t, l.Up(within(t, 120*time.Second, "the site coming up")))
	till := till{noIngress: true}.open(t, s.site, n)

	// state returns one field of every pod, by name.
	state := func(t *testing.T, field string) map[string]string {
		values := map[string]string{}
		for _, line := range strings.Fields(on(t, n, "atoll", "kubectl", "get", "pods", "-o", "jsonpath={range .items[*]}{.metadata.name}={"+field+"} {end}")) {
			name, value, _ := strings.Cut(line, "=")
			values[name] = value
		}
		return values
	}
	const ip, container = ".status.podIP", ".status.containerStatuses[0].containerID"
	web := 0
	// switchTo restarts atoll while two pods start, and checks that they get free addresses and disturb no other pod.
	switchTo := func(t *testing.T, binary string) {
		addresses, containers := state(t, ip), state(t, container)
		must(t, n.SetBinary(binary))
		web += 2
		apply(t, n, deployment("web", web))
		must(t, n.Restart(within(t, 60*time.Second, "the restart")))
		awaitPods(t, 120*time.Second, n, "web", web, n)
		nowAddresses, nowContainers := state(t, ip), state(t, container)
		for name := range addresses {
			if nowAddresses[name] != addresses[name] || nowContainers[name] != containers[name] {
				t.Errorf("%s was %s at %s, and is %s at %s", name, containers[name], addresses[name], nowContainers[name], nowAddresses[name])
			}
		}
		if distinct := slices.Compact(slices.Sorted(maps.Values(nowAddresses))); len(distinct) != len(nowAddresses) {
			t.Errorf("pods share addresses: %v", nowAddresses)
		}
		till.expect(t, n)
	}
	// recreate checks that every pod has a new container at its old address after the fault.
	recreate := func(t *testing.T, fault func()) {
		addresses, containers := state(t, ip), state(t, container)
		fault()
		eventually(t, 120*time.Second, "all pods running again", func(ctx context.Context) error {
			if err := n.Ready(ctx); err != nil {
				return err
			}
			running := state(t, ".status.containerStatuses[0].ready")
			for name, id := range state(t, container) {
				if id == containers[name] || running[name] != "true" {
					return fmt.Errorf("%s has not restarted", name)
				}
			}
			return nil
		})
		if now := state(t, ip); !maps.Equal(now, addresses) {
			t.Errorf("the addresses were %v and are %v", addresses, now)
		}
		till.expect(t, n)
	}
	powerCut := func(t *testing.T, meanwhile string) {
		recreate(t, func() {
			must(t, n.Kill(within(t, 60*time.Second, "the power cut")))
			must(t, n.PowerOn(within(t, 30*time.Second, "power")))
			on(t, n, "sh", "-c", meanwhile)
			s.start(t, n)
		})
	}
	step(t, "upgrade", func(t *testing.T) { switchTo(t, current) })
	step(t, "power cut", func(t *testing.T) { powerCut(t, "true") })
	step(t, "rollback", func(t *testing.T) { switchTo(t, release) })
	step(t, "second upgrade", func(t *testing.T) { switchTo(t, current) })
	step(t, "sandboxes are killed", func(t *testing.T) {
		recreate(t, func() { on(t, n, "sh", "-c", "kill -9 $(pidof pause)") }) // in the node's PID namespace
	})
	step(t, "the reservations can be neither read nor written", func(t *testing.T) {
		powerCut(t, "rm "+reservationFile+" && mkdir -p "+reservationFile+"/in-the-way")
		wantStatus(t, 10*time.Second, n, "new pods may get other IP addresses after a reboot")
	})
}
