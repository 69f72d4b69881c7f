package site_test

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/clock"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// An agent is upgraded from a server, and one that was off when it comes back. It needs a lab of its own, and downloads on a busy machine take
// their time, so it runs with ATOLL_SOAK only.
func TestAgentIsUpgraded(t *testing.T) {
	tier.Soak(t, 2*time.Minute)
	l := lab.New(t, lab.Options{Nodes: 3, Images: []string{}, RestartAfter: time.Second, Binary: os.Getenv(envBinary)})
	s := &shop{lab: l, site: l.Site(1)}
	server, agent, off := l.Site(1).Node(1), l.Site(1).Node(2), l.Site(1).Node(3)
	must(t, l.Up(within(t, 120*time.Second, "the site coming up")))
	must(t, off.Kill(within(t, 60*time.Second, "the power cut")))
	eventually(t, 90*time.Second, "the site noticing", func(context.Context) error {
		for _, n := range s.nodes(t, server) {
			if n == off.Hostname()+"=Unknown" {
				return nil
			}
		}
		return fmt.Errorf("%v", s.nodes(t, server))
	})
	on(t, server, "sh", "-c", "cp $(command -v atoll) /etc/next && echo next >>/etc/next && chmod 755 /etc/next")
	next := strings.Fields(on(t, server, "sha256sum", "/etc/next"))[0]
	out := on(t, server, "sh", "-c", "atoll upgrade --to /etc/next --yes 2>&1")
	t.Log(out)
	for _, want := range []string{agent.Hostname() + " runs it and is healthy", off.Hostname() + " is not there; it is upgraded when it comes back", "all 2 nodes run the new version"} {
		if !strings.Contains(out, want) {
			t.Errorf("it does not say %q", want)
		}
	}
	if sum := on(t, agent, "sh", "-c", "sha256sum $(command -v atoll)"); !strings.HasPrefix(sum, next) {
		t.Errorf("the agent has %s", sum)
	}
	s.start(t, off)
	eventually(t, 90*time.Second, "the agent that was off running it", func(context.Context) error {
		if sum := try(t, off, "sh", "-c", "sha256sum $(command -v atoll)"); !strings.HasPrefix(sum, next) {
			return fmt.Errorf("it has %s", sum)
		}
		return nil
	})
	s.awaitReady(t, 90*time.Second, off)
	if out := on(t, server, "sh", "-c", "atoll upgrade --to /etc/next --yes 2>&1"); !strings.Contains(out, "all 3 nodes run the new version") {
		t.Errorf("asked again it says:\n%s", out)
	}
}

// Pods of an agent that is cut off run elsewhere, but for those of StatefulSets: it may still run them, for it has promised nothing, unlike a server.
func TestAgentIsCutOff(t *testing.T) {
	tier.Soak(t, 5*time.Minute)
	l := lab.New(t, lab.Options{Nodes: 3, Images: archives(t), RestartAfter: time.Second, Binary: os.Getenv(envBinary)})
	all := l.Site(1).Nodes()
	server, agent := all[0], all[2]
	must(t, l.Up(within(t, 120*time.Second, "the site coming up")))
	apply(t, server, deployment("web", 3), statefulSet("queue", 3))
	awaitPods(t, 60*time.Second, server, "web", 3, all...)
	awaitPods(t, 60*time.Second, server, "queue", 3, all...)
	where := func() string {
		return try(t, server, "atoll", "kubectl", "get", "pods", "-l", "app=queue", "-o", `jsonpath={range .items[*]}{.metadata.uid} {.spec.nodeName}{"\n"}{end}`)
	}
	before := where()
	if !strings.Contains(before, agent.Hostname()) {
		t.Fatalf("no pod of the StatefulSet is on %s: %s", agent.Hostname(), before)
	}
	till := openTill(t, l.Site(1), netip.Addr{}, all...)
	must(t, agent.CutLAN())
	alone := till.beside(agent)
	alone.noAPI = true
	alone.expect(t, agent)
	till.expect(t, without(all, agent)...)
	took := awaitPods(t, 60*time.Second, server, "web", 3, without(all, agent)...)
	t.Logf("pods of the Deployment run elsewhere after %s", took.Round(100*time.Millisecond))
	wantStatus(t, 4*time.Minute, server, "node "+agent.Hostname()+" is silent, and its pods of StatefulSets") // a server's would have moved long ago
	if after := where(); after != before {
		t.Errorf("pods of the StatefulSet have moved: %s, before %s", after, before)
	}
	must(t, agent.HealLAN())
	took = awaitPods(t, 90*time.Second, server, "queue", 3, all...)
	t.Logf("all pods of the StatefulSet are there %s after the agent is back", took.Round(100*time.Millisecond))
	eventually(t, 30*time.Second, "the agent being good for pods again", func(context.Context) error {
		if taints := try(t, server, "atoll", "kubectl", "get", "node", agent.Hostname(), "-o", "jsonpath={.spec.taints}"); taints != "" {
			return fmt.Errorf("its taints are %s", taints)
		}
		return nil
	})
	till.await(t, 60*time.Second, all...)
}

