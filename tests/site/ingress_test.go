package site_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// ingressSite is a site with one agent, and a till on its LAN.
type ingressSite struct {
	*shop
	servers, nodes []*lab.Node
	agent, till    *lab.Node
	vip            netip.Addr
	roots          *x509.CertPool
}

// preStop continues the container of a deployment. A pod that closes its connections before the nodes know that it is
// ending can lose a POST that was just sent, and no proxy may repeat that.
const preStop = "        lifecycle: {preStop: {sleep: {seconds: 5}}}\n      terminationGracePeriodSeconds: 10\n"

const tillService = `
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: %s, selector: {app: web}, ports: [{name: http, port: 80, targetPort: 8080}]}
`

func ingressFor(name, host string) string {
	return fmt.Sprintf(`
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: %s}
spec:
  rules: [{host: %q, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {name: http}}}}]}}]
`, name, host)
}

// TestIngress has one server. The soak has three, and adds the steps that restart several nodes.
func TestIngress(t *testing.T) {
	tier.Full(t, time.Minute)
	soak, servers := tier.Long(), 1
	if soak {
		servers = 3
	}
	l := lab.New(t, lab.Options{
		Nodes: servers + 2, Servers: servers, Images: archives(t), RestartAfter: time.Second, Binary: os.Getenv(envBinary), ServerArgs: []string{"--vip", "auto"},
	})
	all := l.Site(1).Nodes()
	s := &ingressSite{shop: &shop{lab: l, site: l.Site(1)}, servers: all[:servers], nodes: all[:servers+1], agent: all[servers], till: all[servers+1]}
	must(t, s.till.PowerOn(within(t, 30*time.Second, "power")))
	s.start(t, s.nodes...)
	s.awaitReady(t, 120*time.Second, s.nodes...)
	apply(t, all[0], strings.Replace(deployment("web", len(s.nodes)), "      terminationGracePeriodSeconds: 2\n", "", 1)+preStop, fmt.Sprintf(tillService, "LoadBalancer"))
	s.vip = s.shop.vip(t, s.servers...)

	for _, step := range []struct {
		name string
		run  func(*testing.T)
		soak bool
	}{
		{"a LoadBalancer Service keeps port 80 until it gives it up, and then waits for it", s.portChangesHands, false},
		{"a till is served on the VIP and on every node, and trusts the site CA", s.tillIsServed, false},
		{"the proxy closes an idle connection to a pod within 2 s", s.idleConnectionIsClosed, false},
		{"an agent reads neither the CA's key nor other Secrets", s.agentReadsLittle, false},
		{"a front proxy counts only while the SiteSettings trust it", s.frontProxyIsTrusted, false},
		{"route changes, a rolling update and a restart of an agent drop no request", s.changesDropNothing, false},
		{"a Gateway splits the till's requests by header and by weight", s.gatewayCanary, false},
		{"a Job without retries runs again after a needed pod has displaced it", s.displacedJobRunsAgain, false},
		{"a restart of the server that has the VIP drops no request to the VIP", s.restartKeepsVIP, false},
		{"the VIP leaves a server on which atoll stays stopped", s.stopReleasesVIP, true},
		{"an upgrade of all nodes drops no request", s.upgradeDropsNothing, true},
		{"the last server serves HTTPS after a reboot without quorum or uplink", s.survivorServes, true},
		{"--disable ingress frees the ports and withdraws the addresses", s.disabled, true},
	} {
		if (soak || !step.soak) && !t.Run(step.name, step.run) {
			return
		}
	}
}

func (s *ingressSite) kubectl(t *testing.T, args ...string) string {
	t.Helper()
	return try(t, s.servers[0], append([]string{"atoll", "kubectl"}, args...)...)
}

// awaitOutput waits until kubectl prints a text.
func (s *ingressSite) awaitOutput(t *testing.T, want string, args ...string) {
	t.Helper()
	eventually(t, 60*time.Second, "kubectl printing "+want, func(context.Context) error {
		if out := s.kubectl(t, args...); !strings.Contains(out, want) {
			return errors.New(out)
		}
		return nil
	})
}

// client is the till's. It reaches every host at one address.
func (s *ingressSite) client(at netip.Addr, keepAlive bool) *http.Client {
	return &http.Client{Timeout: patient(20 * time.Second), Transport: &http.Transport{
		DisableKeepAlives: !keepAlive, ForceAttemptHTTP2: true, TLSClientConfig: &tls.Config{RootCAs: s.roots},
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			_, port, _ := net.SplitHostPort(address)
			return s.till.Dial(ctx, network, net.JoinHostPort(at.String(), port))
		},
	}}
}

