package render_test

import (
	"testing"

	"github.com/atollhq/atoll/fleet/render"
)

func TestSiteSettingsAreChecked(t *testing.T) {
	const settings = "apiVersion: atoll.dev/v1\nkind: SiteSettings\nmetadata: {name: atoll}\nspec:\n  "
	const custom = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: coredns-custom, namespace: kube-system}\ndata:\n  "
	for _, row := range []struct{ manifest, want, outcome string }{
		{settings + "registries: {configs: {'r:5000': {auth: {secretRef: {name: r}}}}}", "!warning", "!refused"},
		{settings + "dns: {hosts: [{ip: '${printer}', hostnames: [printer]}]}", "!warning", "!refused"},
		{settings + "registries: {configs: {r: {auth: {secretRef: {name: r}, username: u}}}}", "username", "refused"},
		{settings + "proxy: {url: 'socks5://proxy'}", "must be like http://", "refused"},
		{settings + "dns: {hosts: [{ip: 10.0.0.1, hostnames: ['*.a']}]}", "a wildcard needs", "refused"},
		{settings + "dns: {forwarders: [{zone: a, servers: [dns.a]}]}", "not a name", "refused"},
		{settings + "{dns: {forwarders: [{zone: ., servers: ['[::1]:53', '10.0.0.1:5353']}]}, ntp: {servers: [a.b]}, " +
			"registries: {mirrors: {'*': {endpoint: ['https://m:5000/v2/p']}}}, proxy: {url: 'http://p:1', noProxy: [.a]}}", "!warning", "!refused"},
		{settings + "certificateAuthorities: ['-----BEGIN CERTIFICATE-----']", "not a complete PEM", "refused"},
		{settings + "ntp: {servers: ['${ntp}']}", `"10.0.0" is not a host (with the variables of site one)`, "refused"},
		{settings + "profile: cis", "write hardened or default", "refused"},
		{custom + "a.override: log", "!warning", "!refused"},
		{custom + "a.override: etcd", `no CoreDNS plugin "etcd"`, "!refused"},
	} {
		files := repoOf("a/m.yaml", row.manifest+"\n",
			"a/app.yaml", "variables:\n  printer: {type: string, required: true}\n  ntp: {type: string, required: true}\n",
			"sites/one.yaml", "site: one\nvariables: {printer: 10.0.0.5, ntp: 10.0.0}\n")
		expectText(t, row.manifest, outcomeOf(files, nil, render.Index{}), row.want, row.outcome)
	}
}

func TestProfileIsHeldBackFromOlderSites(t *testing.T) {
	files := repoOf("a/app.yaml", "", "a/m.yaml", "apiVersion: atoll.dev/v1\nkind: SiteSettings\nmetadata: {name: atoll}\nspec: {profile: hardened}\n")
	for level, want := range map[int]string{12: "needs an upgrade", 13: "!needs an upgrade"} {
		expect(t, mustRender(t, files, []render.Site{{Name: "oslo", Capability: &level}}, render.Index{}).Plan.String(), want)
	}
}
