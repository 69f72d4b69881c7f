package render_test

import (
	"fmt"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render"
)

const paymentSettings = `apiVersion: atoll.dev/v1
kind: SiteSettings
metadata: {name: atoll}
spec:
  networks: [{name: payment, subnet: "${subnet}", virtualIPs: [10.20.0.9, 10.20.0.10], namespaces: [pos]}]
`

// balanced returns a Service for port 8443; network "-" leaves the annotation out.
func balanced(name, namespace, network, spec string) string {
	annotations := fmt.Sprintf(", annotations: {atoll.dev/network: %q}", network)
	if network == "-" {
		annotations = ""
	}
	return fmt.Sprintf("---\napiVersion: v1\nkind: Service\nmetadata: {name: %s, namespace: %s%s}\nspec: {ports: [{port: 8443}], %s}\n",
		name, namespace, annotations, spec)
}

func TestServicesOnNetworksAtThePush(t *testing.T) {
	const lb, second = "type: LoadBalancer", "type: LoadBalancer, loadBalancerIP: 10.20.0.10"
	const namespaces = "apiVersion: v1\nkind: Namespace\nmetadata: {name: pos}\n---\napiVersion: v1\nkind: Namespace\nmetadata: {name: web}\n"
	pay := balanced("pay", "pos", "payment", lb)
	for name, row := range map[string]struct {
		services, settings, subnet string
		want                       []string
	}{
		"one port on three addresses": {
			services: pay + balanced("b", "pos", "payment", second) + balanced("c", "web", "-", lb), want: []string{"!refused", "!warning"},
		},
		"one port twice at the first address": {
			services: pay + balanced("b", "pos", "payment", lb+", loadBalancerIP: 10.20.0.9"), want: []string{"refused", "at 10.20.0.9"},
		},
		"an unknown network":    {services: balanced("a", "pos", "paymnet", lb), want: []string{"refused", `no network "paymnet"`}},
		"an empty annotation":   {services: balanced("a", "pos", "", lb), want: []string{"refused", "is empty"}},
		"an unlisted namespace": {services: balanced("a", "web", "payment", lb), want: []string{"refused", "namespace web may not use"}},
		"a foreign address": {
			services: balanced("a", "pos", "payment", lb+", loadBalancerIP: 10.20.0.11"), want: []string{"refused", "not a virtual IP"},
		},
		"a NodePort":   {services: balanced("a", "pos", "payment", "type: NodePort"), want: []string{"refused", "type LoadBalancer"}},
		"a ClusterIP":  {services: balanced("a", "pos", "payment", "type: ClusterIP"), want: []string{"!refused", "type LoadBalancer"}},
		"a bad subnet": {services: pay, subnet: "10.20.0.1/24", want: []string{"is not an IPv4 subnet", "!published nowhere"}},
		"no settings":  {services: pay, settings: "-", want: []string{"!refused", "no app of the site has SiteSettings"}},
		"no settings, one port twice": {
			services: pay + balanced("b", "pos", "payment", lb), settings: "-", want: []string{"refused", "at network payment"},
		},
	} {
		if row.subnet == "" {
			row.subnet = "10.20.0.0/24"
		}
		manifests := namespaces + row.services
		if row.settings == "" {
			manifests += "---\n" + paymentSettings
		}
		files := repoOf("a/app.yaml", "variables: {subnet: {type: string, default: "+row.subnet+"}}\n", "a/m.yaml", manifests)
		expectText(t, name, outcomeOf(files, nil, render.Index{}), row.want...)
	}
}

func TestOlderSitesHoldNetworksBack(t *testing.T) {
	const settings = "apiVersion: atoll.dev/v1\nkind: SiteSettings\nmetadata: {name: atoll}\nspec: "
	for name, manifest := range map[string]string{
		"a network": settings + "{networks: [{name: payment, subnet: 10.20.0.0/24}]}\n",
		"routing":   settings + "{routeBetweenNetworks: false}\n",
		"a Service": balanced("pay", "default", "payment", "type: LoadBalancer"),
	} {
		files := repoOf("a/app.yaml", "{}\n", "a/m.yaml", manifest)
		for level, want := range map[int]string{wire.CapabilityRuns: "needs capability level 12", wire.Capability: "!capability"} {
			expectText(t, name, outcomeOf(files, []render.Site{{Name: "s", Capability: &level}}, render.Index{}), want, "!refused")
		}
	}
}
