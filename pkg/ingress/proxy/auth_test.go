package proxy_test

import (
	"cmp"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/contract/annotation"
	"github.com/atollhq/atoll/pkg/ingress/route"
)

func login(credentials string) string {
	return "Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte(credentials))
}

// serveToStaff applies rules with the list "staff", in which ann has the password "secret".
func (f *fixture) serveToStaff(rules ...route.Rule) *fixture {
	f.t.Helper()
	users := map[string]map[string]string{"staff": {"ann": "{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ="}}
	if problems := f.apply(route.Listener{Users: users, Hosts: []route.VirtualHost{{Rules: rules}}}); problems != nil {
		f.t.Fatal(problems)
	}
	return f
}

// authService answers with the status in the header Want, by default 200, and describes the request in Seen.
func authService(t *testing.T) *route.ExternalAuth {
	endpoint := server(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		h := r.Header
		w.Header().Set("Seen", fmt.Sprintln(r.Method, r.Host, r.RequestURI, len(body), h["X-Original-Method"], h["X-Original-Url"],
			h["X-Auth-Request-Redirect"], h["X-Real-Ip"], h["Cookie"], h["X-Forwarded-Uri"], h["Upgrade"]))
		w.Header().Set("X-User", "ann")
		w.Header().Set("Set-Cookie", "session=new")
		w.Header().Set("Www-Authenticate", "Bearer")
		status, _ := strconv.Atoi(cmp.Or(h.Get("Want"), "200"))
		w.WriteHeader(status)
	})
	return &route.ExternalAuth{Service: to(endpoint)[0], Method: "GET", Host: "login", URI: "/check", ReturnTo: "$request_uri",
		Headers: []string{"seen", "X-User", "X-Role"}}
}

func TestPasswords(t *testing.T) {
	rule := route.Rule{Auth: &route.Auth{Basic: &route.BasicAuth{Realm: `The "office"`, Users: "staff"}}, Backends: to(echo(t, "app"))}
	f := newFixture(t).serveToStaff(rule)
	got := f.get("/", login("ann:secret"))
	equal(t, "the right password", got.String(), "200 app /")
	equal(t, "what the pod learns of it", got.Header.Get("Got-Authorization"), "")
	for _, header := range []string{"A: b", login("ann:"), login("ann:Secret"), login("bob:secret"), login(":"), "Authorization: Basic ?"} {
		got := f.get("/", header)
		equal(t, header, fmt.Sprint(got.StatusCode, got.Header["Www-Authenticate"]), `401 [Basic realm="The \"office\""]`)
	}
	equal(t, "without the list", f.serve(rule).get("/", login("ann:secret")).StatusCode, 401)

	full := newFixture(t)
	full.Limits.PasswordChecks = 0
	equal(t, "a full queue", full.serveToStaff(rule).get("/", login("ann:secret")).StatusCode, 503)
}

