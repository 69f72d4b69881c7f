package ingresses

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"

	networkingv1 "k8s.io/api/networking/v1"

	"github.com/atollhq/atoll/internal/contract/annotation"
	"github.com/atollhq/atoll/pkg/ingress/route"
	"github.com/atollhq/atoll/pkg/ingress/source"
)

const (
	frontendName = "the Ingresses"
	httpPort     = 80
	httpsPort    = 443

	// caPath is where clients download the site CA, under any host name.
	caPath   = "/.well-known/atoll/ca.crt"
	acmePath = annotation.ACMEPath
)

// result is the translation of all Ingresses.
type result struct {
	frontend     source.Frontend
	reports      []*report // the platform's first, then the oldest
	class        *networkingv1.IngressClass
	mayBeDefault bool
}

// report is what became of one Ingress.
type report struct {
	ingress  *networkingv1.Ingress
	ours     bool
	ofTeam   bool
	options  annotation.Options
	auth     *route.Auth
	blocked  bool      // its routes answer 503
	pending  bool      // a Secret or an answer from DNS is on its way, so the status waits
	problems []string  // why it is not served in full
	warnings []warning // what is different from what its author may expect

	clientCert *route.ClientCert
}

type warning struct{ reason, message string }

func (r *report) name() string { return route.RuleName("Ingress", r.ingress.Namespace, r.ingress.Name) }

func (r *report) fail(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(r.problems, text) {
		r.problems = append(r.problems, text)
	}
}

// unresolved records an error of the Resolver.
func (r *report) unresolved(err error, remedy string) {
	if errors.Is(err, source.ErrPending) {
		r.pending = true
	} else {
		r.fail("%v; %s", err, remedy)
	}
}

func (r *report) warn(reason, format string, args ...any) {
	if w := (warning{reason, fmt.Sprintf(format, args...)}); !slices.Contains(r.warnings, w) {
		r.warnings = append(r.warnings, w)
	}
}

// entry is one path or default backend of an Ingress, for one host.
type entry struct {
	owner  *report
	path   string // as written; empty for a default backend
	length int    // longer paths are tried first
	rule   route.Rule

	host     route.Host
	priority int // see priorityOf
	position int // in the order of the Ingress API, for sortByPriority
}

type translator struct {
	resolver source.Resolver
	paths    map[route.Host][]entry // has a key for every host, with or without paths
	defaults map[route.Host]entry
	catchAll *entry
	tls      tlsHosts
	users    map[string]map[string]string // see route.Listener

	clientCAs map[string]string        // see route.Listener
	verifiers map[route.Host][]*report // the Ingresses that ask for client certificates
}

func translate(all []*networkingv1.Ingress, classes []*networkingv1.IngressClass, resolver source.Resolver) result {
	owners := newOwnership(classes, resolver)
	r := result{frontend: source.Frontend{Name: frontendName}, class: owners.classes[annotation.Class], mayBeDefault: owners.mayBeDefault()}
	t := &translator{resolver: resolver, paths: map[route.Host][]entry{route.AnyHost: nil}, defaults: map[route.Host]entry{}, tls: tlsHosts{}}
	t.users = map[string]map[string]string{}
	t.clientCAs, t.verifiers = map[string]string{}, map[route.Host][]*report{}
	var served []*report
	teams := resolver.Teams()
	inOrder := func(a, b *networkingv1.Ingress) int { return cmp.Or(teams.Compare(a, b), oldestFirst(a, b)) }
	for _, ing := range slices.SortedFunc(slices.Values(all), inOrder) {
		ours, hint := owners.decide(ing)
		rep := &report{ingress: ing, ours: ours, ofTeam: teams.Own(ing)}
		r.reports = append(r.reports, rep)
		if hint != "" {
			rep.fail("%s", hint)
		}
		if ours {
			t.add(rep)
			served = append(served, rep)
		}
	}
	if len(served) == 0 {
		return r
	}
	t.shareClientCerts()
	t.bindOwnHosts()
	r.frontend.Created, r.frontend.OfTeams = served[0].ingress.CreationTimestamp.Time, served[0].ofTeam
	r.frontend.Listeners = []route.Listener{
		{Port: httpPort, Hosts: t.virtualHosts(false), Users: t.users, ClientCAs: t.clientCAs},
		{Port: httpsPort, Hosts: t.virtualHosts(true), Users: t.users, ClientCAs: t.clientCAs, TLS: &route.TLS{Certificates: t.certificates(served)}},
	}
	for i := range r.frontend.Listeners {
		r.frontend.Listeners[i].WantsClientCerts = len(t.verifiers) > 0
	}
	return r
}

