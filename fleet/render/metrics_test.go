package render_test

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render"
)

func TestMetricRules(t *testing.T) {
	const pod = "{apiVersion: v1, kind: Pod, metadata: {name: till, labels: {app: till}}, spec: {containers: [{name: till, image: 'till:1', " +
		"ports: [{name: http, containerPort: 8080}]}]}}"
	const ratio = `ratio: {bad: 'sales_total{result="refused"}', total: sales_total, max: 5%}`
	const app = "strategy: {waves: [{count: 1}]}\nhealth:\n- name: sales\n  metrics:\n    pods: app=till\n    port: 8080\n    " + ratio + "\n"
	sites := []render.Site{{Name: "new", Capability: new(wire.CapabilityRuns)}, {Name: "old", Capability: new(wire.CapabilityDevices)}}
	for _, row := range [][]string{ // from, to, and what the push says
		{"", "", "!refused", "!rule sales", "app till stays as it is on 1 site (old): the site needs an upgrade"},
		{"8080", "http", "!refused", "!rule sales"},
		{"8080", "metrics", "!refused", "names the port metrics, which Pod till does not have"},
		{"port: 8080", "port: 8080\n    namespace: shop", "!refused", "looks in namespace shop"},
		{`"refused"`, `"5.."`, "!refused", `compares the label result with the plain text "5.."`},
		{`="refused"`, `=~"5.."`, "!refused", "!rule sales"},
		{ratio, "quantile: {histogram: sale_seconds, q: 95%, max: 0.5}", "!refused"},
		{"waves: [{count: 1}]", "atOnce: 5", "!refused", "rule sales cannot halt a release: the strategy has no waves"},
		{"app=till", "app=til", "!refused", "selects no pod template of the app with app=til"},
		{"app=till", "{app: till}", "refused", "is not a label selector"},
		{"8080", "80800", "refused", "from 1 to 65535"},
		{"5%", "5", "refused", "write it as 5% or 0.05"},
		{"total: sales_total", "total: 'rate(sales_total[5m])'", "refused", "the site computes rates and sums"},
		{ratio, "period: 1s", "refused", "needs exactly one of ratio and quantile", "from 10s"},
		{ratio, "quantile: {histogram: sale_seconds_bucket, q: 95, max: 500ms}", "leave out _bucket", "0.95 or 95%", "0.5 for 500ms"},
		{"}]}\nhealth:\n- name: sales\n  metrics:", "}], rollback: hold}\nhealth:\n- name: sales\n  metrics:\n    onBreach: rollback", "contradicts"},
	} {
		files := repoOf("till/app.yaml", strings.Replace(app, row[0], row[1], 1), "till/pod.yaml", pod)
		expectText(t, row[1], outcomeOf(files, sites, render.Index{}), row[2:]...)
	}
	before := mustRender(t, repoOf("till/app.yaml", app, "till/pod.yaml", pod), sites, render.Index{}).Index()
	for text, want := range map[string]string{
		app:                                  "!health rule",
		strings.Replace(app, "5%", "99%", 1): "app till changes its health rule sales",
		"strategy: {}\n":                     "app till loses its health rule sales",
	} {
		expectText(t, want, outcomeOf(repoOf("till/app.yaml", text, "till/pod.yaml", pod), sites, before), want)
	}
}

func TestMetricRulesOnTheIngress(t *testing.T) {
	const ingress = "{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: till}, spec: {rules: [{http: {paths: " +
		"[{path: /sales/, pathType: Prefix, backend: {service: {name: till, port: {number: 80}}}}]}}]}}"
	const ratio = "ratio: {max: 5%}"
	const app = "health:\n- name: errors\n  metrics:\n    onBreach: rollback\n    ingress: till\n    " + ratio + "\n"
	sites := []render.Site{{Name: "new"}, {Name: "old", Capability: new(wire.OldestCapability)}, {Name: "k3s", Adopted: true}}
	for _, row := range [][]string{ // from, to, and what the push says
		{"", "", "!refused", "!rule errors names", "on 1 site (old): the site needs an upgrade", "rule errors needs atoll's ingress"},
		{ratio, "path: /sales\n    " + ratio, "!refused", "!rule errors names"},
		{ratio, "path: /sale\n    " + ratio, "!refused", "names the path /sale, which Ingress till does not have"},
		{"till", "til", "!refused", "names no Ingress or route of the app in namespace default"},
		{"till", "shop/till", "refused", "without its namespace"},
		{ratio, "port: 80\n    " + ratio, "refused", "does not go with ingress"},
		{"{max", `{bad: 'atoll_ingress_requests_total{status=~"5xx|timeout"}', max`, "!refused"},
		{"{max", `{bad: 'atoll_ingress_requests_total{status="500"}', max`, "refused", "matches no status"},
		{"{max", `{bad: 'atoll_ingress_requests_total{namespace="other"}', max`, "refused", "cannot select by the label namespace"},
		{"{max", "{bad: errors_total, max", "refused", "is not a metric of the ingress"},
		{ratio, "quantile: {q: 0.95, max: 0.5}", "!refused"},
		{ratio, "quantile: {q: 0.95, max: 500}", "refused", "highest bucket of 10 seconds"},
	} {
		files := repoOf("till/app.yaml", strings.Replace(app, row[0], row[1], 1), "till/ingress.yaml", ingress)
		expectText(t, row[1], outcomeOf(files, sites, render.Index{}), row[2:]...)
	}
}
