package ingresses

import (
	"cmp"
	"net/http"
	"net/url"
	"strings"

	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"github.com/atollhq/atoll/internal/contract/annotation"
	"github.com/atollhq/atoll/pkg/ingress/route"
	"github.com/atollhq/atoll/pkg/ingress/source"
)

// addAuth sets the authentication of an Ingress, or blocks the Ingress if something is missing for that.
func (t *translator) addAuth(r *report) {
	o := r.options.Auth
	if r.blocked || !o.Enabled() {
		return
	}
	r.auth = &route.Auth{Any: o.Any}
	if o.Secret != "" {
		r.auth.Basic = t.basicAuth(r)
		r.blocked = r.auth.Basic == nil
	}
	if o.URL.Host != "" {
		r.auth.External = t.externalAuth(r)
		r.blocked = r.blocked || r.auth.External == nil
	}
}

func (t *translator) basicAuth(r *report) *route.BasicAuth {
	o, namespace := r.options.Auth, r.ingress.Namespace
	name := strings.TrimPrefix(o.Secret, namespace+"/")
	if strings.Contains(name, "/") {
		r.fail("auth-secret %s is in another namespace; put the Secret into %s, and give only its name", name, namespace)
		return nil
	}
	ref := source.UserSecret{Name: types.NamespacedName{Namespace: namespace, Name: name}, Map: o.SecretType == "auth-map"}
	users, err := t.resolver.Users(ref)
	if len(users) == 0 {
		r.unresolved(err, "auth-secret needs a Secret with the output of `htpasswd -nB USER` in the key auth")
		return nil
	}
	if err != nil {
		r.warn("UserIgnored", "%v; replace the entry by the output of `htpasswd -nB USER`", err)
	}
	t.users[ref.String()] = users
	return &route.BasicAuth{Realm: o.Realm, Users: ref.String()}
}

func (t *translator) externalAuth(r *report) *route.ExternalAuth {
	o := r.options.Auth
	e := &route.ExternalAuth{
		Method: cmp.Or(o.Method, http.MethodGet), Host: o.URL.Host, URI: o.URL.URI, SignIn: signInURL(o),
		ReturnTo: cmp.Or(o.ReturnTo, "$request_uri"), Headers: o.Headers, AlwaysSetCookie: o.AlwaysSetCookie,
	}
	if e.Host == annotation.OwnHost {
		return e // bindOwnHosts finds the service once all paths are known
	}
	service, inCluster, err := t.resolver.Host(e.Host, o.URL.Port)
	if err != nil {
		r.unresolved(err, "correct auth-url, where a Service is written SERVICE.NAMESPACE.svc")
		return nil
	}
	e.Service = service
	if o.URL.HTTPS {
		e.Service.Protocol, e.ServerName = route.HTTPS, e.Host
		if !inCluster && !o.SkipVerify {
			e.Verify, e.CAPEM = true, t.resolver.SiteCA()
		}
	}
	return e
}

// signInURL adds the request's URL as a parameter, unless the annotation has that parameter already.
func signInURL(o annotation.Auth) string {
	parameter := url.QueryEscape(cmp.Or(o.SignInParameter, "rd")) + "="
	base, query, _ := strings.Cut(o.SignIn, "?")
	if o.SignIn == "" || strings.Contains("&"+query, "&"+parameter) {
		return o.SignIn
	}
	return base + "?" + strings.TrimPrefix(query+"&", "&") + parameter + "$scheme://$http_host$escaped_request_uri"
}

// bindOwnHosts gives each rule whose auth-url has $host the backend that serves that URL. Looking up the Host header in
// DNS, as nginx does, would let a client choose who authenticates the request.
func (t *translator) bindOwnHosts() {
	for host, entries := range t.paths {
		for i := range entries {
			t.bindOwnHost(host, &entries[i])
		}
	}
	for host, e := range t.defaults {
		t.bindOwnHost(host, &e)
		t.defaults[host] = e
	}
	if e := t.catchAll; e != nil {
		t.bindOwnHost(append(e.owner.hosts(), route.AnyHost)[0], e)
	}
}

func (t *translator) bindOwnHost(host route.Host, e *entry) {
	u := e.owner.options.Auth.URL
	if e.rule.Auth == nil || u.Host != annotation.OwnHost {
		return
	}
	path, _, _ := strings.Cut(u.URI, "?")
	for _, other := range t.entriesFor(host) {
		o, rule := other.owner.options, other.rule
		if (u.HTTPS && o.NoHTTPS) || (!u.HTTPS && o.NoHTTP) || !matches(rule.Match.Path, path) {
			continue
		}
		// A catch-all path is not taken for the service: a single-page app answers 200 to any path, and would admit all.
		if matches(rule.Match.Path, "/") || matches(rule.Match.Path, "/x") || o.Auth.Enabled() || rule.RewritePath != nil || len(rule.Backends) == 0 {
			break
		}
		if rule.ClientCert != nil && !ptr.Equal(rule.ClientCert, e.rule.ClientCert) { // the request would avoid that check
			break
		}
		auth, external := *e.rule.Auth, *e.rule.Auth.External
		external.Service, external.Host = rule.Backends[0], cmp.Or(rule.RewriteHost, external.Host)
		auth.External, e.rule.Auth = &external, &auth
		return
	}
	e.owner.fail("auth-url needs an Ingress that serves %s on the same hosts, under a path other than / and without "+
		"authentication or rewrite; add one, or name the Service in auth-url", path)
	e.rule = unavailable(e.owner, e.rule.Match.Path)
}

func matches(m route.PathMatch, path string) bool {
	switch m.Type {
	case route.PathExact:
		return path == m.Value
	case route.PathPrefix:
		return strings.HasPrefix(path+"/", strings.TrimSuffix(m.Value, "/")+"/")
	case route.PathRegex:
		pattern, err := m.Regexp()
		return err == nil && pattern.MatchString(path)
	}
	return strings.HasPrefix(path, m.Value)
}
