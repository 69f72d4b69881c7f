package proxy_test

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/ingress/route"
)

const notFound = "404 404 Not Found\n"

func TestMostSpecificHostWinsWithoutFallback(t *testing.T) {
	f := newFixture(t)
	var hosts []route.VirtualHost
	for _, h := range []route.Host{route.AnyHost, "**.example", "**.b.example", "*.b.example", "a.b.example"} {
		hosts = append(hosts, route.VirtualHost{Host: h, Rules: []route.Rule{says(string(h), route.Match{})}})
	}
	f.apply(route.Listener{Hosts: append(hosts, route.VirtualHost{Host: "empty.example"})})
	for host, want := range map[string]string{
		"a.b.example": "200 a.b.example", "A.B.Example.:8443": "200 a.b.example", "x.b.example": "200 *.b.example",
		"y.x.b.example": "200 **.b.example", "b.example": "200 **.example", ".b.example": "200 ", "example": "200 ",
		"[::1]:80": "200 ", "empty.example": notFound,
	} {
		equal(t, host, f.dial().request("GET /", host).String(), want)
	}
}

func TestFirstMatchingRuleWins(t *testing.T) {
	f := newFixture(t).serve(
		says("host", route.Match{Host: "**.canary.example"}),
		says("method", route.Match{Method: "DELETE"}),
		says("headers", route.Match{Headers: []route.ValueMatch{{Name: "till", Value: "1,2"}, {Name: "v", Value: "2|3", Regex: true}}}),
		says("query", route.Match{Query: []route.ValueMatch{{Name: "v", Value: "a b"}}}),
		says("exact", path(route.PathExact, "/a")),
		says("prefix", path(route.PathPrefix, "/a/")),
		says("string", path(route.PathStringPrefix, "/s")),
		says("regex", path(route.PathRegex, "(?i)/r[0-9]+")),
	)
	for _, row := range []struct{ line, headers, want string }{
		{"DELETE /a", "", "method"},
		{"GET /a", "Till: 1|TILL: 2|V: 3", "headers"},
		{"GET /a", "Till: 1,2|V: 23", "exact"},
		{"GET /a", "V: 2", "exact"},
		{"GET /a?v=a+b&v=c", "", "query"},
		{"GET /a?v=c&v=a+b", "", "exact"},
		{"GET /a/", "", "prefix"},
		{"GET /a/b", "", "prefix"},
		{"GET /ab", "", "404 Not Found\n"},
		{"GET /A", "", "404 Not Found\n"},
		{"GET /sale", "", "string"},
		{"GET /R12/x", "", "regex"},
		{"GET /x/r12", "", "404 Not Found\n"},
		{"CONNECT shop.example:443", "", "405 Method Not Allowed\n"},
	} {
		headers := strings.FieldsFunc(row.headers, func(r rune) bool { return r == '|' })
		equal(t, row.line+" "+row.headers, f.dial().request(row.line, "shop.example", headers...).text, row.want)
	}
	equal(t, "host", f.dial().request("DELETE /a", "a.b.canary.example").text, "host")
}

func TestSpellingOfAPathCannotAvoidItsRule(t *testing.T) {
	f := newFixture(t).serve(
		route.Rule{Match: path(route.PathPrefix, "/admin"), AllowSources: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}},
		route.Rule{Backends: to(echo(t, "app"))},
	)
	const forbidden, bad = "403 Forbidden\n", "400 Bad Request\n"
	for target, want := range map[string]string{
		"/admin": forbidden, "//admin": forbidden, "/%61dmin": forbidden, "/./admin": forbidden, "/admin%2Fx": forbidden,
		"/x/../admin": forbidden, "/x/%2e%2E/admin": forbidden, "/x%2f..%2fadmin": forbidden, "/../admin": forbidden,
		"http://shop.example/admin": forbidden,
		"/x/..;/admin":              bad, "/x/..%5Cadmin": bad, "/admin%00": bad,
		"/admin/..%2Fx/":      "app /x/",
		"/queues/%2F/a?b=1;c": "app /queues/%2F/a?b=1;c",
		"/a//b..c/.d":         "app /a//b..c/.d",
	} {
		equal(t, target, f.get(target).text, want)
	}
}

func TestDenyListWinsOverAllowList(t *testing.T) {
	rule := says("ok", route.Match{})
	rule.AllowSources = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}
	f := newFixture(t).serve(rule)
	equal(t, "allowed", f.get("/").StatusCode, 200)
	rule.DenySources = []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}
	equal(t, "denied", f.serve(rule).get("/", "X-Forwarded-For: 127.0.0.2").StatusCode, 403)
}

