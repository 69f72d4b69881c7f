package settings_test

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/internal/contract/settings"
)

func resolve(t *testing.T, text string, secret map[string]string) (settings.Resolved, []settings.Problem) {
	t.Helper()
	var spec settings.Spec
	if err := yaml.UnmarshalStrict([]byte(text), &spec); err != nil {
		t.Fatal(err)
	}
	secrets := settings.Secrets{"s": {}}
	for key, value := range secret {
		secrets["s"][key] = []byte(value)
	}
	return spec.Resolve(settings.Cluster{Domain: "cluster.local", DNS: netip.MustParseAddr("10.43.0.10")}, secrets)
}

const withAuth = "registries: {configs: {docker.io: {auth: {secretRef: {name: s}}}}}"

func TestRefusals(t *testing.T) {
	for _, row := range []struct {
		spec   string
		secret map[string]string
		want   string
	}{
		{spec: "registries: {mirrors: {a/b: {}}}", want: `spec.registries.mirrors.a/b: mirrors: "a/b" is not a registry`},
		{spec: "registries: {mirrors: {a: {endpoint: ['https://u:hunter2@m']}}}", want: "holds credentials"},
		{spec: "registries: {mirrors: {docker.io: {}, index.docker.io: {}}}", want: "are one registry"},
		{spec: "certificateAuthorities: ['-----BEGIN CERTIFICATE-----']", want: "spec.certificateAuthorities.0: is not a complete"},
		{spec: `certificateAuthorities: ["-----BEGIN PRIVATE KEY-----\nAA==\n-----END PRIVATE KEY-----"]`, want: "not a certificate"},
		{spec: "dns: {hosts: [{ip: 10.0.0.256, hostnames: [a]}]}", want: "spec.dns.hosts.0.ip"},
		{spec: `dns: {hosts: [{ip: 10.0.0.1, hostnames: ["a\n}"]}]}`, want: "is not a DNS name"},
		{spec: "dns: {forwarders: [{zone: a, servers: [10.0.0.1]}, {zone: A., servers: [10.0.0.1]}]}", want: "listed twice"},
		{spec: "dns: {forwarders: [{zone: ., servers: [/etc/passwd]}]}", want: "not the address of a DNS server"},
		{spec: "dns: {forwarders: [{zone: ., servers: [10.43.0.10]}]}", want: "would loop"},
		{spec: "dns: {forwarders: [{zone: svc.cluster.local, servers: [10.0.0.1]}]}", want: "belongs to the cluster"},
		{spec: "proxy: {url: 'http://u:hunter2@proxy'}", want: "spec.proxy.url: holds credentials"},
		{spec: "proxy: {url: 'http://proxy:99999'}", want: "is not the URL of a proxy"},
		{spec: "proxy: {url: 'http://proxy', noProxy: [10.0.0.0/33]}", want: "spec.proxy.noProxy.0"},
		{spec: "proxy: {url: 'http://proxy', secretRef: {name: other}}", want: "Secret kube-system/other does not exist"},
		{spec: "ntp: {servers: [10.0.0]}", want: "spec.ntp.servers.0"},
		{spec: "trade: {checks: [{name: a, path: /}, {name: a, path: /}]}", want: "spec.trade.checks.1.name: check a is listed twice"},
		{spec: "trade: {checks: [{name: a, path: 'https://till/?key=hunter2'}]}", want: "spec.trade.checks.0.path"},
		{spec: "trade: {checks: [{name: a, path: /, host: 'till:443'}]}", want: "is not a DNS name"},
		{spec: "trade: {checks: [{name: a, path: /, scheme: tcp}]}", want: "is not a scheme"},
		{spec: "trade: {checks: [{name: a, path: /, method: SELL}]}", want: "is not an HTTP method"},
		{spec: "trade: {checks: [{name: a, path: /, body: x}]}", want: "a GET request has no body"},
		{spec: "trade: {checks: [{name: a, path: /, headers: {host: till}}]}", want: "would be ignored"},
		{"trade: {checks: [{name: a, path: /, headersFrom: {name: s}}]}", map[string]string{"Authorization": "hunter2\n"}, "line break"},
		{withAuth, nil, "no key holds credentials"},
		{withAuth, map[string]string{"password": "hunter2"}, "but not both"},
		{withAuth, map[string]string{"username": "u", "password": "hunter2\n"}, "line break"},
		{withAuth, map[string]string{".dockerconfigjson": `{"auths": hunter2}`}, "is not Docker's"},
		{withAuth, map[string]string{".dockerconfigjson": `{"auths": {"other": {"auth": "hunter2"}}}`}, "no entry for docker.io"},
		{"registries: {configs: {a: {tls: {secretRef: {name: s}}}}}", map[string]string{"tls.key": "hunter2"}, "with its key"},
	} {
		_, problems := resolve(t, row.spec, row.secret)
		if len(problems) != 1 || !strings.Contains(problems[0].String(), row.want) || problems[0].Remedy == "" ||
			strings.Contains(fmt.Sprintf("%#v", problems), "hunter2") {
			t.Errorf("%s: %#v, want %q", row.spec, problems, row.want)
		}
	}
}

