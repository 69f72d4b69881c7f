package ingresses

import (
	"errors"
	"maps"
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/pkg/ingress/route"
	"github.com/atollhq/atoll/pkg/ingress/source"
)

// tlsHosts holds the hosts that some Ingress lists in spec.tls.
type tlsHosts map[route.Host]*tlsHost

type tlsHost struct {
	owner       *report
	certificate *route.Certificate // nil without a usable Secret
}

// covering returns the entry for a host or for its wildcard, and prefers one with a certificate.
func (t tlsHosts) covering(host route.Host) (found *tlsHost) {
	for _, pattern := range patternsFor(host) {
		h := t[pattern]
		if h == nil || (pattern == route.AnyHost && host != route.AnyHost) {
			continue
		}
		if h.certificate != nil {
			return h
		}
		found = h
	}
	return found
}

func (t *translator) addTLS(r *report) {
	for _, spec := range r.ingress.Spec.TLS {
		var hosts []route.Host
		for _, host := range spec.Hosts {
			hosts = append(hosts, route.Host(host))
		}
		if len(hosts) == 0 {
			if hosts = r.hosts(); len(hosts) == 0 {
				hosts = []route.Host{route.AnyHost}
			}
		}
		certificate := t.secret(r, spec.SecretName)
		for _, host := range hosts {
			switch older := t.tls[host]; {
			case older == nil || older.certificate == nil:
				t.tls[host] = &tlsHost{r, certificate}
			case certificate != nil && older.certificate.CertPEM != certificate.CertPEM && len(spec.Hosts) > 0:
				r.warn("CertificateUnused", "host %q uses Secret %s, which %s named first", host, older.certificate.Name, older.owner.name())
			}
		}
	}
}

func (t *translator) secret(r *report, name string) *route.Certificate {
	if name == "" {
		return nil
	}
	certificate, err := t.resolver.Certificate(types.NamespacedName{Namespace: r.ingress.Namespace, Name: name})
	switch {
	case err == nil:
		return &certificate
	case errors.Is(err, source.ErrPending):
		r.pending = true
	default:
		r.warn("CertificateMissing", "%v; its hosts use a certificate of the site CA until that is corrected", err)
	}
	return nil
}

// certificates returns the key pairs of the Secrets, and one of the site CA for each host that they do not cover.
func (t *translator) certificates(served []*report) (all []route.Certificate) {
	byHost := map[route.Host]route.Certificate{}
	for host, h := range t.tls {
		if h.certificate != nil {
			byHost[host] = *h.certificate
		}
	}
	for _, r := range served {
		for _, host := range append(r.hosts(), route.AnyHost) {
			if h := t.tls.covering(host); h != nil && h.certificate != nil {
				continue
			}
			if certificate, ok := t.resolver.SiteCertificate(host); ok {
				byHost[host] = certificate
			} else {
				r.pending = true
			}
		}
	}
	index := map[string]int{}
	for _, host := range slices.Sorted(maps.Keys(byHost)) {
		certificate := byHost[host]
		if _, listed := index[certificate.Name]; !listed {
			index[certificate.Name] = len(all)
			all = append(all, certificate)
		}
		listed := &all[index[certificate.Name]]
		listed.Hosts = append(listed.Hosts, host)
	}
	return all
}
