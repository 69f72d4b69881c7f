package controller_test

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func opaqueSecret(name, key, value string) string {
	return fmt.Sprintf(`{apiVersion: v1, kind: Secret, metadata: {name: %s}, data: {%s: %q}}`, name, key, base64.StdEncoding.EncodeToString([]byte(value)))
}

func TestBasicAuthentication(t *testing.T) {
	r := newRig(t)
	r.echo("app")
	hash := func(password string) string {
		hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
		must(t, err)
		return string(hash)
	}
	const basic = "n/auth-type: basic, n/auth-secret: "
	staff := opaqueSecret("staff", "auth", "ann:"+hash("one")+"\nbob:plain-text\n")
	r.apply(staff, opaqueSecret("map", "cy", hash("two")+"\n"), opaqueSecret("database", "password", "plain-text"),
		ingress("open", "", "", "a.test Prefix / app"),
		ingress("office", basic+"staff", "", "a.test Prefix /office app", "a.test Exact /.well-known/acme-challenge/x app"),
		ingress("default", basic+`staff, n/force-ssl-redirect: "true"`, "defaultBackend: {service: {name: app, port: {number: 80}}}", "b.test Exact /x app"),
		ingress("map", basic+"shop/map, n/auth-secret-type: auth-map", "", "a.test Prefix /map app"),
		ingress("near", basic+"staff, n/satisfy: any, n/allowlist-source-range: 127.0.0.1", "", "a.test Prefix /near app"),
		ingress("far", basic+"staff, n/satisfy: any, n/allowlist-source-range: 10.0.0.0/8", "", "a.test Prefix /far app"),
		ingress("both", basic+"staff, n/allowlist-source-range: 10.0.0.0/8", "", "a.test Prefix /both app"))
	r.answers("http://a.test/", "app /", "http://a.test/office", "401", "https://ann:one@a.test/office", "app /office",
		"http://ann:two@a.test/office", "401", "http://bob:plain-text@a.test/office", "401", "http://cy:one@a.test/office", "401",
		"http://a.test/.well-known/acme-challenge/x", "app /.well-known/acme-challenge/x",
		"http://b.test/", "308 https://b.test/", "https://b.test/", "401", "https://ann:one@b.test/", "app /",
		"http://cy:two@a.test/map", "app /map", "http://ann:one@a.test/map", "401",
		"http://a.test/near", "app /near", "http://a.test/far", "401", "http://ann:one@a.test/far", "app /far", "http://ann:one@a.test/both", "403")
	r.hasAddresses("office", nodeAndVIP)
	r.hasEvent("office", "UserIgnored", "line 2 has an unsupported")

	for name, row := range map[string]struct{ annotations, problem string }{
		"missing": {basic + "nobody", "the Secret shop/nobody does not exist"},
		"no-key":  {basic + "map", "has no key auth"},
		"no-hash": {basic + "database, n/auth-secret-type: auth-map", "line 1 has an unsupported"},
		"foreign": {basic + "other/staff", "is in another namespace"},
		"digest":  {"n/auth-type: digest, n/auth-secret: staff", "use basic"},
		"half":    {"n/auth-secret: staff", "protects nothing without"},
	} {
		r.apply(ingress(name, row.annotations, "", "a.test Prefix /"+name+" app"))
		r.hasEvent(name, "NotServed", row.problem)
		r.answers("http://ann:one@a.test/"+name, "503")
		r.hasAddresses(name, "")
	}
	copies, err := r.api.CoreV1().Secrets("atoll-ingress").List(t.Context(), metav1.ListOptions{})
	must(t, err)
	for _, s := range copies.Items {
		if strings.Contains(fmt.Sprintf("%s", s.Data), "plain-text") {
			t.Errorf("the nodes can read more than hashes in the Secret for %v", s.Annotations)
		}
	}

	r.apply(opaqueSecret("staff", "auth", "ann:"+hash("new")))
	r.answers("http://ann:one@a.test/office", "401", "http://ann:new@a.test/office", "app /office")
	r.delete(staff)
	r.answers("http://ann:new@a.test/office", "503")
	r.hasAddresses("office", "")
	r.eventually("the copy for other nodes", func() error {
		copies, err := r.api.CoreV1().Secrets("atoll-ingress").List(t.Context(), metav1.ListOptions{})
		for _, s := range copies.Items {
			if strings.Contains(string(s.Data["auth"]), "ann:") {
				return fmt.Errorf("%s still lists the user", s.Name)
			}
		}
		return err
	})
}

func TestExternalAuthentication(t *testing.T) {
	r := newRig(t)
	r.echo("app")
	handler := http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if user, _, _ := req.BasicAuth(); user != "ann" || req.URL.Path != "/oauth2/auth" {
			w.WriteHeader(http.StatusUnauthorized)
		}
	})
	for name, server := range map[string]*httptest.Server{"login": httptest.NewServer(handler), "tls": httptest.NewTLSServer(handler)} {
		t.Cleanup(server.Close)
		r.service(name, "", server.Listener.Addr())
	}
	login := ingress("login", "", "", "a.test Prefix /oauth2 login")
	r.apply(login, ingress("open", "", "", "a.test Prefix / app"),
		`{apiVersion: v1, kind: Service, metadata: {name: away}, spec: {type: ExternalName, externalName: tls.shop.svc}}`)
	for name, annotations := range map[string]string{
		"service":   `"http://login.shop.svc.cluster.local/oauth2/auth", n/auth-signin: "https://id.test/?a=b", n/auth-signin-redirect-param: back`,
		"own":       `"https://$host/oauth2/auth", n/auth-signin: "https://$host/oauth2/start?rd=$escaped_request_uri"`,
		"tls":       `"https://tls.shop.svc:80/oauth2/auth", n/auth-signin: /start`,
		"untrusted": `"https://away.shop.svc:80/oauth2/auth"`,
		"trusting":  `"https://away.shop.svc:80/oauth2/auth", n/proxy-ssl-verify: "off"`,
		"unknown":   `"http://login/oauth2/auth"`,
	} {
		r.apply(ingress(name, "n/auth-url: "+annotations, "", "a.test Prefix /"+name+" app"))
	}
	r.answers("http://ann@a.test/service", "app /service", "http://a.test/service?c=d&e", "302 https://id.test/?a=b&back=http://a.test%2Fservice%3Fc%3Dd%26e",
		"https://ann@a.test/own", "app /own", "https://a.test/own", "302 https://a.test/oauth2/start?rd=%2Fown",
		"http://ann@a.test/tls", "app /tls", "https://a.test/tls", "302 /start?rd=https://a.test%2Ftls",
		"http://ann@a.test/untrusted", "500", "http://ann@a.test/trusting", "app /trusting", "http://a.test/trusting", "401",
		"http://ann@a.test/unknown", "503")
	r.hasAddresses("own", nodeAndVIP)
	r.hasEvent("unknown", "NotServed", "the host login cannot be resolved")

	// The app now gets /oauth2/auth, and answers 200 to everybody.
	r.delete(login)
	r.answers("https://a.test/oauth2/auth", "app /oauth2/auth", "https://a.test/own", "503")
	r.hasEvent("own", "NotServed", "auth-url needs an Ingress that serves /oauth2/auth")
	r.hasAddresses("own", "")
}
