package render_test

import (
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render"
)

func certified(service, secret string) string {
	return "---\n{apiVersion: v1, kind: Service, spec: {ports: [{port: 443}]}, metadata: {name: " + service +
		", annotations: {atoll.dev/tls-secret: '" + secret + "'}}}\n"
}

func certificateSettings(fields string) string {
	return "---\n{apiVersion: atoll.dev/v1, kind: SiteSettings, metadata: {name: atoll}, spec: {certificates: {" + fields + "}}}\n"
}

const zoneIngress = "---\n{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: api}, spec: {rules: [{host: 'api.${site}.atoll.internal'}]}}\n"

const emptyTLSSecret = "---\n{apiVersion: v1, kind: Secret, metadata: {name: tls}}\n"

func TestCertificatesAtThePush(t *testing.T) {
	till, optIn := certified("till", "tls"), certificateSettings("issuer: hub")
	oslo, older := render.Site{Name: "oslo"}, render.Site{Name: "oslo", Capability: new(wire.CapabilityCertificates - 1)}
	for name, row := range map[string]struct {
		manifests string
		site      render.Site
		want      []string
	}{
		"opted in":             {till + optIn, oslo, []string{"!refused", "!certificate"}},
		"by a variable":        {till + certificateSettings("issuer: '${issuer}'"), oslo, []string{"!refused", "!certificate"}},
		"no settings":          {till, oslo, []string{"!refused", "gets no certificate at site oslo", "issuer to hub"}},
		"opted out":            {till + certificateSettings("issuer: none"), oslo, []string{"!refused", "has not opted in"}},
		"a host, opted in":     {zoneIngress + optIn, oslo, []string{"!refused", "!hub's root"}},
		"a host, opted out":    {zoneIngress + certificateSettings("issuer: none"), oslo, []string{"!refused", "hub's root"}},
		"a dot":                {till + optIn, render.Site{Name: "east.oslo"}, []string{"!refused", "has a dot"}},
		"a bad issuer":         {certificateSettings("issuer: acme"), oslo, []string{"refused", "write hub or none"}},
		"a bad root":           {certificateSettings("roots: [x]"), oslo, []string{"refused", "PEM"}},
		"a bad name":           {certified("till", "Till_TLS"), oslo, []string{"refused", "not a valid name"}},
		"no name":              {certified("till", ""), oslo, []string{"refused", "not a valid name"}},
		"two Services":         {till + certified("web", "tls"), oslo, []string{"refused", "same Secret as Service"}},
		"a Secret in Git":      {till + emptyTLSSecret, oslo, []string{"refused", "same Secret as Secret"}},
		"another kind":         {configWith("a, annotations: {atoll.dev/tls-secret: a}", "a"), oslo, []string{"!refused", "no effect on a ConfigMap"}},
		"an older site":        {till, older, []string{"needs an upgrade"}},
		"settings, older site": {optIn, older, []string{"needs an upgrade"}},
		"an adopted cluster":   {till, render.Site{Name: "oslo", Adopted: true}, []string{"a certificate from atoll"}},
	} {
		files := oneApp("variables: {issuer: {type: string, default: hub}}\n", row.manifests)
		expectText(t, name, outcomeOf(files, []render.Site{row.site}, render.Index{}), row.want...)
	}
}

func TestPlanKnowsTheSecretsOfCertificates(t *testing.T) {
	sites, rest := []render.Site{{Name: "oslo"}}, certificateSettings("issuer: hub")+tillWith("envFrom: [{secretRef: {name: tls}}],")
	for name, row := range map[string]struct{ before, after, want string }{
		"from Git to the annotation": {emptyTLSSecret, certified("till", "tls"), "!cannot start"},
		"a renamed Service":          {certified("till", "tls"), certified("web", "tls"), "!cannot start"},
		"a renamed Secret":           {certified("till", "tls"), certified("till", "new"), "deletes Secret default/tls, without which"},
		"a deleted Service":          {certified("till", "tls"), "", "deletes Secret default/tls, without which"},
	} {
		before := mustRender(t, oneApp("", rest+row.before), sites, render.Index{})
		expectText(t, name, outcomeOf(oneApp("", rest+row.after), sites, before.Index()), "!refused", row.want)
	}
}