func TestPathRewrite(t *testing.T) {
	f, backend := newFixture(t), to(echo(t, "app"))
	for _, row := range []struct {
		match               route.Match
		kind                route.RewriteType
		value, target, want string
	}{
		// The rows for prefixes follow the table in Gateway API's HTTPPathModifier.
		{path(route.PathPrefix, "/foo"), route.RewritePrefix, "/xyz", "/foo/bar", "app /xyz/bar"},
		{path(route.PathPrefix, "/foo/"), route.RewritePrefix, "/xyz/", "/foo/bar", "app /xyz/bar"},
		{path(route.PathPrefix, "/foo"), route.RewritePrefix, "/xyz", "/foo", "app /xyz"},
		{path(route.PathPrefix, "/foo"), route.RewritePrefix, "/xyz", "/foo/", "app /xyz/"},
		{path(route.PathPrefix, "/foo"), route.RewritePrefix, "", "/foo/bar", "app /bar"},
		{path(route.PathPrefix, "/foo"), route.RewritePrefix, "", "/foo", "app /"},
		{path(route.PathPrefix, "/foo"), route.RewritePrefix, "/", "/foo/", "app /"},
		{path(route.PathPrefix, "/"), route.RewritePrefix, "/xyz", "/bar", "app /xyz/bar"},
		{path(route.PathPrefix, "/foo"), route.RewritePrefix, "/", "/f%6Fo/a%2Fb?q=1", "app /a%2Fb?q=1"},
		{path(route.PathStringPrefix, "/foo"), route.RewritePrefix, "", "/foobar", "app /bar"},
		{path(route.PathPrefix, "/foo"), route.RewriteFull, "/one%20two", "/foo/bar?q", "app /one%20two?q"},
		{path(route.PathRegex, "/api(/|$)(.*)"), route.RewriteRegex, "/$2_x$3", "/api/a%3Fb", "app /a%3Fb_x"},
		{path(route.PathRegex, "/api(.*)"), route.RewriteRegex, "/static/$1", "/api../secret", "400 Bad Request\n"},
	} {
		f.serve(route.Rule{Match: row.match, RewritePath: &route.PathRewrite{Type: row.kind, Value: row.value}, Backends: backend})
		equal(t, row.target+" to "+row.value, f.get(row.target).text, row.want)
	}
}

func TestRedirect(t *testing.T) {
	f := newFixture(t)
	for _, row := range []struct {
		publicPort uint16
		redirect   route.Redirect
		want       string
	}{
		{80, route.Redirect{Host: "other.example"}, "http://other.example/a/b?q=1"},
		{81, route.Redirect{Host: "other.example"}, "http://other.example:81/a/b?q=1"},
		{81, route.Redirect{Scheme: "https"}, "https://shop.example/a/b?q=1"},
		{80, route.Redirect{Scheme: "https", Port: 80}, "https://shop.example:80/a/b?q=1"},
		{80, route.Redirect{Path: &route.PathRewrite{Type: route.RewritePrefix, Value: "/c"}}, "http://shop.example/c/b?q=1"},
		{80, route.Redirect{URL: "/start"}, "/start"},
	} {
		row.redirect.Status = 308
		rule := route.Rule{Match: path(route.PathPrefix, "/a"), Redirect: &row.redirect}
		f.apply(route.Listener{PublicPort: row.publicPort, Hosts: []route.VirtualHost{{Rules: []route.Rule{rule}}}})
		got := f.dial().request("GET /a/b?q=1", "shop.example:9999")
		equal(t, "status", got.StatusCode, 308)
		equal(t, "location", got.Header.Get("Location"), row.want)
	}
}

func TestHeaders(t *testing.T) {
	backends := to(echo(t, "app"))
	backends[0].RequestHeaders.Add = []route.Header{{Name: "added", Value: "backend"}}
	got := newFixture(t).serve(route.Rule{
		RewriteHost: "inner.example", Backends: backends,
		RequestHeaders: route.HeaderEdits{Remove: []string{"secret"},
			Set: []route.Header{{Name: "set", Value: "rule"}}, Add: []route.Header{{Name: "added", Value: "rule"}}},
		ResponseHeaders: route.HeaderEdits{Remove: []string{"content-type"}, Set: []route.Header{{Name: "x-out", Value: "1"}}},
	}).get("/", "Secret: s", "Set: client", "Added: client", "X-Forwarded-For: 192.0.2.1", "X_Forwarded_For: 192.0.2.1",
		"X-Forwarded-Proto: https", "X-Forwarded-Prefix: /x", "X-Real-IP: 192.0.2.1", "Forwarded: for=192.0.2.1",
		"Connection: X-Forwarded-For, Set, Upgrade", "Upgrade: h2c")
	for name, want := range map[string]string{
		"Got-Secret": "", "Got-Set": "rule", "Got-Added": "client,rule,backend", "Got-Host": "inner.example",
		"Got-X-Forwarded-For": "127.0.0.1", "Got-X-Real-Ip": "127.0.0.1", "Got-X-Forwarded-Proto": "http",
		"Got-X-Forwarded-Host": "shop.example", "Got-X-Forwarded-Port": "8080",
		"Got-X_Forwarded_For": "", "Got-X-Forwarded-Prefix": "", "Got-Forwarded": "", "Got-Upgrade": "",
		"Got-Accept-Encoding": "", "Got-User-Agent": "", "X-Out": "1", "Content-Type": "",
	} {
		equal(t, name, strings.Join(got.Header.Values(name), ","), want)
	}
}

