package controller_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/internal/contract/annotation"
	"github.com/atollhq/atoll/pkg/ingress/route"
	"github.com/atollhq/atoll/pkg/ingress/source"
)

// takes waits until the proxy has exactly these ports and the Node says so.
func (r *rig) takes(want string) {
	r.t.Helper()
	r.eventually("the node's ports", func() error {
		node, err := r.api.CoreV1().Nodes().Get(r.t.Context(), "n1", metav1.GetOptions{})
		if err != nil {
			return err
		}
		if open, listed := annotation.FormatPorts(r.proxy.Serving()), node.Annotations[annotation.NodePorts]; open != want || listed != want {
			return fmt.Errorf("%q are open and %q are listed, want %q", open, listed, want)
		}
		return nil
	})
}

func TestPortsAreTakenOnlyForOurIngresses(t *testing.T) {
	r := newRig(t)
	r.echo("app")
	r.apply(ingress("theirs", "", "ingressClassName: kong", "a.test Prefix / app"))
	r.hasEvent("theirs", "NotServed", `no IngressClass "kong"`)
	r.takes("")

	ours := ingress("ours", "", "", "a.test Prefix / app")
	r.apply(ours)
	r.takes("80,443")
	r.delete(ours)
	r.takes("")
}

func TestOtherUsersOfThePorts(t *testing.T) {
	r := newRig(t)
	r.echo("app")
	const balancer = `{apiVersion: v1, kind: Service, metadata: {name: door}, spec: {type: LoadBalancer, ports: [{port: 80}]}}`
	r.apply(balancer, ingress("ours", "", "ingressClassName: atoll", "a.test Prefix / app"))
	r.hasEvent("ours", "NotServed", "port 80 of the nodes is used by Service shop/door")
	r.takes("10400,10401")
	r.hasAddresses("ours", "")
	r.delete(balancer)
	r.hasAddresses("ours", nodeAndVIP)
	r.takes("80,443")

	r.apply(`{apiVersion: v1, kind: Pod, metadata: {name: proxy}, spec: {nodeName: n1, containers: [{name: c, ports: [{containerPort: 1, hostPort: 443}]}]}}`)
	r.hasEvent("ours", "NotServed", "pod shop/proxy uses host port 443")
	r.takes("")
	r.hasAddresses("ours", "")
}

// gateways is a Source with one frontend for each entry of ports.
type gateways struct {
	mu        sync.Mutex
	changed   func()
	ports     map[string]uint16
	exposures map[string]source.Exposure
}

func (g *gateways) Run(ctx context.Context, synced, changed func()) error {
	g.mu.Lock()
	g.changed = changed
	g.mu.Unlock()
	synced()
	<-ctx.Done()
	return nil
}

func (g *gateways) set(ports map[string]uint16) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.ports = ports
	g.changed()
}

// Translate makes frontends with longer names older.
func (g *gateways) Translate(source.Resolver) (t source.Translation) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for name, port := range g.ports {
		rule := route.Rule{Respond: &route.Response{ContentType: "text/plain", Body: name}}
		t.Frontends = append(t.Frontends, source.Frontend{
			Name: name, Created: time.Unix(int64(-len(name)), 0), Listeners: []route.Listener{{Port: port, Hosts: []route.VirtualHost{{Rules: []route.Rule{rule}}}}},
		})
	}
	t.WriteStatus = func(_ context.Context, exposures map[string]source.Exposure) error {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.exposures = exposures
		return nil
	}
	return t
}

func TestFrontendsOnOnePort(t *testing.T) {
	g := &gateways{}
	r := newRig(t, g)
	g.set(map[string]uint16{"oldest": 80, "older": 80, "new": 22})
	r.takes("80,10400,10401")
	r.answers("http://any.test/", "oldest", "http://any.test:10400/", "older", "http://any.test:10401/", "new")
	r.eventually("the fallback Services' endpoints", func() error {
		list, err := r.api.DiscoveryV1().EndpointSlices("atoll-ingress").List(t.Context(), metav1.ListOptions{})
		var got []string
		for _, slice := range list.Items {
			for _, e := range slice.Endpoints {
				got = append(got, fmt.Sprint(e.Addresses[0], ":", *slice.Ports[0].Port))
			}
		}
		if slices.Sort(got); err != nil || fmt.Sprint(got) != "[192.0.2.1:10400 192.0.2.1:10401]" {
			return fmt.Errorf("got %v, %w", got, err)
		}
		g.mu.Lock()
		defer g.mu.Unlock()
		if e := g.exposures; len(e["oldest"].Addresses) != 2 || !strings.Contains(e["older"].Conflict, "used by oldest") || !strings.Contains(e["new"].Conflict, "SSH") {
			return fmt.Errorf("the exposures are %v", e)
		}
		return nil
	})

	// The port passes on, and the remaining assignment stays.
	g.set(map[string]uint16{"older": 80, "new": 22})
	r.answers("http://any.test/", "older", "http://any.test:10401/", "new")
	r.takes("80,10401")
	r.eventually("the unused Service's removal", func() error {
		list, err := r.api.CoreV1().Services("atoll-ingress").List(t.Context(), metav1.ListOptions{})
		if err == nil && len(list.Items) != 1 {
			err = fmt.Errorf("%d Services", len(list.Items))
		}
		return err
	})
}