func oldestFirst(a, b *networkingv1.Ingress) int {
	return cmp.Or(a.CreationTimestamp.Compare(b.CreationTimestamp.Time), cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Name, b.Name))
}

func (t *translator) add(r *report) {
	var findings []annotation.Finding
	r.options, findings = annotation.Parse(r.ingress.Annotations)
	for _, f := range findings {
		switch {
		case f.Blocks:
			r.blocked = true
			r.fail("%s; %s", f.Message(), f.Remedy)
		case f.Honoured:
			r.warn("AnnotationMisspelt", "%s; %s", f.Message(), f.Remedy)
		default:
			r.warn("AnnotationIgnored", "%s; %s", f.Message(), f.Remedy)
		}
	}
	if r.options.Canary { // its paths belong to the main Ingress, even if that is younger
		return
	}
	if r.options.NoHTTP && r.options.NoHTTPS {
		r.fail("its annotations allow neither HTTP nor HTTPS; use the entrypoint websecure with router.tls")
	}
	t.addTLS(r)
	t.addClientCert(r)
	t.addAuth(r)
	r.checkOverflow()
	for _, rule := range r.ingress.Spec.Rules {
		for _, host := range r.withAliases(rule.Host) {
			if t.paths[host] == nil {
				t.paths[host] = []entry{}
			}
			if rule.HTTP == nil {
				continue
			}
			for _, path := range rule.HTTP.Paths {
				if e, ok := t.pathEntry(r, path); ok {
					t.claim(host, e)
				}
			}
		}
	}
	if backend := r.ingress.Spec.DefaultBackend; backend != nil {
		t.addDefault(entry{owner: r, rule: t.rule(r, route.PathMatch{}, *backend)})
	}
}

// withAliases returns a rule's host with the Ingress's server aliases.
func (r *report) withAliases(host string) []route.Host {
	hosts := []route.Host{route.Host(host)}
	for _, alias := range r.options.Aliases {
		if host != "" && alias != host {
			hosts = append(hosts, route.Host(alias))
		}
	}
	return hosts
}

// hosts returns the hosts of all rules, including AnyHost for a rule without one.
func (r *report) hosts() (hosts []route.Host) {
	for _, rule := range r.ingress.Spec.Rules {
		hosts = append(hosts, r.withAliases(rule.Host)...)
	}
	return hosts
}

// claim adds a path to a host. The loser of a conflict stays in the list, behind the winner, because the two may differ in
// the ports that they are served on.
func (t *translator) claim(host route.Host, e entry) {
	e.host, e.priority = host, priorityOf(host, e)
	for _, older := range t.paths[host] {
		if older.rule.Match.Path != e.rule.Match.Path || !sharePort(older.owner.options, e.owner.options) || sameRule(older.rule, e.rule) {
			continue
		}
		winner, loser := older.owner, e.owner
		if (e.statesPriority() || older.statesPriority()) && e.priority > older.priority && winner.ofTeam == loser.ofTeam {
			winner, loser = loser, winner
		}
		if winner == loser {
			loser.warn("DuplicatePath", "%s%s is listed twice, and the first backend is used", host, e.path)
			continue
		}
		loser.fail("%s%s already belongs to %s; remove it from one of the two", host, e.path, winner.name())
	}
	t.paths[host] = append(t.paths[host], e)
}

func sharePort(a, b annotation.Options) bool {
	return (!a.NoHTTP && !b.NoHTTP) || (!a.NoHTTPS && !b.NoHTTPS)
}

// sameRule lets an Ingress be renamed: the new and the old one exist together for a moment, and both are served.
func sameRule(a, b route.Rule) bool {
	a.Name, b.Name, a.Overflow, b.Overflow = "", "", nil, nil
	return reflect.DeepEqual(a, b)
}

// addDefault makes a default backend that of its Ingress's hosts. It also takes all other requests, unless an Ingress
// without rules exists for that purpose.
func (t *translator) addDefault(e entry) {
	hosts := e.owner.hosts()
	for _, host := range hosts {
		if older, taken := t.defaults[host]; !taken {
			t.defaults[host] = e
		} else if !sameRule(older.rule, e.rule) {
			e.owner.warn("DefaultBackendUnused", "host %q uses the default backend of the older %s", host, older.owner.name())
		}
	}
	switch {
	case t.catchAll == nil, len(hosts) == 0 && len(t.catchAll.owner.hosts()) > 0:
		t.catchAll = &e
	case len(hosts) == 0 && !sameRule(t.catchAll.rule, e.rule):
		e.owner.fail("the site's default backend is that of the older %s; delete one of the two, or add rules", t.catchAll.owner.name())
	}
}

