package ingresses

import (
	"cmp"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/utils/ptr"

	"github.com/atollhq/atoll/internal/contract/annotation"
	"github.com/atollhq/atoll/pkg/ingress/route"
)

// serversScheme is Traefik's annotation on a Service for the protocol of its pods.
const serversScheme = "traefik.ingress.kubernetes.io/service.serversscheme"

func (t *translator) pathEntry(r *report, path networkingv1.HTTPIngressPath) (e entry, ok bool) {
	written := cmp.Or(path.Path, "/")
	match := pathMatch(written, ptr.Deref(path.PathType, networkingv1.PathTypeImplementationSpecific), r.options)
	if match.Type == route.PathRegex {
		if _, err := regexp.Compile(match.Value); err != nil {
			r.fail("path %q is not an RE2 expression (%v); RE2 has no lookahead or backreferences", written, err)
			// Its requests must not fall through to a shorter path that lacks this Ingress's restrictions.
			literal := written[:strings.IndexAny(written+"(", `\.+*?()|[]{}^$`)]
			match = route.PathMatch{Type: route.PathStringPrefix, Value: literal}
			return entry{owner: r, path: written, length: len(literal) - 1, rule: unavailable(r, match)}, len(literal) > 1
		}
	}
	length := len(written)
	if match.Type == route.PathPrefix {
		length = len(match.Value)
	}
	return entry{owner: r, path: written, length: length, rule: t.rule(r, match, path.Backend)}, true
}

// pathMatch treats ImplementationSpecific as a prefix of characters, as ingress-nginx and Traefik do.
func pathMatch(path string, kind networkingv1.PathType, o annotation.Options) route.PathMatch {
	specific := kind == networkingv1.PathTypeImplementationSpecific
	switch {
	case kind == networkingv1.PathTypeExact, specific && o.PathMatcher == "Path":
		return route.PathMatch{Type: route.PathExact, Value: path}
	case o.Regex:
		return route.PathMatch{Type: route.PathRegex, Value: "(?i)" + path}
	case specific && o.PathMatcher == "PathRegexp":
		return route.PathMatch{Type: route.PathRegex, Value: path}
	case specific && path != "/":
		return route.PathMatch{Type: route.PathStringPrefix, Value: path}
	}
	return route.PathMatch{Type: route.PathPrefix, Value: cmp.Or(strings.TrimRight(path, "/"), "/")}
}

// unavailable keeps the place of a route that cannot be served, so that its requests reach no other route.
func unavailable(r *report, match route.PathMatch) route.Rule {
	return route.Rule{Name: r.name(), Match: route.Match{Path: match}, Status: http.StatusServiceUnavailable}
}

// isACME reports a path for ACME challenges, which need no credentials. An expression may match anything.
func isACME(match route.PathMatch) bool {
	return match.Type != route.PathRegex && strings.HasPrefix(match.Value, acmePath)
}

func (t *translator) rule(r *report, match route.PathMatch, backend networkingv1.IngressBackend) route.Rule {
	if r.blocked {
		return unavailable(r, match)
	}
	o := r.options
	rule := route.Rule{
		Name: r.name(), Match: route.Match{Path: match}, AllowSources: o.AllowSources, DenySources: o.DenySources,
		CORS: cors(o.CORS), Redirect: redirect(o), MaxBodyBytes: o.MaxBodyBytes, RewriteHost: o.UpstreamHost, RewritePath: rewrite(match, o),
		Timeouts: route.Timeouts{Connect: o.ConnectTimeout, Send: o.SendTimeout, Read: o.ReadTimeout},
	}
	if !isACME(match) {
		rule.Auth, rule.ClientCert = r.auth, r.clientCert
	}
	if o.ForwardedPrefix != "" {
		rule.RequestHeaders.Set = []route.Header{{Name: "X-Forwarded-Prefix", Value: o.ForwardedPrefix}}
	}
	if a := o.Affinity; a.Enabled {
		rule.Affinity = &route.Affinity{Cookie: cmp.Or(a.Cookie, "INGRESSCOOKIE"), Path: a.Path, MaxAge: a.MaxAge}
	}
	if rule.Redirect == nil { // an Ingress that only redirects usually names a Service that does not exist
		b, ok := t.backend(r, backend)
		if !ok {
			return unavailable(r, match)
		}
		rule.Backends = []route.Backend{b}
		if !strings.HasPrefix(strings.TrimPrefix(match.Value, "(?i)"), acmePath) {
			rule.Overflow = t.overflow(r, *backend.Service, b.Protocol)
		}
	}
	if err := rule.Validate(); err != nil {
		r.fail("path %q cannot be served: %v", match.Value, err)
		return unavailable(r, match)
	}
	return rule
}

