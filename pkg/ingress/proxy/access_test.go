package proxy_test

import (
	"testing"

	"github.com/atollhq/atoll/pkg/ingress/accesslog"
	"github.com/atollhq/atoll/pkg/ingress/route"
)

func TestAccessLog(t *testing.T) {
	f, app, entries := newFixture(t), echo(t, "app"), make(chan accesslog.Entry, 10)
	f.AccessLog = func(e accesslog.Entry) { entries <- e }
	f.serveToStaff(says("quiet", path(route.PathExact, "/")),
		route.Rule{Name: "office", AccessLog: true, Auth: &route.Auth{Basic: &route.BasicAuth{Users: "staff"}}, Backends: to(app)})
	f.get("/")
	for credentials, want := range map[string]accesslog.Entry{
		"ann:secret": {User: "ann", Status: 200, Endpoint: app.String()},
		"ann:wrong":  {User: "ann", Status: 401},
		"secret:ann": {Status: 401},
	} {
		want.Bytes = int64(len(f.get("/a%2Fb?token=x", login(credentials)).text))
		want.Client, want.Method, want.Host, want.Path, want.Rule = "127.0.0.1", "GET", "shop.example", "/a%2Fb", "office"
		got := <-entries
		want.Time, want.Seconds = got.Time, got.Seconds
		equal(t, credentials, got, want)
	}
}