func TestCORS(t *testing.T) {
	f := newFixture(t).serve(route.Rule{Backends: to(echo(t, "app")), CORS: &route.CORS{
		AllowOrigins: []string{"https://*.shop.example"}, AllowMethods: []string{"PUT"}, AllowHeaders: []string{"*"}, MaxAge: time.Minute,
	}})
	got := f.dial().request("OPTIONS /", "x", "Origin: https://a.shop.example", "Access-Control-Request-Method: PUT",
		"Access-Control-Request-Headers: till")
	equal(t, "preflight", got.StatusCode, 204)
	for name, want := range map[string]string{
		"Allow-Origin": "https://a.shop.example", "Allow-Methods": "PUT", "Allow-Headers": "till", "Max-Age": "60", "Allow-Credentials": "",
	} {
		equal(t, name, got.Header.Get("Access-Control-"+name), want)
	}
	for origin, want := range map[string]string{"https://a.shop.example": "https://a.shop.example", "https://ashop.example": ""} {
		equal(t, origin, f.get("/", "Origin: "+origin).Header.Get("Access-Control-Allow-Origin"), want)
	}
}

func TestInvalidRuleIsReportedAndDoesNotFallThrough(t *testing.T) {
	f := newFixture(t)
	problems := f.apply(route.Listener{Hosts: []route.VirtualHost{{Rules: []route.Rule{
		says("bad match", path(route.PathRegex, "(")),
		{Name: "bad source", Match: path(route.PathPrefix, "/admin"), AllowSources: []netip.Prefix{{}}},
		says("rest", route.Match{}),
	}}}})
	if len(problems) != 2 || !strings.HasPrefix(problems[1].Message, "bad source: ") || problems[1].Down {
		t.Errorf("problems: %+v", problems)
	}
	equal(t, "invalid rule", f.get("/admin").StatusCode, 500)
	equal(t, "valid rule", f.get("/").text, "rest")
}

func TestCertificatesFollowSNIAndReload(t *testing.T) {
	f := newFixture(t)
	hosts := []route.VirtualHost{
		{Host: "a.example", Rules: []route.Rule{{Backends: to(echo(t, "a"))}}},
		{Host: "*.example", Rules: []route.Rule{says("wildcard", route.Match{})}},
	}
	apply := func(certificates ...route.Certificate) []route.Problem {
		return f.apply(route.Listener{Hosts: hosts, TLS: &route.TLS{Certificates: certificates, StrictSNI: true}})
	}
	broken := certificate("broken", "b.example")
	broken.KeyPEM = certificate("other").KeyPEM
	problems := apply(certificate("default", route.AnyHost), certificate("wildcard", "*.example"), certificate("a", "a.example"), broken)
	equal(t, "problems", len(problems), 1)
	for serverName, want := range map[string]string{"A.example": "a", "b.example": "wildcard", "c.b.example": "default", "": "default"} {
		_, name, err := f.dialTLS(serverName)
		check(t, err)
		equal(t, serverName, name, want)
	}
	open, _, err := f.dialTLS("a.example")
	check(t, err)
	equal(t, "other host than the SNI", open.request("GET /", "b.example").StatusCode, 421)

	apply(certificate("renewed", "a.example"))
	_, name, err := f.dialTLS("a.example")
	check(t, err)
	equal(t, "after the reload", name, "renewed")
	equal(t, "open connection", open.request("GET /", "a.example").Header.Get("Got-X-Forwarded-Proto"), "https")
	if _, _, err := f.dialTLS("b.example"); err == nil {
		t.Error("a name without a certificate got one")
	}
}

func TestPlainConnectionIsRefusedOnceThePortServesTLS(t *testing.T) {
	f := newFixture(t).serve(says("ok", route.Match{}))
	open := f.dial()
	equal(t, "before", open.request("GET /", "x").StatusCode, 200)
	f.apply(route.Listener{TLS: &route.TLS{StrictSNI: true}, Hosts: []route.VirtualHost{{Rules: []route.Rule{says("secret", route.Match{})}}}})
	equal(t, "after", open.request("GET /", "x").StatusCode, 421)
}
