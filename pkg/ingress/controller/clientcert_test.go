package controller_test

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/certtest"
	"github.com/atollhq/atoll/pkg/ingress/certs"
)

const (
	mutual   = "n/auth-tls-secret: tills"
	verified = "[CN=ca CN=till-1 SUCCESS]"
	unasked  = "[]"
)

func caSecret(name string, ca *certtest.Pair, crl []byte) string {
	return fmt.Sprintf(`{apiVersion: v1, kind: Secret, metadata: {name: %s}, data: {ca.crt: %q, ca.crl: %q}}`,
		name, base64.StdEncoding.EncodeToString(ca.CertPEM), base64.StdEncoding.EncodeToString(crl))
}

// newMutualRig has the Secret tills, and the Service app, which answers with the sorted values of its ssl headers.
func newMutualRig(t *testing.T) (r *rig, ca, till *certtest.Pair) {
	r, ca = newRig(t), certtest.NewCA()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		var values []string
		for name, all := range req.Header {
			if strings.HasPrefix(name, "Ssl") {
				text, _ := url.PathUnescape(strings.Join(all, "|")) // an error shows as an empty value
				values = append(values, text)
			}
		}
		slices.Sort(values)
		if req.URL.Path == "/auth" && fmt.Sprint(values) != verified {
			w.WriteHeader(http.StatusUnauthorized)
		}
		_, _ = fmt.Fprint(w, values)
	}))
	t.Cleanup(server.Close)
	r.service("app", "", server.Listener.Addr())
	r.apply(caSecret("tills", ca, nil), ingress("open", "", "", "open.test Prefix / app"))
	r.answers("https://open.test/", unasked)
	return r, ca, certtest.Issue(ca, "till-1", x509.Certificate{})
}

// clientWith returns a client that tries to resume its sessions.
func (r *rig) clientWith(pairs ...*certtest.Pair) (*http.Client, *http.Transport) {
	client := r.client()
	transport := client.Transport.(*http.Transport)
	transport.TLSClientConfig.ClientSessionCache = tls.NewLRUClientSessionCache(0)
	for _, pair := range pairs {
		transport.TLSClientConfig.Certificates = append(transport.TLSClientConfig.Certificates, pair.TLS())
	}
	r.t.Cleanup(client.CloseIdleConnections)
	return client, transport
}

// gets waits for each pair of URL and answer. Every request claims in its headers to have a verified certificate.
func (r *rig) gets(client *http.Client, pairs ...string) {
	r.t.Helper()
	for pair := range slices.Chunk(pairs, 2) {
		request, err := http.NewRequestWithContext(r.t.Context(), http.MethodGet, pair[0], nil)
		must(r.t, err)
		request.Header = http.Header{"Ssl-Client-Verify": {"SUCCESS"}, "ssl_client_subject_dn": {"CN=boss"}, "Ssl-Client-Cert": {"x"}}
		r.eventually(pair[0], func() error {
			if got := answer(client.Do(request)); got != pair[1] {
				return fmt.Errorf("got %q, want %q", got, pair[1])
			}
			return nil
		})
	}
}

