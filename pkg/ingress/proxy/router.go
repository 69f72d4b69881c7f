package proxy

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"net/netip"
	"strconv"

	"github.com/atollhq/atoll/pkg/ingress/clientca"
	"github.com/atollhq/atoll/pkg/ingress/route"
)

// router is the compiled, immutable form of a route.Listener.
type router struct {
	secure, strictSNI bool
	publicPort        uint16
	publicPortText    string
	certificates      hostIndex[[]*tls.Certificate]
	cipherSuites      []uint16
	hosts             hostIndex[virtualHost]
	users             map[string]map[string]string
	wantsClientCerts  bool
	trustedProxies    []netip.Prefix
	counterpart       *router // see pairRouters
}

type virtualHost struct {
	rules     []*rule
	clientCAs *x509.CertPool // see acceptedCAs
}

type rule struct {
	route.Rule
	matcher
	balancer    *balancer
	authService *authService
	overflow    *overflow
	certCheck   *certCheck
	tally       *tally
}

func (r *router) withoutRoutes() *router {
	empty := *r
	empty.hosts, empty.counterpart = hostIndex[virtualHost]{}, nil
	return &empty
}

// certificate returns nil for an unknown name, which crypto/tls reports to the client as unrecognized_name.
func (r *router) certificate(hello *tls.ClientHelloInfo) *tls.Certificate {
	candidates := r.certificates.find(hostName(hello.ServerName))
	if candidates == nil {
		return nil
	}
	if len(*candidates) > 1 {
		for _, c := range *candidates {
			if hello.SupportsCertificate(c) == nil {
				return c
			}
		}
	}
	return (*candidates)[0]
}

// match returns the first rule that matches, or nil. The virtual host may be nil.
func (v *virtualHost) match(t *target) *rule {
	if v == nil {
		return nil
	}
	for _, r := range v.rules {
		if r.matches(t) {
			return r
		}
	}
	return nil
}

// certificateCache holds the parsed key pairs of a table by their PEM text. Checking an RSA key takes milliseconds, and
// most new tables differ from the last one only in their endpoints.
type certificateCache map[[2]string]*tls.Certificate

// compiler turns the listeners of one table into routers.
type compiler struct {
	upstream     *upstream
	previous     certificateCache
	certificates certificateCache
	endpoints    map[netip.AddrPort]*endpoint
	clientCAs    map[string]*clientca.Pool // by bundle
	cipherSuites []uint16
	problems     []route.Problem
	tallies      tallies

	trustedProxies []netip.Prefix

	previousServices, services   map[string]*service
	previousOverflows, overflows map[string]*overflowState
	wantsClientCerts             bool // on any listener
}

func newCompiler(p *Proxy) *compiler {
	return &compiler{
		upstream: p.upstream, tallies: p.tallies, previous: p.certificates, certificates: certificateCache{}, endpoints: map[netip.AddrPort]*endpoint{},
		previousServices: p.services, services: map[string]*service{},
		previousOverflows: p.overflows, overflows: map[string]*overflowState{}, clientCAs: map[string]*clientca.Pool{},
	}
}

func (c *compiler) router(spec route.Listener) *router {
	r := &router{publicPort: cmp.Or(spec.PublicPort, spec.Port), users: spec.Users, cipherSuites: c.cipherSuites}
	r.wantsClientCerts, r.trustedProxies = c.wantsClientCerts, c.trustedProxies
	r.publicPortText = strconv.Itoa(int(r.publicPort))
	report := func(subject string, err error) {
		c.problems = append(c.problems, route.Problem{Listener: spec.Name, Message: fmt.Sprintf("%s: %v", subject, err),
			Remedy: "correct the object that the message names"})
	}
	if spec.TLS != nil {
		r.secure, r.strictSNI = true, spec.TLS.StrictSNI
		for _, cert := range spec.TLS.Certificates {
			if err := c.addCertificate(r, cert); err != nil {
				report("certificate "+cert.Name, err)
			}
		}
	}
	for _, host := range spec.Hosts {
		if err := host.Host.Validate(); err != nil {
			report("virtual host", err)
			continue
		}
		v := r.hosts.slot(host.Host)
		for _, ruleSpec := range host.Rules {
			check, err := c.certCheck(ruleSpec.ClientCert, spec.ClientCAs)
			if err := cmp.Or(ruleSpec.Validate(), err); err != nil {
				report(ruleSpec.Name, err)
				if ruleSpec.Match.Validate() != nil {
					continue
				}
				// The requests must not fall through to a later rule, which may be less restrictive.
				ruleSpec = route.Rule{Name: ruleSpec.Name, Match: ruleSpec.Match, Status: http.StatusInternalServerError}
			}
			v.rules = append(v.rules, &rule{
				ruleSpec, newMatcher(ruleSpec.Match), newBalancer(ruleSpec.Backends, c.backend), c.authService(ruleSpec.Auth), c.overflow(ruleSpec.Overflow),
				check, c.tallies.use(ruleSpec.Route()),
			})
		}
		v.clientCAs = acceptedCAs(v.rules)
	}
	return r
}

func (c *compiler) addCertificate(r *router, spec route.Certificate) error {
	key := [2]string{spec.CertPEM, spec.KeyPEM}
	cert := cmp.Or(c.certificates[key], c.previous[key])
	if cert == nil {
		parsed, err := tls.X509KeyPair([]byte(spec.CertPEM), []byte(spec.KeyPEM))
		if err != nil {
			return err
		}
		cert = &parsed
	}
	c.certificates[key] = cert
	for _, host := range spec.Hosts {
		if err := host.Validate(); err != nil {
			return err
		}
		slot := r.certificates.slot(host)
		*slot = append(*slot, cert)
	}
	return nil
}

// endpoint returns the one value for an address, which keeps its health from one table to the next.
func (c *compiler) endpoint(address netip.AddrPort) *endpoint {
	if c.endpoints[address] == nil {
		c.endpoints[address] = c.upstream.endpoint(address)
	}
	return c.endpoints[address]
}
