package site_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const paymentVIP, refundVIP = "172.20.0.201", "172.20.0.202"

// paymentShop has servers on both LANs, a till on the main LAN and a terminal on the payment LAN.
type paymentShop struct {
	*shop
	servers        []*lab.Node
	till, terminal *lab.Node
	mainVIP        string
}

func (s paymentShop) settings(spec string) string {
	return fmt.Sprintf("apiVersion: atoll.dev/v1\nkind: SiteSettings\nmetadata: {name: atoll}\nspec: {virtualIP: %s, %s}\n", s.mainVIP, spec)
}

func paymentNetwork(subnet netip.Prefix, addresses ...string) string {
	return fmt.Sprintf("networks: [{name: payment, subnet: %s, virtualIPs: [%s], namespaces: [pos]}]", subnet, strings.Join(addresses, ","))
}

// balancer returns a LoadBalancer Service for the pods of an app.
func balancer(namespace, name, app, network string, port int, spec string) string {
	annotations := ""
	if network != "" {
		annotations = ", annotations: {atoll.dev/network: " + network + "}"
	}
	return fmt.Sprintf("apiVersion: v1\nkind: Service\nmetadata: {name: %s, namespace: %s%s}\n"+
		"spec: {type: LoadBalancer, selector: {app: %s}, ports: [{port: %d, targetPort: 8080}], %s}\n", name, namespace, annotations, app, port, spec)
}

func newPaymentShop(t *testing.T, servers int) paymentShop {
	s := paymentShop{}
	if servers == 1 {
		l := lab.New(t, lab.Options{Binary: os.Getenv(envBinary), Nodes: 3, Servers: 1, RestartAfter: time.Second})
		s.shop = &shop{lab: l, site: l.Site(1)}
	} else {
		s.shop = newShop(t, servers+2, lab.Options{})
	}
	all := s.site.Nodes()
	s.servers, s.till, s.terminal = all[:servers], all[servers], all[servers+1]
	n1, main := all[0], all[0].Address().As4()
	main[3] = 200
	s.mainVIP = netip.AddrFrom4(main).String()
	for _, n := range all {
		must(t, n.PowerOn(t.Context()))
		if n != s.till {
			must(t, n.AddSecondLAN())
		}
	}
	// Both clients route through n1, so that only n1's rules keep them from the other LAN.
	on(t, s.terminal, "ip", "link", "set", "eth0", "down")
	on(t, s.terminal, "ip", "addr", "flush", "dev", "eth0")
	on(t, s.terminal, "ip", "route", "add", "default", "via", n1.SecondAddress().String())
	on(t, s.till, "ip", "route", "add", lab.SecondSubnet().String(), "via", n1.Address().String())
	s.start(t, s.servers...)
	s.awaitReady(t, 180*time.Second, s.servers...)
	inPOS := func(name string) string {
		return strings.Replace(deployment(name, servers), "{name: "+name+"}", "{name: "+name+", namespace: pos}", 1)
	}
	apply(t, n1, "apiVersion: v1\nkind: Namespace\nmetadata: {name: pos}\n", inPOS("pay"), inPOS("refund"), deployment("web", servers), shopWindow,
		balancer("pos", "pay", "pay", "payment", 8443, ""), balancer("pos", "refund", "refund", "payment", 8443, "loadBalancerIP: "+refundVIP),
		balancer("default", "main", "web", "", 8443, ""))
	return s
}

func get(ctx context.Context, from *lab.Node, url string) (string, error) {
	client := &http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{DialContext: from.Dial, DisableKeepAlives: true}}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+url, nil)
	if err != nil {
		return "", err
	}
	response, err := client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		err = errors.Join(err, fmt.Errorf("%s: %s", response.Status, body))
	}
	return string(body), err
}

// awaitApp waits until the app answers three times in a row, and returns when the first of those requests ended.
func awaitApp(t *testing.T, from *lab.Node, address, app string) (first time.Time) {
	t.Helper()
	eventually(t, 90*time.Second, app+" at "+address, func(ctx context.Context) error {
		for i := range 3 {
			if page, err := get(ctx, from, address); err != nil || !strings.HasPrefix(page, "hello from "+app+"-") {
				return fmt.Errorf("the page is %q: %w", page, err)
			}
			if i == 0 {
				first = time.Now()
			}
		}
		return nil
	})
	return first
}

// connects returns the addresses that accept or refuse a connection. Both mean that a packet has arrived.
func connects(t *testing.T, from *lab.Node, addresses ...string) (reached []string) {
	results := make([]bool, len(addresses))
	var g errgroup.Group
	for i, address := range addresses {
		g.Go(func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 2500*time.Millisecond)
			defer cancel()
			conn, err := from.Dial(ctx, "tcp", address)
			if results[i] = err == nil || strings.Contains(err.Error(), "refused"); err == nil {
				return conn.Close()
			}
			return nil
		})
	}
	must(t, g.Wait())
	for i, address := range addresses {
		if results[i] {
			reached = append(reached, address)
		}
	}
	return reached
}

