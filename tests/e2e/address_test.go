package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/tests/images"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// What a box does when its network is not as it was. Nothing restarts atoll in this lab: it has to help itself.

// mentions tells whether a report has a problem with these words.
func mentions(r status.Report, words string) bool {
	return slices.ContainsFunc(r.Problems, func(p status.Problem) bool { return strings.Contains(p.Text, words) })
}

// lan is what the box has from the network: its address with the size of the subnet, and the router.
func (b *box) lan(t *testing.T) (address, router string) {
	t.Helper()
	address = strings.Fields(onNode(t, b.n1, "ip", "-4", "-o", "addr", "show", "dev", "eth0"))[3] // 2: eth0    inet 10.77.1.11/24 ...
	return address, strings.TrimSpace(onNode(t, b.n1, "sh", "-c", "ip route | awk '/^default/ {print $3}'"))
}

// lease gives the box an address as a DHCP client does.
func (b *box) lease(t *testing.T, address, router string) {
	t.Helper()
	onNode(t, b.n1, "sh", "-c", fmt.Sprintf("ip addr flush dev eth0 && ip addr add %s dev eth0 && ip route replace default via %s", address, router))
}

func noAddress(t *testing.T, b *box) {
	must(t, b.n1.Kill(within(t, 60*time.Second, "cutting the power")))
	must(t, b.n1.PowerOn(within(t, 30*time.Second, "powering on")))
	address, router := b.lan(t)
	onNode(t, b.n1, "ip", "addr", "flush", "dev", "eth0")
	must(t, b.n1.Start(within(t, 30*time.Second, "starting")))
	eventually(t, 30*time.Second, "status telling what it waits for", func(ctx context.Context) error {
		return reportMentions(ctx, b.n1, "waiting for the network", "cable", "router")
	})
	eventually(t, settle, "the app answering on the box", func(ctx context.Context) error {
		_, err := getOn(ctx, b.n1, "http://"+b.n1.Address().String()+":30080/")
		return err
	})
	working(t, b.n1)
	must(t, reportMentions(t.Context(), b.n1, "goes on by itself with its last one, "+b.n1.Address().String()))

	b.lease(t, address, router)
	eventually(t, settle, "the node being back on the LAN", func(ctx context.Context) error {
		r, err := report(ctx, b.n1)
		if err == nil && (!r.Healthy || mentions(r, "goes on by itself")) {
			err = fmt.Errorf("problems %+v", r.Problems)
		}
		return err
	})
}

func otherAddress(t *testing.T, b *box) {
	tier.LongStep(t)
	kubectl := func(args ...string) string {
		return strings.TrimSpace(runOnNode(t, b.n1, append([]string{"atoll", "kubectl"}, args...)...).out)
	}
	kubectl("-n", b.app, "patch", "service", "hello", "--type=merge", `-p={"spec":{"type":"LoadBalancer"}}`)
	defer kubectl("-n", b.app, "patch", "service", "hello", "--type=merge", `-p={"spec":{"type":"NodePort"}}`)
	before, was := b.containers(t, 2), mustStatus(t, b.n1)
	first, router := b.lan(t)
	host, size, _ := strings.Cut(first, "/")
	moved := host[:strings.LastIndex(host, ".")] + ".99"
	for _, address := range []string{moved, host} {
		began := time.Now()
		b.lease(t, address+"/"+size, router)
		eventually(t, settle, "everything having the address "+address, func(ctx context.Context) error {
			r, err := report(ctx, b.n1)
			if err != nil || !r.Healthy || r.Address != address {
				return errors.Join(err, fmt.Errorf("the status says %s, %+v", r.Address, r.Problems))
			}
			for what, args := range map[string][]string{
				"the node":       {"get", "node", b.n1.Hostname(), `-o=jsonpath={.status.addresses[?(@.type=="InternalIP")].address}`},
				"the API":        {"get", "endpointslices", "kubernetes", "-o=jsonpath={.endpoints[*].addresses[*]}"},
				"a LoadBalancer": {"-n", b.app, "get", "service", "hello", "-o=jsonpath={.status.loadBalancer.ingress[*].ip}"},
			} {
				if got := kubectl(args...); got != address {
					return fmt.Errorf("%s has the address %q", what, got)
				}
			}
			_, err = get(ctx, "http://"+address+":30080/")
			return err
		})
		t.Logf("followed to %s within %s", address, time.Since(began).Round(100*time.Millisecond))
	}
	if now := mustStatus(t, b.n1); now.PID != was.PID {
		t.Errorf("the process was %d and is %d: its service manager has seen it end", was.PID, now.PID)
	}
	b.replicas(t, 3) // the kubelet and the controllers have seen the present
	wantSame(t, before, b.containers(t, 3))
	b.replicas(t, 2)
}

