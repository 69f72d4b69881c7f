package ingresses

import (
	"cmp"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/pkg/ingress/route"
)

// addClientCert sets what an Ingress demands of client certificates, or blocks the Ingress if that cannot be enforced.
func (t *translator) addClientCert(r *report) {
	if !r.options.ClientCert.Enabled() {
		return
	}
	for _, host := range r.hosts() {
		t.verifiers[host] = append(t.verifiers[host], r)
	}
	if !r.blocked {
		r.clientCert = t.clientCert(r)
		r.blocked = r.clientCert == nil
	}
}

func (t *translator) clientCert(r *report) *route.ClientCert {
	o, namespace := r.options.ClientCert, r.ingress.Namespace
	secret := types.NamespacedName{Namespace: namespace, Name: strings.TrimPrefix(o.Secret, namespace+"/")}
	if strings.Contains(secret.Name, "/") {
		r.fail("auth-tls-secret %s is in another namespace; put the Secret into %s", o.Secret, namespace)
		return nil
	}
	if r.options.NoHTTPS {
		r.fail("auth-tls-secret needs HTTPS; add the entrypoint websecure")
		return nil
	}
	bundle, err := t.resolver.ClientCAs(secret)
	if err != nil {
		r.unresolved(err, "auth-tls-secret needs a Secret with the CAs in the key ca.crt, and any of their CRLs in ca.crl")
		return nil
	}
	t.clientCAs[secret.String()] = bundle
	return &route.ClientCert{
		CAs: secret.String(), Depth: cmp.Or(o.Depth, 1), Subject: o.Subject, ErrorPage: o.ErrorPage, Pass: o.Pass,
		Optional: strings.HasPrefix(o.Verify, "optional"), AnyIssuer: o.Verify == "optional_no_ca",
	}
}

// shareClientCerts extends each demand to the other Ingresses of its hosts. Manifests for ingress-nginx rely on that,
// and often annotate only one of them.
func (t *translator) shareClientCerts() {
	for host, entries := range t.paths {
		for i, e := range entries {
			hosts := []route.Host{host}
			if slices.Contains(e.owner.options.Aliases, string(host)) { // an alias must not be a way around the demand
				hosts = append(hosts, e.owner.hosts()...)
			}
			t.inheritClientCert(&entries[i], hosts)
		}
	}
	for host, e := range t.defaults {
		t.inheritClientCert(&e, e.owner.hosts())
		t.defaults[host] = e
	}
	if e := t.catchAll; e != nil {
		t.inheritClientCert(e, e.owner.hosts())
	}
}

func (t *translator) inheritClientCert(e *entry, hosts []route.Host) {
	r := e.owner
	if o := r.options.ClientCert; o.Enabled() || o.Off() || isACME(e.rule.Match.Path) {
		return
	}
	const optOut = `set auth-tls-verify-client: "off" to serve this Ingress without them`
	switch from := t.verifierFor(r, hosts); {
	case from == nil:
	case from.clientCert != nil:
		e.rule.ClientCert = from.clientCert
		r.warn("ClientCertificateInherited", "%s asks for client certificates on the same host; %s", from.name(), optOut)
	case len(from.problems) == 0: // the Secret is on its way
		e.rule, r.pending = unavailable(r, e.rule.Match.Path), true
	default:
		e.rule = unavailable(r, e.rule.Match.Path)
		r.fail("%s asks for client certificates on the same host, and is not served; correct that, or %s", from.name(), optOut)
	}
}

// verifierFor returns the Ingress whose demand holds for r, or nil. A team can neither lock another namespace's clients
// out nor vouch for them.
func (t *translator) verifierFor(r *report, hosts []route.Host) (ofPlatform *report) {
	for _, host := range hosts {
		for _, other := range t.verifiers[host] {
			if other.ingress.Namespace == r.ingress.Namespace && other.ofTeam == r.ofTeam {
				return other
			}
			if ofPlatform == nil && !other.ofTeam {
				ofPlatform = other
			}
		}
	}
	return ofPlatform
}