// patternsFor returns the host patterns that match the requests for a host, the most specific first.
func patternsFor(host route.Host) []route.Host {
	patterns := []route.Host{host}
	if label, parent, ok := strings.Cut(string(host), "."); ok && label != "*" {
		patterns = append(patterns, route.Host("*."+parent))
	}
	if host != route.AnyHost {
		patterns = append(patterns, route.AnyHost)
	}
	return patterns
}

// virtualHosts flattens the rules for one port: the proxy picks one virtual host and never falls back to another.
func (t *translator) virtualHosts(secure bool) (hosts []route.VirtualHost) {
	var first []route.Rule
	if ca := t.resolver.SiteCA(); ca != "" {
		first = []route.Rule{{
			Name: "site CA", Match: route.Match{Path: route.PathMatch{Type: route.PathExact, Value: caPath}},
			Respond: &route.Response{ContentType: "application/x-pem-file", Body: ca},
		}}
	}
	for _, host := range slices.Sorted(maps.Keys(t.paths)) {
		rules := slices.Clone(first)
		for _, e := range t.entriesFor(host) {
			rules = append(rules, t.rulesOn(secure, host, e)...)
		}
		hosts = append(hosts, route.VirtualHost{Host: host, Rules: rules})
	}
	return hosts
}

func (t *translator) entriesFor(host route.Host) (entries []entry) {
	for _, pattern := range patternsFor(host) {
		entries = append(entries, slices.SortedStableFunc(slices.Values(t.paths[pattern]), byPrecedence)...)
	}
	sortByPriority(entries)
	for _, pattern := range patternsFor(host) {
		if e, ok := t.defaults[pattern]; ok {
			entries = append(entries, e)
		}
	}
	if t.catchAll != nil {
		entries = append(entries, *t.catchAll)
	}
	return entries
}

// byPrecedence follows the Ingress API: the longest path wins, then an exact one.
func byPrecedence(a, b entry) int {
	inexact := func(e entry) int {
		if e.rule.Match.Path.Type == route.PathExact {
			return 0
		}
		return 1
	}
	return cmp.Or(cmp.Compare(b.length, a.length), cmp.Compare(inexact(a), inexact(b)))
}

// rulesOn returns what an entry does for one host on one port.
func (t *translator) rulesOn(secure bool, host route.Host, e entry) []route.Rule {
	options, rule := e.owner.options, e.rule
	rule.AccessLog = options.AccessLog
	switch {
	case secure && options.NoHTTPS, !secure && options.NoHTTP:
		return nil
	case rule.Status != 0:
		return []route.Rule{rule}
	case !secure && (t.redirectsToHTTPS(host, e) || (rule.ClientCert != nil && !rule.ClientCert.Optional)):
		rule.ClientCert = nil
		rule.Redirect = &route.Redirect{Status: http.StatusPermanentRedirect, Scheme: "https"}
	}
	if options.AppRoot == "" || options.AppRoot == "/" {
		return []route.Rule{rule}
	}
	root := route.Rule{
		Name: rule.Name, Match: route.Match{Path: route.PathMatch{Type: route.PathExact, Value: "/"}},
		AllowSources: rule.AllowSources, DenySources: rule.DenySources, Auth: rule.Auth, AccessLog: rule.AccessLog,
		ClientCert: rule.ClientCert,
		Redirect:   &route.Redirect{Status: http.StatusFound, Path: &route.PathRewrite{Type: route.RewriteFull, Value: options.AppRoot}},
	}
	return []route.Rule{root, rule}
}

// redirectsToHTTPS follows ingress-nginx, which redirects by default, for its class alone: Traefik does not redirect.
func (t *translator) redirectsToHTTPS(host route.Host, e entry) bool {
	options := e.owner.options
	if strings.HasPrefix(e.path, acmePath) {
		return false
	}
	wanted := classOf(e.owner.ingress) == "nginx"
	if options.SSLRedirect != nil {
		wanted = *options.SSLRedirect
	}
	return options.ForceRedirect || (wanted && t.tls.covering(host) != nil)
}