func cableOut(t *testing.T, b *box) {
	tier.LongStep(t)
	before, was := b.containers(t, 2), healthy(t, b.n1)
	address, router := b.lan(t)
	onNode(t, b.n1, "ip", "addr", "flush", "dev", "eth0")
	eventually(t, settle, "the app answering on the box", func(ctx context.Context) error {
		_, err := getOn(ctx, b.n1, "http://"+b.n1.Address().String()+":30080/")
		return err
	})
	must(t, reportMentions(t.Context(), b.n1, "goes on by itself with its last one, "+b.n1.Address().String(), "cable"))
	b.lease(t, address, router)
	eventually(t, 30*time.Second, "the box being on the LAN again", func(ctx context.Context) error {
		if _, err := get(ctx, "http://"+b.n1.Address().String()+":30080/"); err != nil {
			return err
		}
		r, err := report(ctx, b.n1)
		if err == nil && (!r.Healthy || mentions(r, "goes on by itself")) {
			err = fmt.Errorf("problems %+v", r.Problems)
		}
		if err == nil && !r.Since.Equal(was.Since) {
			err = errFinal{fmt.Errorf("atoll has started again for nothing, at %s", r.Since)}
		}
		return err
	})
	wantSame(t, before, b.containers(t, 2))
}

func noDefaultRoute(t *testing.T, b *box) {
	must(t, b.n1.Kill(within(t, 60*time.Second, "cutting the power")))
	must(t, b.n1.PowerOn(within(t, 30*time.Second, "powering on")))
	onNode(t, b.n1, "ip", "route", "del", "default")
	must(t, b.n1.Start(within(t, 30*time.Second, "starting")))
	working(t, b.n1)
	eventually(t, 30*time.Second, "status telling about the route", func(ctx context.Context) error {
		return reportMentions(ctx, b.n1, "no default route")
	})
	r := healthy(t, b.n1)
	if r.Address != b.n1.Address().String() {
		t.Errorf("the node took the address %s, want %s", r.Address, b.n1.Address())
	}
	// The host is behind the route that is gone, so the app is asked from the node.
	eventually(t, settle, "the app answering", func(ctx context.Context) error {
		_, err := getOn(ctx, b.n1, "http://"+b.n1.Address().String()+":30080/")
		return err
	})
	kubectl := func(args ...string) string {
		return onNode(t, b.n1, append([]string{"atoll", "kubectl", "-n", "kube-system"}, args...)...)
	}
	service := strings.TrimSpace(kubectl("get", "service", "hello", "-n", b.app, "-o=jsonpath={.spec.clusterIP}"))
	reachService := func(ctx context.Context) error {
		_, err := getOn(ctx, b.n1, "http://"+service+"/")
		return err
	}
	eventually(t, settle, "the Service answering the node", reachService)
	kubectl("run", "hostnet", "--image="+images.Tool, `--overrides={"spec": {"hostNetwork": true, "dnsPolicy": "ClusterFirstWithHostNet"}}`)
	kubectl("wait", "pod/hostnet", "--for=condition=Ready")
	wantContains(t, "the cluster DNS", kubectl("exec", "hostnet", "--", "tool", "dns", "hello."+b.app), service)
	kubectl("delete", "pod/hostnet")
	onNode(t, b.n1, "ip", "route", "del", "10.43.0.0/16", "table", "253")
	eventually(t, 10*time.Second, "the repair of the route", reachService)
	must(t, b.n1.Kill(within(t, 60*time.Second, "cutting the power")))
	b.up(t)
	b.wantApp(t, 2)
}