func TestClientCertificates(t *testing.T) {
	r, _, pair := newMutualRig(t)
	r.apply(ingress("strict", mutual, "", "strict.test Prefix / app")) // the site now removes clients' headers
	till, _ := r.clientWith(pair)
	nobody, _ := r.clientWith()
	stranger, _ := r.clientWith(certtest.Issue(certtest.NewCA(), "till-1", x509.Certificate{}))
	const (
		failed, page = "[CN=ca CN=till-1 FAILED:unable to verify the first certificate]", "302 https://help.test/a"
		optional     = "n/auth-tls-verify-client: optional"
	)
	for name, row := range map[string]struct{ annotations, till, nobody, stranger string }{
		"required": {`n/ssl-redirect: "false"`, verified, "400", "400"},
		"disabled": {`n/auth-tls-verify-client: "off"`, unasked, unasked, unasked},
		"optional": {optional, verified, "[NONE]", "400"},
		"no-ca":    {optional + "_no_ca", verified, "[NONE]", failed},
		"no-ca-cn": {optional + "_no_ca, n/auth-tls-match-cn: CN=till", verified, "403", "403"},
		"other-cn": {"n/auth-tls-match-cn: CN=scale", "403", "400", "400"},
		"page":     {`n/auth-tls-error-page: "https://help.test/a"`, verified, page, page},
		"pass":     {`n/auth-tls-pass-certificate-to-upstream: "true"`, "[" + string(pair.CertPEM) + " " + verified[1:], "400", "400"},
		"service":  {optional + `, n/auth-url: "http://app.shop.svc/auth"`, verified, "401", "400"},
		"any":      {`n/auth-url: "http://app.shop.svc/", n/satisfy: any, n/allowlist-source-range: 127.0.0.1`, verified, "400", "400"},
	} {
		r.apply(ingress(name, mutual+", "+row.annotations, "", name+".test Prefix / app"))
		r.hasAddresses(name, nodeAndVIP)
		for client, want := range map[*http.Client]string{till: row.till, nobody: row.nobody, stranger: row.stranger} {
			r.gets(client, "https://"+name+".test/", want)
		}
	}
	r.gets(till, "http://required.test/a", "308 https://required.test/a", "http://optional.test/", "[NONE]",
		"http://no-ca-cn.test/", "403", "https://open.test/", unasked, "http://open.test/", unasked)
	for serverName, want := range map[string]string{"open.test": "421", "optional.test": "421", "192.0.2.9": "400"} {
		client, transport := r.clientWith(pair)
		transport.TLSClientConfig.ServerName = serverName
		r.gets(client, "https://required.test/", want)
	}

	r.apply(ingress("hostless", mutual, "", "- Prefix /pay app"), ingress("narrow", "", "", "narrow.test Prefix /a app"))
	r.gets(till, "https://192.0.2.9/pay", verified, "https://narrow.test/pay", verified)
	r.gets(nobody, "https://192.0.2.9/pay", "400", "https://narrow.test/pay", "400", "https://narrow.test/a", unasked)
}

func TestChangesReachOpenConnectionsAndSessions(t *testing.T) {
	r, ca, pair := newMutualRig(t)
	r.apply(ingress("strict", mutual, "", "strict.test Prefix / app")) // the site now removes clients' headers
	var clients []*http.Client
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		for _, mode := range []string{"resumes", "HTTP/1.1", "HTTP/2"} {
			client, transport := r.clientWith(pair)
			transport.TLSClientConfig.MaxVersion = version
			transport.DisableKeepAlives, transport.ForceAttemptHTTP2 = mode == "resumes", mode == "HTTP/2"
			clients = append(clients, client)
		}
	}
	all := func(want string) {
		t.Helper()
		for _, client := range clients {
			r.gets(client, "https://open.test/", want)
		}
	}
	all(unasked)
	response, err := clients[0].Get("https://open.test/")
	if answer(response, err) != unasked || !response.TLS.DidResume {
		t.Errorf("an open host resumes no session: %v", err)
	}
	r.apply(ingress("open", mutual, "", "open.test Prefix / app"))
	all(verified)

	r.apply(caSecret("tills", ca, ca.CRL(time.Now().Add(10*time.Minute), pair)))
	r.gets(clients[0], "https://open.test/", "400")
	for i, client := range clients {
		if got := answer(client.Get("https://open.test/")); got != "400" {
			t.Errorf("the first request of client %d after the revocation got %s", i, got)
		}
	}
	due, err := certs.Expiring(t.Context(), r.api, time.Now())
	if len(due) != 2 || due[0].Name != "ca" || due[1].Name != "ca.crl" {
		t.Errorf("the CA and its CRL expire within the hour, but the site announces %v (%v)", due, err)
	}
	r.apply(caSecret("tills", ca, nil))
	all(verified)
	r.apply(caSecret("tills", ca, []byte("damaged")))
	all("503")
}