func wantClosed(t *testing.T, from *lab.Node, addresses ...string) {
	t.Helper()
	if reached := connects(t, from, addresses...); len(reached) > 0 {
		t.Errorf("%s reaches %v", from.Name(), reached)
	}
}

func wantField(t *testing.T, n *lab.Node, namespace, object, path, want string) {
	t.Helper()
	eventually(t, 60*time.Second, object+" saying "+want, func(context.Context) error {
		if got := try(t, n, "atoll", "kubectl", "-n", namespace, "get", object, "-o", "jsonpath="+path); !strings.Contains(got, want) {
			return errors.New(got)
		}
		return nil
	})
}

func wantNetworkRisk(t *testing.T, n *lab.Node, text string) {
	t.Helper()
	eventually(t, 60*time.Second, "the verdict saying "+text, func(ctx context.Context) error {
		r, err := report(ctx, n)
		if err != nil || r.Trade == nil {
			return fmt.Errorf("no verdict: %w", err)
		}
		for _, reason := range r.Trade.Reasons {
			if reason.Cause == status.NetworkUnavailable && strings.Contains(reason.Text, text) {
				return nil
			}
		}
		return fmt.Errorf("%+v", r.Trade)
	})
}

const addressAndReason = "[{.status.loadBalancer.ingress[*].ip}] {.status.conditions[0].reason}: {.status.conditions[0].message}"

