package render_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/atollhq/atoll/fleet/render"
)

const cityApp = "variables: {city: {type: string, default: Oslo}}\n"

// citiesWith has 1,000 sites with a city each. bad replaces some.
func citiesWith(manifest string, bad map[int]string) fstest.MapFS {
	return rawRepo(cityApp, manifest, "sites/s.yaml", manySites(1000, func(i int) string {
		if city, replaced := bad[i]; replaced {
			return "city: " + city
		}
		return fmt.Sprintf("city: 10.0.%d.%d", i/250, 1+i%250)
	}))
}

func TestEverySiteIsChecked(t *testing.T) {
	labelled := strings.Replace(greeting, "name: greeting", "name: greeting, labels: {city: '${city}'}", 1)
	endpoint := "{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: a}, addressType: IPv4, endpoints: [{addresses: ['${city}']}]}"
	r := &render.Renderer{}
	for _, place := range []int{5, 900} {
		site := fmt.Sprintf("site s%04d", place)
		expect(t, outcome(t, r, citiesWith(labelled, map[int]string{place: "Bad Homburg"}), render.Index{}), "refused", site)
		files := citiesWith(endpoint, map[int]string{place: "10.0.0.256"})
		files["web/app.yaml"].Data = []byte("path: raw\nvariables: {city: {type: string, default: 10.9.9.9}}")
		expect(t, outcome(t, r, files, render.Index{}), "refused", site)
	}

	released := map[int]string{100: "A B", 101: "C D", 102: "E F", 103: "G H", 104: "I J"}
	before := indexOf(t, citiesWith(labelled, released))
	unrelated := citiesWith(strings.Replace(labelled, "Grüße", "Hei", 1), released)
	expect(t, outcome(t, r, unrelated, before), "accepted", "warning", "site s0100", "2 further sites")
	released[900] = "K L"
	expect(t, outcome(t, r, citiesWith(labelled, released), before), "refused", "site s0900")
}

func TestEverySitesStepIsChecked(t *testing.T) {
	fixed := mapWith("fixed", "city: '${city}'") + "immutable: true\n"
	before := indexOf(t, citiesWith(fixed, nil))
	expect(t, outcome(t, &render.Renderer{}, citiesWith(fixed, map[int]string{900: "Rome"}), before), "refused", "cannot be changed at site s0900")

	// The label is equal to the value at the last site alone.
	selected := func(city string) fstest.MapFS {
		return citiesWith(mapWith("fixed", "city: "+city)+"immutable: true\n", nil)
	}
	expect(t, outcome(t, &render.Renderer{}, selected("10.0.0.1"), before), "refused", "site oslo and 999 more")
}

func TestANumberArrivesAsText(t *testing.T) {
	const app = "variables: {lanes: {type: int, default: 4}, open: {type: bool, default: true}}"
	const deployment = `{apiVersion: apps/v1, kind: Deployment, metadata: {name: till, labels: {lanes: '${lanes}'}}, spec: {replicas: '${lanes}',
  selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: a, image: 'a:1', env: [{name: OPEN, value: '${open}'}]}]}}}}`
	expect(t, outcome(t, &render.Renderer{}, rawRepo(app, deployment), render.Index{}),
		`"replicas":4`, `"lanes":"4"`, `"value":"true"`, "!needs an upgraded site")
}

func TestSecretsAreNoVariables(t *testing.T) {
	const app = "variables: {ADMIN_PASSWORD: {type: string}, tlsSecret: {type: string, default: shop-tls}}\n"
	r, site := &render.Renderer{}, "site: oslo\nvariables: {ADMIN_PASSWORD: hunter2}"
	files := rawRepo(app, greeting, "sites/s.yaml", site)
	expect(t, outcome(t, r, files, render.Index{}), "refused: sites/s.yaml:2", "encrypted", "!hunter2", "!tlsSecret")
	expect(t, outcome(t, r, files, indexOf(t, files)), "accepted", "warning: sites/s.yaml:2")
	expect(t, outcome(t, r, rawRepo(app+"allow: {clearText: [/sites/s.yaml]}", greeting, "sites/s.yaml", site), render.Index{}), "accepted", "!warning")
	expect(t, outcome(t, r, rawRepo("variables: {apiKey: {type: string, default: abc123}}", greeting), render.Index{}), "refused", "apiKey.default")
	expect(t, outcome(t, r, rawRepo("", "{apiVersion: v1, kind: Secret, metadata: {name: a}, stringData: {pin: '${PIN}'}}"), render.Index{}),
		"warning", "pin would be the text ${PIN}")
}