// post returns the protocol and body of a 200. Unlike a GET, a POST is not repeated by the client when it fails.
func post(ctx context.Context, client *http.Client, url string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader("a sale"))
	if err != nil {
		return "", err
	}
	response, err := client.Do(request)
	if err != nil {
		return "", err
	}
	body, err := checktest.Body(response, nil)
	return response.Proto + " " + body, err
}

func (s *ingressSite) awaitAnswer(t *testing.T, at netip.Addr, url, want string) (got string) {
	t.Helper()
	eventually(t, 90*time.Second, url+" at "+at.String(), func(ctx context.Context) (err error) {
		if got, err = post(ctx, s.client(at, false), url); err == nil && !strings.Contains(got, want) {
			err = fmt.Errorf("got %q, want %q", got, want)
		}
		return err
	})
	return got
}

func addressesOf(nodes []*lab.Node) (addresses []netip.Addr) {
	for _, n := range nodes {
		addresses = append(addresses, n.Address())
	}
	return addresses
}

func (s *ingressSite) noProxyRuns(t *testing.T) {
	t.Helper()
	eventually(t, 60*time.Second, "no proxy and no open port 443", func(ctx context.Context) error {
		for _, n := range s.nodes {
			if conn, err := s.till.Dial(ctx, "tcp", n.Address().String()+":443"); err == nil {
				return errors.Join(fmt.Errorf("%s has port 443 open", n.Name()), conn.Close())
			}
			if strings.Contains(try(t, n, "ps"), "atoll-ingress") {
				return fmt.Errorf("%s runs a proxy", n.Name())
			}
		}
		return nil
	})
}

func (s *ingressSite) portChangesHands(t *testing.T) {
	awaitPages(t, 90*time.Second, s.vip, s.till, 3)
	s.awaitOutput(t, `"false"`, "get", "ingressclass", "atoll", "-o=jsonpath={.metadata.annotations}")
	apply(t, s.servers[0], ingressFor("web", ""), ingressFor("till", "till.shop.test"))
	s.awaitOutput(t, "Service default/web uses port 80", "events", "--for", "ingress/web")
	s.noProxyRuns(t)
	awaitPages(t, 10*time.Second, s.vip, s.till, 3)

	apply(t, s.servers[0], fmt.Sprintf(tillService, "ClusterIP"))
	want := strings.Trim(fmt.Sprint(append([]netip.Addr{s.vip}, addressesOf(s.nodes)...)), "[]")
	s.awaitOutput(t, want, "get", "ingress", "web", "-o=jsonpath={.status.loadBalancer.ingress[*].ip}")
	s.awaitOutput(t, `"true"`, "get", "ingressclass", "atoll", "-o=jsonpath={.metadata.annotations}")

	apply(t, s.servers[0], strings.Replace(fmt.Sprintf(tillService, "LoadBalancer"), "name: web", "name: late", 1))
	s.awaitOutput(t, "is used by the site's Ingresses", "get", "service", "late", "-o=jsonpath={.status.conditions[*].message}")
	s.kubectl(t, "delete", "service", "late")
}

func (s *ingressSite) tillIsServed(t *testing.T) {
	ca := s.awaitAnswer(t, s.vip, "http://any.test/.well-known/atoll/ca.crt", "BEGIN CERTIFICATE")
	s.roots = x509.NewCertPool()
	s.roots.AppendCertsFromPEM([]byte(strings.TrimPrefix(ca, "HTTP/1.1 ")))
	for _, at := range append(addressesOf(s.nodes), s.vip) {
		s.awaitAnswer(t, at, "http://till.shop.test/headers", "X-Forwarded-For: "+s.till.Address().String()+"\r\n")
		s.awaitAnswer(t, at, "https://till.shop.test/", "HTTP/2.0 hello from web-")
		s.awaitAnswer(t, at, "https://"+at.String()+"/headers", "X-Forwarded-Proto: https")
	}
}

func (s *ingressSite) agentReadsLittle(t *testing.T) {
	for what, want := range map[string]string{"-n atoll-ingress": "site-ca", "-n kube-system atoll-ingress-ca": "Forbidden", "-n default": "Forbidden"} {
		out := s.kubectl(t, strings.Fields("get secrets --as an-agent --as-group atoll:agents "+what)...)
		if !strings.Contains(out, want) {
			t.Errorf("an agent reads Secrets with %s: %s", what, out)
		}
	}
	key := strings.TrimSpace(s.kubectl(t, "-n", "kube-system", "get", "secret", "atoll-ingress-ca", `-o=jsonpath={.data.tls\.key}`))
	if readable := s.kubectl(t, "-n", "atoll-ingress", "get", "secrets", "-o=json"); len(key) < 100 || strings.Contains(readable, key) {
		t.Errorf("the CA's key (%d bytes) is missing, or among what agents read", len(key))
	}
}

