package worker

import (
	"fmt"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/agent/probation"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/settings"
)

func TestRoles(t *testing.T) {
	const (
		workload = `{apiVersion: apps/v1, kind: Deployment, spec: {template: {metadata: {labels: {atoll.dev/needed-to-trade: %q}}}}},`
		service  = `{apiVersion: v1, kind: Service, metadata: {name: %s}, spec: {type: %s, ports: [{port: 8443}]}}`
		ingress  = `{apiVersion: networking.k8s.io/v1, kind: Ingress,
  spec: {rules: [{host: %q, http: {paths: [{path: %s, backend: {service: {name: %s}}}]}}]}}`
		httpRoute = `{apiVersion: gateway.networking.k8s.io/v1, kind: HTTPRoute,
  spec: {hostnames: ["*.pay.example"], rules: [{backendRefs: [{name: card}]}]}}`
	)
	apps := map[string]struct {
		objects, dependsOn string
		want               probation.Role
	}{
		"labelled":   {fmt.Sprintf(workload+workload, "false", "true"), "", probation.Needed},
		"signage":    {fmt.Sprintf(workload, "false"), "db", probation.Unneeded},
		"mixed":      {fmt.Sprintf(workload+workload, "false", ""), "", probation.Unknown},
		"routes":     {fmt.Sprintf(ingress, "till.example", "/sale", "till"), "", probation.Needed},
		"till":       {fmt.Sprintf(service, "till", "ClusterIP"), "db", probation.Needed},
		"db":         {"", "storage", probation.Needed},
		"storage":    {"", "db", probation.Needed},
		"any-host":   {fmt.Sprintf(ingress, "", "/", "web"), "", probation.Unknown},
		"short-path": {fmt.Sprintf(ingress, "till.example", "/", "web"), "", probation.Unknown},
		"web":        {fmt.Sprintf(service, "web", "ClusterIP"), "", probation.Unknown},
		"scales":     {fmt.Sprintf(service, "scales", "LoadBalancer"), "", probation.Needed},
		"gateway":    {httpRoute, "", probation.Needed},
		"card":       {fmt.Sprintf(service, "card", "ClusterIP"), "", probation.Needed},
	}
	r, active := newRoles(), map[string]wire.App{}
	r.checks = []settings.TradeCheck{{Host: "till.example", Path: "/sale/0?a=b"}, {Port: 8443, Path: "/"}, {Host: "a.pay.example", Path: "/"}}
	for name, app := range apps {
		b := wire.Bundle{DependsOn: []string{app.dependsOn}}
		if err := yaml.Unmarshal([]byte("["+app.objects+"]"), &b.Objects); err != nil {
			t.Fatal(err)
		}
		r.note(name, profileOf(&b, nil))
		active[name] = wire.App{}
	}
	for name, app := range apps {
		if got := r.of(name, active); got != app.want {
			t.Errorf("%s has the role %d, want %d", name, got, app.want)
		}
	}
	delete(active, "scales")
	r.note("routes", profile{})
	if r.of("scales", active) != probation.Needed || r.of("routes", active) != probation.Needed {
		t.Error("a change that takes away what answers a check does not count as needed")
	}
}