func (t *translator) backend(r *report, ref networkingv1.IngressBackend) (route.Backend, bool) {
	if ref.Service == nil {
		r.fail("a backend is a resource, which is not supported; use a Service")
		return route.Backend{}, false
	}
	name := types.NamespacedName{Namespace: r.ingress.Namespace, Name: ref.Service.Name}
	port := portOf(*ref.Service)
	b, err := t.resolver.Backend(name, port)
	if err != nil {
		r.unresolved(err, "correct the Ingress's backend or the Service")
		return route.Backend{}, false
	}
	service := t.resolver.Service(name)
	if service == nil {
		return b, true // deleted this instant; another translation follows
	}
	switch cmp.Or(r.options.BackendProtocol, strings.ToUpper(annotation.Value(service.Annotations, serversScheme))) {
	case "HTTP":
		b.Protocol = route.HTTP1
	case "GRPC", "H2C":
		b.Protocol = route.H2C
	case "HTTPS", "GRPCS":
		b.Protocol = route.HTTPS
	default:
		if classOf(r.ingress) != "nginx" && looksLikeHTTPS(service, port) {
			b.Protocol = route.HTTPS
		}
	}
	return b, true
}

func portOf(ref networkingv1.IngressServiceBackend) intstr.IntOrString {
	if ref.Port.Name != "" {
		return intstr.FromString(ref.Port.Name)
	}
	return intstr.FromInt32(ref.Port.Number)
}

// looksLikeHTTPS is Traefik's guess, on which manifests for K3s rely.
func looksLikeHTTPS(service *corev1.Service, port intstr.IntOrString) bool {
	for _, p := range service.Spec.Ports {
		if port == intstr.FromInt32(p.Port) || port == intstr.FromString(p.Name) {
			return p.AppProtocol == nil && (p.Port == httpsPort || strings.HasPrefix(p.Name, "https"))
		}
	}
	return false
}

var capture = regexp.MustCompile(`\$[1-9]`)

// rewrite follows ingress-nginx: the target replaces the whole path, unless it equals the Ingress's path.
func rewrite(match route.PathMatch, o annotation.Options) *route.PathRewrite {
	switch {
	case o.RewriteTarget == "", match.Type == "", match.Value == "(?i)"+o.RewriteTarget:
		return nil
	case match.Type == route.PathRegex:
		return &route.PathRewrite{Type: route.RewriteRegex, Value: o.RewriteTarget}
	}
	return &route.PathRewrite{Type: route.RewriteFull, Value: cmp.Or(capture.ReplaceAllString(o.RewriteTarget, ""), "/")}
}

func redirect(o annotation.Options) *route.Redirect {
	to, status := o.Temporal, http.StatusFound
	if to.URL == "" {
		to, status = o.Permanent, http.StatusMovedPermanently
	}
	u, err := url.Parse(to.URL)
	switch {
	case to.URL == "" || err != nil: // annotation.Parse has checked the URL
		return nil
	case !to.KeepURI:
		return &route.Redirect{Status: cmp.Or(to.Status, status), URL: to.URL}
	}
	port, _ := strconv.ParseUint(u.Port(), 10, 16) // zero selects the scheme's port
	return &route.Redirect{Status: cmp.Or(to.Status, status), Scheme: u.Scheme, Host: strings.ToLower(u.Hostname()), Port: uint16(port)}
}

// cors fills in the defaults of ingress-nginx.
func cors(c annotation.CORS) *route.CORS {
	if !c.Enabled {
		return nil
	}
	or := func(list []string, defaults string) []string {
		if len(list) > 0 {
			return list
		}
		return strings.Fields(defaults)
	}
	return &route.CORS{
		AllowOrigins:  or(c.Origins, "*"),
		AllowMethods:  or(c.Methods, "GET PUT POST DELETE PATCH OPTIONS"),
		AllowHeaders:  or(c.Headers, "DNT Keep-Alive User-Agent X-Requested-With If-Modified-Since Cache-Control Content-Type Range Authorization"),
		ExposeHeaders: c.ExposeHeaders,
		// ingress-nginx sends the origin "*" literally, for which browsers refuse credentials. The proxy would name the origin.
		AllowCredentials: ptr.Deref(c.Credentials, true) && len(c.Origins) > 0 && !slices.Contains(c.Origins, "*"),
		MaxAge:           cmp.Or(c.MaxAge, 20*24*time.Hour),
	}
}
