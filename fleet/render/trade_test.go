package render_test

import (
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render"
)

func TestTradeChecksInThePlan(t *testing.T) {
	for name, row := range map[string]struct {
		trade string
		level int
		want  string
	}{
		"a check":              {"{checks: [{name: sale, scheme: HTTPS, method: post, path: /sale/0}]}", wire.Capability, "!refused"},
		"an old site":          {"{servers: 1}", wire.CapabilityTrade - 1, "the app needs capability level 8"},
		"a URL for a path":     {"{checks: [{name: sale, path: 'https://till/sale'}]}", wire.Capability, "is not the path of a URL"},
		"a field of a probe":   {"{checks: [{name: sale, path: /, httpHeaders: []}]}", wire.Capability, "httpHeaders"},
		"a check without name": {"{checks: [{path: /}]}", wire.Capability, "name"},
		"a limit":              {"{checks: [{name: sale, path: /, periodAfterChangeSeconds: 10}]}", wire.Capability, "!refused"},
		"a limit at 0.5":       {"{checks: [{name: sale, path: /, periodAfterChangeSeconds: 5}]}", wire.CapabilitySearch, "needs capability level 14"},
		"a limit too long":     {"{checks: [{name: sale, path: /, periodAfterChangeSeconds: 11}]}", wire.Capability, "periodAfterChangeSeconds"},
		"no server":            {"{servers: 0}", wire.Capability, "servers"},
	} {
		manifest := "apiVersion: atoll.dev/v1\nkind: SiteSettings\nmetadata: {name: atoll}\nspec: {trade: " + row.trade + "}\n"
		sites := []render.Site{{Name: "s", Capability: &row.level}}
		expectText(t, name, outcomeOf(repoOf("a/app.yaml", "", "a/m.yaml", manifest), sites, render.Index{}), row.want)
	}
}

func TestDoubtfulTradeChecks(t *testing.T) {
	for fields, want := range map[string]string{
		"port: 80":               "add scheme: http",
		"port: 80, scheme: http": "!warning",
		"headers: {authorization: Bearer hunter2}":                 "the header authorization looks like a secret in clear text",
		"headers: {X-Api-Key: hunter2}":                            "headersFrom",
		"headers: {Accept: text/plain}, headersFrom: {name: till}": "!warning",
	} {
		manifest := "apiVersion: atoll.dev/v1\nkind: SiteSettings\nmetadata: {name: atoll}\n" +
			"spec: {trade: {checks: [{name: sale, path: /, " + fields + "}]}}\n"
		outcome := outcomeOf(repoOf("a/app.yaml", "", "a/m.yaml", manifest), []render.Site{{Name: "s"}}, render.Index{})
		expectText(t, fields, outcome, want, "!refused", "!hunter2")
	}
}

func TestTrustedProxiesNeedANewSite(t *testing.T) {
	const manifest = "apiVersion: atoll.dev/v1\nkind: SiteSettings\nmetadata: {name: atoll}\nspec: {ingress: {trustedProxies: [192.0.2.1]}}\n"
	for level, want := range map[int]string{wire.Capability: "!refused", wire.CapabilitySearch: "needs capability level 14"} {
		sites := []render.Site{{Name: "s", Capability: &level}}
		expectText(t, want, outcomeOf(repoOf("a/app.yaml", "", "a/m.yaml", manifest), sites, render.Index{}), want)
	}
}
