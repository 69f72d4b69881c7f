package proxy_test

import (
	"testing"

	"github.com/atollhq/atoll/pkg/ingress/route"
)

func TestEncodedSlashesStay(t *testing.T) {
	app := to(echo(t, "app"))
	f := newFixture(t).serve(
		route.Rule{Match: path(route.PathRegex, "/admin(/|$)(.*)"), RewritePath: &route.PathRewrite{Type: route.RewriteRegex, Value: "/$2"}, Backends: app},
		route.Rule{Match: path(route.PathPrefix, "/old"), RewritePath: &route.PathRewrite{Type: route.RewritePrefix, Value: "/n|w"}, Backends: app},
		route.Rule{Match: path(route.PathPrefix, "/moved"), Redirect: &route.Redirect{Status: 308, Scheme: "https"}},
		route.Rule{Backends: app})
	for sent, want := range map[string]string{
		"/files/a%2Fb/x":          "/files/a%2Fb/x",
		"/files/a%2Fb/x|y":        "/files/a%2Fb/x%7Cy",
		"/files/a%2fb/^{ü":        "/files/a%2fb/%5E%7B%C3%BC",
		"/files/a%3Bb/|":          "/files/a%3Bb/%7C",
		"/files/x/../a%2Fb/.":     "/files/a%2Fb/",
		"/admin/a%2Fb/c":          "/a%2Fb/c",
		"/admin/a%2Fb//c":         "/a%2Fb/c",
		"//admin//a%2Fb|":         "/a%2Fb%7C",
		"/admin/queues/%2F/sales": "/queues/%2F/sales",
		"/admin/vhosts/%2F":       "/vhosts/%2F",
		"/admin/%2Fa":             "/%2Fa",
		"/old/https:%2F%2Fa":      "/n%7Cw/https:%2F%2Fa",
	} {
		equal(t, sent, f.get(sent).text, "app "+want)
	}
	equal(t, "redirect", f.get("/moved/a%2Fb|").Header.Get("Location"), "https://shop.example/moved/a%2Fb%7C")
}