func TestPaymentNetwork(t *testing.T) {
	tier.Full(t, 2*time.Minute)
	s := newPaymentShop(t, 1)
	n1, network := s.servers[0], paymentNetwork(lab.SecondSubnet(), paymentVIP, refundVIP)
	at := func(host any, port any) string { return fmt.Sprint(host, ":", port) }
	field := func(namespace, object, path string) string {
		return on(t, n1, "atoll", "kubectl", "-n", namespace, "get", object, "-o", "jsonpath="+path)
	}
	terminal, till := at(s.terminal.SecondAddress(), 9), at(s.till.Address(), 9)
	// The terminal answers the till by way of n1, and the till has a route back.
	wantTransit := func(t *testing.T) {
		eventually(t, 30*time.Second, "transit", func(context.Context) error {
			if len(connects(t, s.till, terminal)) == 0 {
				return errors.New("the till does not reach the terminal")
			}
			return nil
		})
	}
	podReaches := func(app, namespace, address string) bool {
		_, err := get(t.Context(), n1, at(field(namespace, "service/"+app, "{.spec.clusterIP}"), 8443)+"/connect?to="+address)
		return err == nil || strings.Contains(err.Error(), "connection refused")
	}
	const routing = "routeBetweenNetworks: true, routeToPodsFrom: [0.0.0.0/0]"
	var mainLANPorts []string

	for _, step := range []struct {
		name string
		do   func(t *testing.T)
	}{
		{"a Service of an unknown network is published nowhere", func(t *testing.T) {
			wantField(t, n1, "pos", "service/pay", addressAndReason, `[] NetworkRefused: the site has no network "payment"`)
			awaitApp(t, s.till, at(n1.Address(), 8443), "web")
			awaitApp(t, n1, at(field("pos", "service/pay", "{.spec.clusterIP}"), 8443), "pay")
			if page, err := get(t.Context(), s.till, at(n1.Address(), field("pos", "service/pay", "{.spec.ports[0].nodePort}"))); err == nil {
				t.Errorf("its node port answers the till: %s", page)
			}
		}},
		{"a new node routes between its LANs only when told to", func(t *testing.T) {
			wantClosed(t, s.till, terminal)
			wantClosed(t, s.terminal, till)
			apply(t, n1, s.settings(routing))
			wantTransit(t)
			awaitApp(t, s.terminal, at(n1.SecondAddress(), 80), "web")
			mainLANPorts = []string{
				at(n1.SecondAddress(), 6443), at(n1.SecondAddress(), 10250), at(n1.SecondAddress(), 80), at(n1.Address(), 6443), at(s.mainVIP, 8443),
				at(n1.Address(), field("default", "service/main", "{.spec.ports[0].nodePort}")),
				at(field("default", "service/main", "{.spec.clusterIP}"), 8443), till,
			}
			awaitApp(t, s.till, at(s.mainVIP, 8443), "web")
			if reached := connects(t, s.terminal, mainLANPorts...); len(reached) != len(mainLANPorts) {
				t.Fatalf("without the network, the terminal reaches only %v of %v", reached, mainLANPorts)
			}
		}},
		{"the main LAN is refused as a further network", func(t *testing.T) {
			apply(t, n1, strings.Replace(s.settings(paymentNetwork(netip.PrefixFrom(n1.Address(), 25).Masked())), s.mainVIP, `""`, 1))
			wantField(t, n1, "default", "sitesettings/atoll", "{.status.conditions[*].message}", "overlaps the servers' own subnet")
		}},
		{"one port leads to three apps at three addresses", func(t *testing.T) {
			apply(t, n1, s.settings(routing+", "+network))
			awaitApp(t, s.terminal, at(paymentVIP, 8443), "pay")
			awaitApp(t, s.terminal, at(refundVIP, 8443), "refund")
			awaitApp(t, s.till, at(s.mainVIP, 8443), "web")
			awaitApp(t, s.till, at(s.mainVIP, 80), "web")
			wantField(t, n1, "pos", "service/pay", addressAndReason, "["+paymentVIP+"] OnNetwork")
		}},
		{"nothing else crosses, although the node routes", func(t *testing.T) {
			wantClosed(t, s.terminal, append(mainLANPorts, at(paymentVIP, 6443), at(paymentVIP, 80))...)
			wantClosed(t, s.till, terminal, at(paymentVIP, 8443), at(n1.SecondAddress(), 6443))
		}},
		{"only pods of a listed namespace reach the terminal", func(t *testing.T) {
			if !podReaches("pay", "pos", terminal) || !podReaches("main", "default", till) {
				t.Error("a pod does not reach its own LAN")
			}
			if podReaches("main", "default", terminal) || podReaches("main", "default", at(paymentVIP, 8443)) {
				t.Error("a pod of an unlisted namespace reaches the payment LAN")
			}
		}},
		{"an Ingress cannot lead to the payment LAN", func(t *testing.T) {
			apply(t, n1, fmt.Sprintf(ingressToAddress, s.terminal.SecondAddress()))
			on(t, s.terminal, "sh", "-c", "mkdir /tmp/www && printf terminal >/tmp/www/terminal && httpd -p 8080 -h /tmp/www >/dev/null 2>&1")
			eventually(t, 30*time.Second, "the proxy's attempt", func(ctx context.Context) error {
				if _, err := get(ctx, n1, at(s.terminal.SecondAddress(), 8080)+"/terminal"); err != nil {
					return err
				}
				if page, _ := get(ctx, s.till, s.mainVIP+"/terminal"); page == "terminal" {
					t.Fatal("the till reads the terminal's page")
				}
				if rules := nft(t, n1, "list", "chain", "inet", "atoll-networks", "output"); strings.Contains(rules, "packets 0 ") {
					return errors.New(rules)
				}
				return nil
			})
		}},
		{"refused Services say why", func(t *testing.T) {
			apply(t, n1, balancer("default", "unlisted", "web", "payment", 9000, ""), balancer("pos", "late", "refund", "payment", 8443, ""))
			wantField(t, n1, "default", "service/unlisted", addressAndReason, "[] NetworkRefused: namespace default may not use network payment")
			wantField(t, n1, "pos", "service/late", addressAndReason, "[] PortTaken: port 8443/TCP at "+paymentVIP+" is held by service pos/pay")
			wantClosed(t, s.terminal, at(paymentVIP, 9000))
			awaitApp(t, s.terminal, at(paymentVIP, 8443), "pay")
		}},
		{"a pulled cable shows in every status", func(t *testing.T) {
			must(t, n1.SetSecondCable(false))
			wantField(t, n1, "pos", "service/pay", addressAndReason, "[] NoInterface")
			wantStatus(t, 30*time.Second, n1, "eth1, this node's interface in network payment, has no link")
			wantNetworkRisk(t, n1, "nothing answers there")
			must(t, n1.SetSecondCable(true))
			awaitApp(t, s.terminal, at(paymentVIP, 8443), "pay")
		}},
		{"a device that uses a virtual IP is named", func(t *testing.T) {
			tier.LongStep(t)
			const occupied = "172.20.0.203"
			on(t, s.terminal, "ip", "addr", "add", occupied+"/24", "dev", "eth1")
			apply(t, n1, s.settings("routeBetweenNetworks: true, "+paymentNetwork(lab.SecondSubnet(), paymentVIP, refundVIP, occupied)))
			wantStatus(t, 120*time.Second, n1, "uses the virtual IP "+occupied)
			wantNetworkRisk(t, n1, "uses the virtual IP "+occupied)
			if holds(t, n1, netip.MustParseAddr(occupied)) {
				t.Error("the server has taken the device's address")
			}
		}},
		{"the address and the rules outlast the process", func(t *testing.T) {
			must(t, n1.Stop(t.Context()))
			awaitApp(t, s.terminal, at(paymentVIP, 8443), "pay")
			wantClosed(t, s.till, terminal)
			s.start(t, n1)
			s.awaitReady(t, 120*time.Second, n1)
			awaitApp(t, s.terminal, at(paymentVIP, 8443), "pay")
			wantClosed(t, s.terminal, mainLANPorts...)
		}},
		{"an older node routes, and warns of it", func(t *testing.T) {
			apply(t, n1, s.settings(""))
			wantField(t, n1, "pos", "service/pay", addressAndReason, "[] NetworkRefused")
			wantClosed(t, s.terminal, till)
			if holds(t, n1, netip.MustParseAddr(paymentVIP)) {
				t.Error("the address of a removed network stays")
			}
			on(t, n1, "rm", "/var/lib/atoll/agent/etc/no-transit")
			must(t, n1.Restart(t.Context()))
			wantStatus(t, 120*time.Second, n1, "this node routes between the networks of eth0 and eth1")
			wantTransit(t)
		}},
	} {
		if !t.Run(step.name, step.do) {
			return
		}
	}
}

