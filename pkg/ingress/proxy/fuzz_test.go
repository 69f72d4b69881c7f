package proxy

import (
	"log/slog"
	"net/http"
	"net/url"
	"path"
	"strings"
	"testing"

	"github.com/atollhq/atoll/pkg/ingress/route"
)

// FuzzMatch holds the matcher to the promise that access rules depend on: a backend that decodes and normalises the
// forwarded path arrives at the path that the rule was chosen for, and no rewrite yields dot segments.
func FuzzMatch(f *testing.F) {
	f.Add("a.example:80", "/api/a%2Fb?v=1", "*.example", "/api", "/v2/")
	f.Add("[::1]", "/x/%2e%2e//api../é", "", "/api(.*)", "/static/$1")
	f.Add("A.b.example.", "http://other/a/./b;c/..", "**.example", "/(a)|(b)", "$2$1$9$")
	f.Add("a", "/a%2F%2Fb//c|d", "", "/(a/)(.*)", "/$2")
	u := newUpstream(slog.New(slog.DiscardHandler))
	f.Fuzz(func(t *testing.T, host, requestTarget, hostPattern, rulePath, rewrite string) {
		parsed, err := url.ParseRequestURI(requestTarget)
		if err != nil {
			return
		}
		p, ok := parsePath(parsed)
		if !ok {
			return
		}
		if seen := backendPath(t, p.escaped); path.Clean(seen) != path.Clean(p.clean) {
			t.Fatalf("matched as %q, forwarded as %q", p.clean, p.escaped)
		}
		if dots, _ := dotSegments(parsed.Path); !dots {
			var out url.URL
			setPath(&out, p.slice(0, len(p.clean)))
			if strings.Count(out.EscapedPath(), "%2F") != strings.Count(parsed.RawPath, "%2F") {
				t.Fatalf("%q loses an encoded slash in %q", requestTarget, out.EscapedPath())
			}
		}
		for pathType, rewriteType := range map[route.PathType]route.RewriteType{
			route.PathExact: route.RewriteFull, route.PathPrefix: route.RewritePrefix,
			route.PathStringPrefix: route.RewritePrefix, route.PathRegex: route.RewriteRegex,
		} {
			rules := []route.Rule{{
				Match:       route.Match{Path: route.PathMatch{Type: pathType, Value: rulePath}},
				RewritePath: &route.PathRewrite{Type: rewriteType, Value: rewrite},
			}}
			r := newCompiler(&Proxy{upstream: u, tallies: tallies{}}).router(route.Listener{Hosts: []route.VirtualHost{{Host: route.Host(hostPattern), Rules: rules}}})
			request := &target{request: &http.Request{URL: parsed}, host: hostName(host), path: p}
			if rule := r.hosts.find(request.host).match(request); rule != nil {
				if !strings.HasSuffix(request.host, strings.TrimLeft(hostPattern, "*")) {
					t.Fatalf("host %q matched %q", host, hostPattern)
				}
				if rewritten, ok := rule.rewrite(p, rule.RewritePath); ok {
					backendPath(t, rewritten)
				}
			}
		}
	})
}

// backendPath returns the decoded path of the request line that a backend would get.
func backendPath(t *testing.T, escaped string) string {
	var out url.URL
	setPath(&out, escaped)
	seen, err := url.ParseRequestURI(out.RequestURI())
	if err != nil || seen.RawQuery != "" || strings.Contains(seen.Path+"/", "/../") || strings.Contains(seen.Path+"/", "/./") {
		t.Fatalf("%q is forwarded as %q: %v", escaped, out.RequestURI(), err)
	}
	return seen.Path
}