func TestOnlyNeededCredentialsArePublished(t *testing.T) {
	r, problems := resolve(t, withAuth, map[string]string{
		".dockerconfigjson": `{"auths": {"https://index.docker.io/v1/": {"username": "u", "password": "p", "auth": "dTpw"}, "other": {"auth": "hunter2"}}}`,
		"unrelated":         "hunter2",
	})
	data, err := settings.Document{Accepted: r}.Encode()
	if err != nil || len(problems) > 0 || strings.Contains(string(data), "hunter2") {
		t.Fatal(string(data), problems, err)
	}
	if d, err := settings.Decode(data); err != nil || d.Accepted.RegistryAuth["docker.io"].Auth != "dTpw" {
		t.Error(string(data), err)
	}
}

func TestTradeCheckRequest(t *testing.T) {
	r, problems := resolve(t, "trade: {checks: [{name: a, scheme: HTTP, host: till.example, port: 8080, method: post, path: '/a%2Fb?c=1', headersFrom: {name: s}}]}",
		map[string]string{"Authorization": "Bearer t"})
	c := r.Spec.Trade.Checks[0]
	if u := c.URL(); len(problems) > 0 || c.HTTPMethod()+" "+u.String() != "POST http://till.example:8080/a%2Fb?c=1" || r.CheckHeaders["a"]["Authorization"] != "Bearer t" {
		t.Error(c.HTTPMethod(), u.String(), problems)
	}
}

// Nodes keep this on disk, and read it after an upgrade without asking a server.
func TestFormat1(t *testing.T) {
	const stored = `{"format":1,"accepted":{"spec":{"proxy":{"url":"http://proxy:3128"},"ntp":{"servers":["a"]}},` +
		`"registryAuth":{"r":{"identitytoken":"t"}},"registryTLS":{"r":{"ca":"c"}},"proxyAuth":{"username":"u","password":"p@ss/"}},` +
		`"coreDNS":{"a.server":"x"},"nodes":["10.0.0.1"],"refused":[{"text":"t","remedy":"r"}]}`
	d, err := settings.Decode([]byte(stored))
	if again, _ := d.Encode(); err != nil || string(again) != stored || d.Accepted.ProxyURL() != "http://u:p%40ss%2F@proxy:3128" {
		t.Error(string(again), err)
	}
	if _, err := settings.Decode([]byte(`{"format":2}`)); err == nil {
		t.Error("a newer format is read")
	}
}

func FuzzResolve(f *testing.F) {
	f.Add(`{"registries":{"configs":{"a":{"auth":{"secretRef":{"name":"s"}}}}},"proxy":{"url":"http://a:1"}}`, `{"auths":{"a":{"auth":"dTpw"}}}`)
	f.Add(`{"trade":{"checks":[{"name":"a","path":"//b?c","host":"d","port":1,"headers":{"e":"f"},"headersFrom":{"name":"s"}}]}}`, "g")
	f.Add(`{"networks":[{"name":"a","subnet":"10.20.0.0/24","virtualIPs":["10.20.0.9"],"namespaces":["b"]}]}`, "")
	f.Fuzz(func(t *testing.T, text, secret string) {
		var spec settings.Spec
		if json.Unmarshal([]byte(text), &spec) != nil {
			return
		}
		r, problems := spec.Resolve(settings.Cluster{}, settings.Secrets{"s": {".dockerconfigjson": []byte(secret), "ca.crt": []byte(secret)}})
		if len(problems) == 0 && (spec.Proxy == nil) != (r.ProxyURL() == "") {
			t.Errorf("proxy %v is accepted and not used", spec.Proxy)
		}
	})
}
