package annotation_test

import (
	"maps"
	"net/netip"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/contract/annotation"
)

// expand turns "n/name=value" and "t/name=value" into annotations of ingress-nginx and Traefik.
func expand(pairs ...string) map[string]string {
	annotations := map[string]string{}
	for _, pair := range pairs {
		key, value, _ := strings.Cut(pair, "=")
		if prefix, name, _ := strings.Cut(key, "/"); len(prefix) == 1 {
			key = map[string]string{"n": "nginx", "t": "traefik"}[prefix] + ".ingress.kubernetes.io/" + name
		}
		annotations[key] = value
	}
	return annotations
}

func TestValues(t *testing.T) {
	for _, row := range []struct {
		annotations []string
		want        annotation.Options
	}{
		{[]string{"n/rewrite-target=/$2", "n/use-regex=false"}, annotation.Options{Regex: true, RewriteTarget: "/$2"}},
		{[]string{"n/proxy-body-size=8M", "n/proxy-read-timeout=3600"}, annotation.Options{MaxBodyBytes: 8 << 20, ReadTimeout: time.Hour}},
		{[]string{"n/proxy-body-size=0", "n/backend-protocol=grpc"}, annotation.Options{BackendProtocol: "GRPC"}},
		{[]string{"n/whitelist-source-range=10.1.2.3/8, 192.0.2.1"},
			annotation.Options{AllowSources: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8"), netip.MustParsePrefix("192.0.2.1/32")}}},
		{[]string{"n/whitelist-source-range=0.0.0.0/0", "n/allowlist-source-range=10.0.0.0/8"},
			annotation.Options{AllowSources: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}}},
		{[]string{"n/permanent-redirect=https://a.example$request_uri", "n/permanent-redirect-code=308"},
			annotation.Options{Permanent: annotation.Redirect{URL: "https://a.example", KeepURI: true, Status: 308}}},
		{[]string{"t/router.entrypoints=web"}, annotation.Options{NoHTTPS: true}},
		{[]string{"t/router.entrypoints=web,websecure", "t/router.tls=true"}, annotation.Options{NoHTTP: true}},
		{[]string{"cert-manager.io/cluster-issuer=x", "kubernetes.io/ingress.class=nginx", "alb.ingress.kubernetes.io/scheme=internal"}, annotation.Options{}},
		{[]string{"n/proxy-request-buffering=off", "n/enable-global-auth=false", "n/canary=false", "ingress.kubernetes.io/ssl-redirect=false", "t/router.middlewares="}, annotation.Options{}},
	} {
		if got, findings := annotation.Parse(expand(row.annotations...)); !reflect.DeepEqual(got, row.want) || len(findings) > 0 {
			t.Errorf("%q: got %+v and %v, want %+v", row.annotations, got, findings, row.want)
		}
	}
}

func TestFindings(t *testing.T) {
	for pair, blocks := range map[string]bool{
		"n/auth-type=basic":                 true,
		"n/auth-secret=staff":               true,
		"n/auth-signin=https://a.example":   true,
		"n/auth-url=login":                  true,
		"n/auth-url=http://a:70000":         true,
		"n/auth-url=http://$host.example":   true,
		"n/auth-url=http://a/$cookie_b":     true,
		"n/auth-snippet=return 200;":        true,
		"n/auth-proxy-set-headers=a":        true,
		"n/auth-tls-verify-client=on":       true,
		"n/auth-tls-verify-client=yes":      true,
		"n/auth-tls-secret=a/b/c":           true,
		"n/auth-tls-match-cn=CN=till":       true,
		"n/auth-tls-match-cn=till":          true,
		"n/configuration-snippet=deny all;": true,
		"n/ssl-passthrough=true":            true,
		"n/canary=true":                     true,
		"n/whitelist-source-range=":         true,
		"n/whitelist-source-range=lan":      true,
		"n/rewrite-target=/a$request_uri":   true,
		"n/upstream-vhost=a\r\nX-Role: b":   true,
		"n/backend-protocol=FCGI":           true,
		"t/router.middlewares=a-b@file":     true,
		"t/router.tls.options=mtls@file":    true,
		"t/router.entrypoints=internal":     true,
		"ingress.kubernetes.io/auth-type=x": true,
		"haproxy.org/allow-list=10.0.0.0/8": true,

		"n/auth-url=":                             false,
		"n/auth-tls-secret=":                      false,
		"n/auth-tls-verify-depth=2":               false,
		"n/auth-tls-verify-depth=-1":              false,
		"n/auth-cache-key=$remote_user":           false,
		"n/limit-rps=5":                           false,
		"n/limit-whitelist=10.0.0.0/8":            false,
		"n/proxy-body-size=big":                   false,
		"n/proxy-body-size=999999999999999999g":   false,
		"n/proxy-read-timeout=-1":                 false,
		"t/router.tls.certresolver=le":            false,
		"n/app-root=/" + strings.Repeat("a", 1e4): false,
	} {
		_, findings := annotation.Parse(expand(pair))
		if len(findings) != 1 || findings[0].Blocks != blocks || findings[0].Remedy == "" {
			t.Errorf("%.60q: got %+v, want one finding with Blocks %v", pair, findings, blocks)
		}
	}
}

func TestReferenceListsTheSupportedAnnotations(t *testing.T) {
	page, err := os.ReadFile("../../../docs/reference/ingress-annotations.md")
	if err != nil {
		t.Fatal(err)
	}
	listed, prefix := map[string]bool{}, ""
	for line := range strings.Lines(string(page)) {
		if m := regexp.MustCompile("^Prefix: `(.*)`").FindStringSubmatch(line); m != nil {
			prefix = m[1]
		} else if strings.HasPrefix(line, "## ") {
			prefix = ""
		} else if cells := strings.Split(line, "|"); prefix != "" && len(cells) > 2 {
			for _, m := range regexp.MustCompile("`([^`]*)`").FindAllStringSubmatch(cells[1], -1) {
				listed[prefix+m[1]] = true
			}
		}
	}
	if got, want := slices.Sorted(maps.Keys(listed)), slices.Sorted(slices.Values(annotation.Supported())); !slices.Equal(got, want) {
		t.Errorf("the page lists\n%q\nand the code supports\n%q", got, want)
	}
}

// A value that is accepted must be safe in a header field, and a source range must never be accepted as "everybody" by omission.
func FuzzParse(f *testing.F) {
	for _, value := range []string{"", "/a/$1", "10.0.0.0/8,::1", "https://a.example:8443$request_uri", "8m", "a\nb"} {
		f.Add(value)
	}
	f.Fuzz(func(t *testing.T, value string) {
		for _, key := range annotation.Supported() {
			o, findings := annotation.Parse(map[string]string{key: value})
			texts := slices.Concat(o.Aliases, o.CORS.Origins, o.CORS.Methods, o.CORS.Headers, o.CORS.ExposeHeaders,
				[]string{o.AppRoot, o.Permanent.URL, o.Temporal.URL, o.RewriteTarget, o.ForwardedPrefix, o.UpstreamHost, o.Affinity.Cookie, o.Affinity.Path,
					o.Auth.Realm, o.Auth.URL.Host, o.Auth.URL.URI, o.Auth.SignIn, o.Auth.ReturnTo, o.ClientCert.ErrorPage})
			if strings.ContainsAny(strings.Join(texts, ""), "\r\n\x00") || o.MaxBodyBytes < 0 || o.ReadTimeout < 0 {
				t.Errorf("%s: %q gives %+v", key, value, o)
			}
			if strings.Contains(key, "/auth-") && !strings.Contains(key, "/auth-tls-") && strings.TrimSpace(value) != "" && !o.Auth.Enabled() && !blocks(findings) {
				t.Errorf("%s: %q authenticates nobody and does not block", key, value)
			}
			if strings.HasSuffix(key, "source-range") && len(o.AllowSources)+len(o.DenySources) == 0 && (len(findings) == 0 || !findings[0].Blocks) {
				t.Errorf("%s: %q restricts nothing and does not block", key, value)
			}
		}
	})
}