const ingressToAddress = `apiVersion: v1
kind: Service
metadata: {name: terminal}
spec: {ports: [{name: http, port: 8080}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: terminal, labels: {kubernetes.io/service-name: terminal}}
addressType: IPv4
ports: [{name: http, port: 8080}]
endpoints: [{addresses: [%s]}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: terminal}
spec:
  rules: [{http: {paths: [{path: /terminal, pathType: Prefix, backend: {service: {name: terminal, port: {number: 8080}}}}]}}]
`

func TestPaymentNetworkFailover(t *testing.T) {
	tier.Soak(t, 4*time.Minute)
	s := newPaymentShop(t, 3)
	n1, vip, pay := s.servers[0], netip.MustParseAddr(paymentVIP), paymentVIP+":8443"
	s.awaitVoters(t, 120*time.Second, n1, "n1", "n2", "n3")
	apply(t, n1, s.settings(paymentNetwork(lab.SecondSubnet(), paymentVIP, refundVIP)))
	on(t, n1, "atoll", "kubectl", "-n", "pos", "wait", "--for=jsonpath={.status.readyReplicas}=3", "deployment/pay", "--timeout=55s")
	awaitApp(t, s.terminal, pay, "pay")
	awaitHolder := func(t *testing.T, among ...*lab.Node) (holder *lab.Node) {
		t.Helper()
		eventually(t, 90*time.Second, "a holder of "+paymentVIP, func(context.Context) error {
			oneHolder(t, vip, among)
			for _, n := range among {
				if holds(t, n, vip) {
					holder = n
					return nil
				}
			}
			return errors.New("none has it")
		})
		return holder
	}

	first := awaitHolder(t, s.servers...)
	must(t, first.SetSecondCable(false))
	pulled := time.Now()
	leader := awaitHolder(t, without(s.servers, first)...)
	t.Logf("after the leader's cable was pulled, %s has the address in %s", leader.Name(), time.Since(pulled).Round(100*time.Millisecond))
	awaitApp(t, s.terminal, pay, "pay")
	awaitApp(t, s.till, s.mainVIP+":8443", "web")
	wantNetworkRisk(t, leader, "has no working interface on "+first.Hostname())
	must(t, first.SetSecondCable(true))
	wantField(t, leader, "default", "node/"+first.Hostname(), "{.metadata.labels}", "network.atoll.dev/payment")

	leader = awaitHolder(t, s.servers...)
	others := without(s.servers, leader)
	must(t, s.lab.Kill(t.Context(), leader))
	killed := time.Now()
	next := awaitHolder(t, others...)
	t.Logf("after the leader died, %s has the address in %s", next.Name(), time.Since(killed).Round(100*time.Millisecond))
	t.Logf("three requests in a row succeed from %s on", awaitApp(t, s.terminal, pay, "pay").Sub(killed).Round(100*time.Millisecond))
	awaitApp(t, s.terminal, refundVIP+":8443", "refund")
	wantClosed(t, s.terminal, paymentVIP+":6443", next.SecondAddress().String()+":6443")

	// One server comes back alone after a power cut, and so has no quorum.
	must(t, s.lab.Kill(t.Context(), others...))
	must(t, next.PowerOn(t.Context()))
	must(t, next.AddSecondLAN())
	s.start(t, next)
	booted := time.Now()
	awaitHolder(t, next)
	t.Logf("without quorum, the Service answers %s after the boot", awaitApp(t, s.terminal, pay, "pay").Sub(booted).Round(100*time.Millisecond))
	wantClosed(t, s.terminal, paymentVIP+":6443", next.SecondAddress().String()+":6443")
}