func TestAuthService(t *testing.T) {
	service := authService(t)
	f := newFixture(t).serve(route.Rule{Auth: &route.Auth{External: service}, Backends: to(echo(t, "app"))})
	got := f.dial().send("POST /x/../pay?a=b HTTP/1.1\r\nHost: Shop.example.:81\r\nContent-Length: 4\r\nCookie: session=old\r\n" +
		"X-User: bob\r\nX_User: bob\r\nX-Role: admin\r\nConnection: X-User\r\nUpgrade: websocket\r\n" +
		"X-Original-Url: /public\r\nX-Forwarded-Uri: /public\r\nX-Real-Ip: 192.0.2.1\r\n\r\nsale").receive()
	equal(t, "the answer", got.String(), "200 app /pay?a=bsale")
	equal(t, "the question", got.Header.Get("Got-Seen"),
		"GET login /check 0 [POST] [http://shop.example:81/pay?a=b] [/pay?a=b] [127.0.0.1] [session=old] [] []")
	equal(t, "the identity", fmt.Sprint(got.Header["Got-X-User"], got.Header["Got-X_user"], got.Header["Got-X-Role"]), "[ann] [] []")
	for status, want := range map[string]string{
		"202": "200 [session=new] []", "401": "401 [] [Bearer]", "403": "403 [] []", "302": "500 [] []", "404": "500 [] []", "503": "500 [] []",
	} {
		got := f.get("/", "Want: "+status)
		equal(t, status, fmt.Sprint(got.StatusCode, got.Header["Set-Cookie"], got.Header["Www-Authenticate"]), want)
	}

	signIn := *service
	signIn.SignIn, signIn.AlwaysSetCookie = "/"+strings.Join(annotation.Variables(), ","), true
	f.serve(route.Rule{Auth: &route.Auth{External: &signIn}})
	equal(t, "the variables", f.get("/a?$host", "Want: 401").Header.Get("Location"),
		"/shop.example,shop.example,shop.example,http,http,/a?$host,%2Fa%3F%24host,GET,127.0.0.1")
	equal(t, "the cookie of a refusal", f.get("/", "Want: 403").Header.Get("Set-Cookie"), "session=new")
}

func TestAuthServiceFailures(t *testing.T) {
	good := authService(t)
	broken := server(t, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	silent := server(t, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	secure := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer secure.Close()
	overTLS := to(netip.MustParseAddrPort(secure.Listener.Addr().String()))
	ca := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw}))
	for name, row := range map[string]struct {
		service        []route.Backend
		serverName, ca string
		timeout        time.Duration
		want           int
	}{
		"no pod":             {service: to(), want: 500},
		"a broken pod":       {service: to(broken), want: 500},
		"one of two broken":  {service: to(broken, good.Service.Endpoints[0]), want: 200},
		"a silent pod":       {service: to(silent), timeout: 50 * time.Millisecond, want: 500},
		"a trusted CA":       {service: overTLS, serverName: "example.com", ca: ca, want: 200},
		"an unknown CA":      {service: overTLS, serverName: "example.com", want: 500},
		"another host's key": {service: overTLS, serverName: "login.test", ca: ca, want: 500},
	} {
		spec, f := *good, newFixture(t)
		spec.Service, spec.ServerName, spec.CAPEM, spec.Verify = row.service[0], row.serverName, row.ca, true
		f.Limits.AuthTimeout = cmp.Or(row.timeout, patience)
		f.serve(route.Rule{Auth: &route.Auth{External: &spec}, Backends: to(echo(t, "app"))})
		for range 2 {
			equal(t, name, f.get("/").StatusCode, row.want)
		}
	}
}

func TestCombinedChecks(t *testing.T) {
	f, service, app := newFixture(t), authService(t), to(echo(t, "app"))
	for bits := range 32 {
		either, denied, near, password, session := bits&1 != 0, bits&2 != 0, bits&4 != 0, bits&8 != 0, bits&16 != 0
		ranges := map[bool][]netip.Prefix{true: {netip.MustParsePrefix("127.0.0.0/8")}, false: {netip.MustParsePrefix("10.0.0.0/8")}}
		f.serveToStaff(route.Rule{AllowSources: ranges[near], DenySources: ranges[denied], Backends: app,
			Auth: &route.Auth{Basic: &route.BasicAuth{Users: "staff"}, External: service, Any: either}})
		got := f.get("/", "X-Role: admin", login(map[bool]string{true: "ann:secret", false: "ann:x"}[password]),
			map[bool]string{true: "Want: 200", false: "Want: 401"}[session])
		name := fmt.Sprintf("any %v, denied %v, near %v, password %v, session %v", either, denied, near, password, session)
		equal(t, name, got.StatusCode == http.StatusOK, !denied && ((near && password && session) || (either && (near || password || session))))
		equal(t, name+": the client's own role", got.Header.Get("Got-X-Role"), "")
	}
}