// underRequests runs change while the till sends requests to each address: by HTTP on new connections, and by HTTP/2 on one.
func (s *ingressSite) underRequests(t *testing.T, addresses []netip.Addr, change func()) {
	t.Helper()
	var mu sync.Mutex
	var failures []error
	var sent int
	var slowest time.Duration
	var clients sync.WaitGroup
	stop := make(chan struct{})
	for _, at := range addresses {
		for url, client := range map[string]*http.Client{"http://till.shop.test/": s.client(at, false), "https://till.shop.test/": s.client(at, true)} {
			clients.Go(func() {
				defer client.CloseIdleConnections()
				for {
					began := time.Now()
					_, err := post(t.Context(), client, url)
					mu.Lock()
					if sent, slowest = sent+1, max(slowest, time.Since(began)); err != nil {
						failures = append(failures, fmt.Errorf("%s at %s: %w", began.Format("15:04:05.000"), at, err))
					}
					mu.Unlock()
					select {
					case <-stop:
						return
					case <-time.After(100 * time.Millisecond):
					}
				}
			})
		}
	}
	defer func() {
		close(stop)
		clients.Wait()
		t.Logf("%d of %d requests failed; the slowest took %s", len(failures), sent, slowest.Round(time.Millisecond))
		if len(failures) > 0 {
			t.Error(errors.Join(failures[:min(len(failures), 10)]...))
		}
	}()
	change()
}

func (s *ingressSite) changesDropNothing(t *testing.T) {
	s.underRequests(t, append(addressesOf(s.nodes), s.vip), func() {
		on(t, s.servers[0], "atoll", "kubectl", "set", "env", "deployment/web", "VERSION=2")
		s.awaitOutput(t, "successfully rolled out", "rollout", "status", "deployment/web", "--watch=false")
		must(t, s.agent.Restart(within(t, 60*time.Second, "the agent's restart")))
		// A new host has a certificate only once the agent's controller runs again.
		apply(t, s.servers[0], ingressFor("new", "new.shop.test"))
		s.awaitAnswer(t, s.agent.Address(), "https://new.shop.test/", "version 2")
		s.kubectl(t, "delete", "ingress", "new")
	})
}

func (s *ingressSite) upgradeDropsNothing(t *testing.T) {
	on(t, s.servers[0], "sh", "-c", "cp $(command -v atoll) /etc/next && echo next >>/etc/next && chmod 755 /etc/next")
	s.underRequests(t, append(addressesOf(s.nodes), s.vip), func() {
		_, err := s.servers[0].Exec(within(t, 5*time.Minute, "the upgrade"), "atoll", "upgrade", "--to", "/etc/next", "--yes")
		must(t, err)
	})
}

func (s *ingressSite) survivorServes(t *testing.T) {
	var last *lab.Node
	eventually(t, 60*time.Second, "a server with a pod", func(ctx context.Context) error {
		list, err := pods(ctx, s.servers[0], "web")
		for _, n := range s.servers {
			if slices.ContainsFunc(list, func(p pod) bool { return p.ready && p.node == n.Hostname() }) {
				last = n
				return nil
			}
		}
		return fmt.Errorf("the pods are %v: %w", list, err)
	})
	must(t, s.site.CutWAN())
	must(t, s.lab.Kill(within(t, 60*time.Second, "the power cut"), s.nodes...))
	s.start(t, last)
	s.awaitAnswer(t, last.Address(), "https://till.shop.test/", "hello from web-")
	s.awaitAnswer(t, last.Address(), "http://till.shop.test:8000/", "hello from web-")
	s.start(t, without(s.nodes, last)...)
	s.awaitReady(t, 120*time.Second, s.nodes...)
}

func (s *ingressSite) disabled(t *testing.T) {
	for _, n := range s.nodes { // servers first: an agent takes the setting from them when it starts
		if n != s.agent {
			must(t, n.Configure(func(c *lab.Config) { c.Args = append(c.Args, "--disable", "ingress") }))
		}
		must(t, n.Restart(within(t, 60*time.Second, "a restart")))
		s.awaitReady(t, 120*time.Second, n)
	}
	s.noProxyRuns(t)
	s.awaitOutput(t, "addresses: .", "get", "ingress", "web", "-o=jsonpath=addresses: {.status.loadBalancer.ingress}.")
	s.awaitOutput(t, "--disable ingress", "get", "gateway", "shop", "-o=jsonpath={.status.conditions[*].message}")
	s.awaitOutput(t, "not found", "get", "ingressclass", "atoll")
	apply(t, s.servers[0], fmt.Sprintf(tillService, "LoadBalancer"))
	awaitPages(t, 60*time.Second, s.vip, s.till, 3)
}