// An agent burns, and a blank box of its name takes its place: not while the site may yet hear from the first one, and then without a hand.
func TestABurntAgentIsReplaced(t *testing.T) {
	tier.Soak(t, 5*time.Minute)
	l := lab.New(t, lab.Options{Nodes: 2, Images: []string{}, RestartAfter: time.Second, Binary: os.Getenv(envBinary)})
	s := &shop{lab: l, site: l.Site(1)}
	server, agent := l.Site(1).Node(1), l.Site(1).Node(2)
	must(t, l.Up(within(t, 120*time.Second, "the site coming up")))
	before := on(t, server, "atoll", "kubectl", "get", "node", agent.Hostname(), "-o", "jsonpath={.metadata.uid}")
	must(t, agent.Blank(within(t, 60*time.Second, "a new disk")))
	s.start(t, agent)
	wantStatus(t, 60*time.Second, agent, "the name is taken by another machine")
	awaitNode := func(want string) {
		t.Helper()
		eventually(t, 240*time.Second, "the node being "+want, func(context.Context) error {
			if nodes := s.nodes(t, server); !slices.Contains(nodes, agent.Hostname()+"="+want) {
				return fmt.Errorf("the nodes are %v", nodes)
			}
			return nil
		})
	}
	awaitNode("Unknown")
	err := server.ShiftClock(within(t, 10*time.Second, "the jump"), 6*time.Minute) // instead of waiting for as long
	if errors.Is(err, clock.ErrMachine) {
		t.Skip(err)
	}
	must(t, err)
	awaitNode("True")
	if after := on(t, server, "atoll", "kubectl", "get", "node", agent.Hostname(), "-o", "jsonpath={.metadata.uid}"); after == before {
		t.Error("the new machine has the node object of the burnt one")
	}
	// As if the site had given its name away while it was cut off: it is not to be a second node of that name.
	on(t, agent, "sh", "-c", "echo 0123456789abcdef0123456789abcdef >/var/lib/atoll/agent/cred/node-password")
	eventually(t, 150*time.Second, "the agent giving up its name", func(context.Context) error {
		if text := try(t, agent, "atoll", "status", "--verbose"); !strings.Contains(text, "the name is taken by another machine") || strings.Contains(text, "kubelet") {
			return fmt.Errorf("it says:\n%s", text)
		}
		return nil
	})
}

// An agent changes its own objects alone, so this is what it has to be able to: its part of the pod network, of DNS, and volumes. Then a person deletes its
// Node, which puts it out, and starts it again: with a good token it is back at once.
func TestADeletedAgentComesBack(t *testing.T) {
	tier.Full(t, time.Minute)
	l := lab.New(t, lab.Options{Nodes: 2, Images: archives(t), RestartAfter: time.Second, Binary: os.Getenv(envBinary)})
	s := &shop{lab: l, site: l.Site(1)}
	server, agent := l.Site(1).Node(1), l.Site(1).Node(2)
	must(t, l.Up(within(t, 120*time.Second, "the site coming up")))
	apply(t, server, `{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}
`, `{apiVersion: v1, kind: Pod, metadata: {name: user}, spec: {nodeSelector: {kubernetes.io/hostname: `+agent.Hostname()+`}, containers: [{name: a, image: none.invalid/a, volumeMounts: [{name: data, mountPath: /data}]}],
  volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]}}
`)
	get := func(args ...string) string {
		return try(t, server, append([]string{"atoll", "kubectl", "get", "-o"}, args...)...)
	}
	for what, args := range map[string][]string{
		"Bound": {"jsonpath={.status.phase}", "pvc", "data"},
		"10.42": {"jsonpath={.endpoints[0].addresses[0]}", "-n", "kube-system", "endpointslice", "kube-dns-" + agent.Hostname()},
		"true":  {`jsonpath={.metadata.annotations.flannel\.alpha\.coreos\.com/kube-subnet-manager}`, "node", agent.Hostname()},
	} {
		eventually(t, 30*time.Second, "the agent's own objects", func(context.Context) error {
			if out := get(args...); !strings.HasPrefix(out, what) {
				return fmt.Errorf("%v: %q, not %s", args, out, what)
			}
			return nil
		})
	}
	till := openTill(t, s.site, netip.Addr{}, server, agent)
	on(t, server, "atoll", "kubectl", "delete", "node", agent.Hostname())
	eventually(t, 20*time.Second, "its password going", func(context.Context) error {
		if out := get("name", "-n", "kube-system", "secrets"); strings.Contains(out, agent.Hostname()+".node-password") {
			return errors.New(out)
		}
		return nil
	})
	must(t, agent.Kill(within(t, 30*time.Second, "the power cut")))
	s.start(t, agent)
	began := time.Now()
	eventually(t, 60*time.Second, "the agent being back", func(context.Context) error {
		if nodes := s.nodes(t, server); !slices.Contains(nodes, agent.Hostname()+"=True") {
			return fmt.Errorf("the nodes are %v", nodes)
		}
		return nil
	})
	t.Logf("it is back after %s", time.Since(began).Round(100*time.Millisecond))
	till.await(t, 90*time.Second, server, agent)

	// It is stolen, and with it the token that an agent is given, which never ends by itself.
	restart := func(token string) {
		must(t, agent.Kill(within(t, 30*time.Second, "the power cut")))
		must(t, agent.Configure(func(c *lab.Config) { c.Args = []string{"--token", token} }))
		s.start(t, agent)
	}
	token := func() string { return strings.TrimSpace(on(t, server, "atoll", "token", "agent")) }
	old := token()
	on(t, server, "atoll", "token", "rotate", "--agent")
	on(t, server, "atoll", "kubectl", "delete", "node", agent.Hostname())
	restart(old)
	wantStatus(t, 60*time.Second, agent, "the tokens of the site were rotated")
	if nodes := s.nodes(t, server); len(nodes) != 1 {
		t.Errorf("the nodes are %v", nodes)
	}
	till.await(t, 90*time.Second, server)
	restart(token())
	eventually(t, 60*time.Second, "the agent being back with a new token", func(context.Context) error {
		if nodes := s.nodes(t, server); !slices.Contains(nodes, agent.Hostname()+"=True") {
			return fmt.Errorf("the nodes are %v", nodes)
		}
		return nil
	})
}