func TestClientCertificatesHoldForTheHost(t *testing.T) {
	r, ca, pair := newMutualRig(t)
	till, _ := r.clientWith(pair)
	nobody, _ := r.clientWith()
	const challenge = "/.well-known/acme-challenge/x"
	r.apply(caSecret("theirs", certtest.NewCA(), nil),
		ingress("team"+ofTeam, "n/auth-tls-secret: theirs", "", "a.test Prefix /team app", "open.test Prefix /team app"),
		ingress("broken, namespace: loyalty"+ofTeam, "n/auth-tls-secret: shop/tills", "", "open.test Prefix /broken app"),
		ingress("beside", "n/server-alias: alias.test", "defaultBackend: {service: {name: app, port: {number: 80}}}",
			"a.test Prefix /beside app", "a.test Exact "+challenge+" app", "b.test Prefix /b app"),
		ingress("check", `n/auth-tls-verify-client: "off"`, "", "a.test Prefix /check app"),
		ingress("asks", `n/auth-tls-verify-client: "off", n/auth-url: "https://$host/pay"`, "", "a.test Prefix /asks app"),
		ingress("pay", "n/auth-tls-secret: shop/tills", "", "a.test Prefix /pay app"))
	r.gets(till, "https://a.test/pay", verified, "https://a.test/beside", verified, "https://a.test/team", "400")
	r.gets(nobody, "https://a.test/beside", "400", "https://alias.test/beside", "400", "https://a.test/default", "400",
		"https://192.0.2.9/default", "400", "https://a.test/asks", "503", "https://open.test/broken", "503",
		"https://a.test/check", unasked, "http://a.test"+challenge, unasked, "https://b.test/b", unasked, "https://open.test/", unasked)
	r.hasEvent("beside", "ClientCertificateInherited", "Ingress shop/pay")

	r.delete(caSecret("tills", ca, nil))
	r.gets(till, "https://a.test/pay", "503", "https://a.test/beside", "503", "https://a.test/check", unasked)
	r.hasEvent("beside", "NotServed", "Ingress shop/pay asks for client certificates")
}

func TestUnusableClientCertificateAnnotations(t *testing.T) {
	r, _, _ := newMutualRig(t)
	r.apply(opaqueSecret("database", "password", "plain-text"))
	for name, row := range map[string]struct{ annotations, problem string }{
		"missing": {"n/auth-tls-secret: nobody", "the Secret shop/nobody does not exist"},
		"no-key":  {"n/auth-tls-secret: database", "ca.crt is missing"},
		"foreign": {"n/auth-tls-secret: other/tills", "is in another namespace"},
		"plain":   {mutual + ", t/router.entrypoints: web", "needs HTTPS"},
		"mode":    {mutual + `, n/auth-tls-verify-client: "false"`, "unusable value"},
		"pattern": {mutual + `, n/auth-tls-match-cn: "CN=(?!a)"`, "RE2"},
		"both":    {mutual + `, n/auth-tls-match-cn: CN=a, n/auth-tls-verify-client: "off"`, "contradicts"},
	} {
		r.apply(ingress(name, row.annotations, "", name+".test Prefix / app"))
		r.hasEvent(name, "NotServed", row.problem)
		r.answers("http://"+name+".test/", "503")
		r.hasAddresses(name, "")
	}
}

func TestClientHeadersPassUntilTheSiteAsksForCertificates(t *testing.T) {
	r, _, _ := newMutualRig(t)
	outerProxy, _ := r.clientWith()
	r.gets(outerProxy, "https://open.test/", "[CN=boss SUCCESS x]")
	r.apply(ingress("broken", "n/auth-tls-secret: missing", "", "broken.test Prefix / app"))
	r.gets(outerProxy, "https://open.test/", unasked, "http://open.test/", unasked)
}

func TestACRLUnderAnotherKeyIsNotIgnored(t *testing.T) {
	r, ca, pair := newMutualRig(t)
	till, _ := r.clientWith(pair)
	r.apply(ingress("pay", mutual, "", "pay.test Prefix / app"))
	r.gets(till, "https://pay.test/", verified)
	r.apply(strings.Replace(caSecret("tills", ca, ca.CRL(time.Now().Add(time.Hour), pair)), "ca.crl", "crl.pem", 1))
	r.gets(till, "https://pay.test/", "503")
}
