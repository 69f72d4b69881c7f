package render_test

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// owners is a fleet with the teams a and b. Each owner has one app, and the platform's is in the namespace office.
type owners struct {
	t        *testing.T
	files    fstest.MapFS
	sites    []render.Site
	released *render.Result
}

// newOwners takes further keys for the entry of team a.
func newOwners(t *testing.T, grant string, sites ...render.Site) *owners {
	o := &owners{t: t, files: fstest.MapFS{}, sites: sites, released: &render.Result{}}
	o.write("fleet.yaml", "fleet: 1\nteams: {a: {namespaces: [a], variables: [num], "+grant+"}, b: {namespaces: [b], ports: [9000, 30900]}}\n")
	return o
}

func (o *owners) write(name, text string) { o.files[name] = &fstest.MapFile{Data: []byte(text)} }

// push replaces the manifests of an owner's app, and returns the plan's warnings, or "refused" and the findings.
func (o *owners) push(team, manifests string) string {
	dir := "office/"
	if team != "" {
		dir = ".teams/" + team + "/app-" + team + "/"
	}
	settings := "namespace: " + cmp.Or(team, "office")
	if strings.Contains(manifests, "${num}") {
		settings += "\nvariables: {num: {type: int, default: 1}}"
	}
	o.write(dir+"app.yaml", settings)
	o.write(dir+"m.yaml", manifests)
	return o.pushFiles(team)
}

func (o *owners) pushFiles(team string) string {
	fleet, findings := repo.Load(o.files)
	if len(findings) > 0 {
		return "refused: " + findings.Error()
	}
	rest := render.Renderer{Accepted: true, Made: func(app, key string) ([]byte, error) {
		for _, v := range o.released.Variants {
			if v.App == app && v.Key == key {
				return o.released.Bundles[v.Digest], nil
			}
		}
		return nil, nil
	}}
	result, findings := (&render.Renderer{}).RenderChange(o.t.Context(), fleet, render.Change{Team: team, Rest: rest}, o.sites, o.released.Index())
	if len(findings) > 0 {
		return "refused: " + findings.Error()
	}
	o.released = result
	return cmp.Or(strings.Join(result.Plan.Warnings, "\n"), "silent")
}

// expect takes the parts for expectText, separated by bars. A push must be accepted unless they say otherwise.
func (o *owners) expect(what, got, parts string) {
	o.t.Helper()
	if !strings.HasPrefix(parts, "refused") {
		parts += "|!refused"
	}
	expectText(o.t, what, got, strings.Split(parts, "|")...)
}

func manifestOf(version, kind, metadata, spec string) string {
	return fmt.Sprintf("---\n{apiVersion: %s, kind: %s, metadata: {name: %s}, spec: {%s}}\n", version, kind, metadata, spec)
}

func published(serviceType, port string) string {
	return manifestOf("v1", "Service", "web", "type: "+serviceType+", ports: [{"+port+"}]")
}

func servedAt(metadata, host, path string) string {
	return manifestOf("networking.k8s.io/v1", "Ingress", metadata, fmt.Sprintf(
		"rules: [{host: %q, http: {paths: [{path: %s, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}]", host, path))
}

func TestConflictsBetweenOwners(t *testing.T) {
	const lb, gateways = "LoadBalancer", "gateway.networking.k8s.io/v1"
	route := manifestOf(gateways, "HTTPRoute", "web", "hostnames: [s.example], rules: [{}]")
	shared := configWith("db, namespace: a", "host")
	networks := manifestOf("atoll.dev/v1", "SiteSettings", "atoll",
		"networks: [{name: pay, subnet: 192.0.2.0/24, virtualIPs: [192.0.2.9], namespaces: [office, a]}]")
	onNetwork := manifestOf("v1", "Service", "web, annotations: {atoll.dev/network: pay}", "type: LoadBalancer, ports: [{port: 8443}]")
	large := tillWith("resources: {requests: {memory: 300Mi}},")
	// teamSecond and platformSecond are what the owner that pushes second is told.
	for name, row := range map[string]struct{ platform, team, teamSecond, platformSecond string }{
		"a port": {published(lb, "port: 8443"), published(lb, "port: 8443"),
			"refused|app-a/m.yaml:2|port 8443/TCP is also used by the platform", "office/m.yaml:2|Service a/web (app app-a of team a) on 1 site (s)"},
		"another protocol": {published(lb, "port: 8443, protocol: UDP"), published(lb, "port: 8443"), "silent", "also granted to team a|!loses"},
		"another port":     {published(lb, "port: 8444"), published(lb, "port: 8443"), "silent", "silent"},
		"a node port":      {published("NodePort", "port: 1, nodePort: 30443"), published("NodePort", "port: 2, nodePort: 30443"), "refused|30443", "30443|loses"},
		"a node port outside the grant": {published("NodePort", "port: 1, nodePort: 30080"), published(lb, "port: 8443, nodePort: 30080"),
			"refused|spec.ports[0].nodePort", "30080|loses"},
		"a port and a node port":  {published(lb, "port: 30443"), published("NodePort", "port: 2, nodePort: 30443"), "refused|30443", "loses"},
		"the team's variable":     {published(lb, "port: 8443"), published(lb, `port: "${num}"`), "8443/TCP is also used", "loses"},
		"the platform's variable": {published(lb, `port: "${num}"`), published(lb, "port: 8443"), "8443/TCP is also used", "loses"},
		"a further network":       {networks + onNetwork, onNetwork, "refused|8443/TCP", "loses"},
		"different networks":      {networks + published(lb, "port: 8443"), onNetwork, "silent", "!loses"},
		"a closed network":        {strings.Replace(networks, ", a]", "]", 1), onNetwork, "published nowhere", "app app-a of team a|published nowhere"},
		"the platform's Ingress":  {servedAt("web", "till.test", "/"), published(lb, "port: 443"), "443/TCP is also used", "443/TCP|loses"},
		"the team's Ingress":      {published(lb, "port: 80"), servedAt("web", "s.example", "/"), "80/TCP is also used", "80/TCP|loses"},
		"a Gateway": {manifestOf(gateways, "Gateway", "web", "gatewayClassName: atoll, listeners: [{name: a, port: 8443, protocol: HTTP}]"),
			published(lb, "port: 8443"), "8443/TCP is also used", "loses"},
		"a path":        {servedAt("web", "${site}.example", "/pay"), servedAt("web", "s.example", "/pay/"), "s.example/pay is also used", "s.example/pay|loses"},
		"a shared host": {servedAt("web", "s.example", "/"), servedAt("web", "s.example", "/points"), "silent", "host s.example is also granted|!loses"},
		"an alias": {servedAt("web", "s.example", "/"), servedAt("web, annotations: {nginx.ingress.kubernetes.io/server-alias: s.example}", "a.example", "/"),
			"s.example/ is also used", "loses"},
		"a route":   {route, route, "s.example/ is also used", "loses"},
		"an object": {shared, shared, "refused|ConfigMap a/db: the name is also used", "app app-a stays as it is"},
		"an autoscaler": {manifestOf("autoscaling/v2", "HorizontalPodAutoscaler", "h, namespace: a",
			"maxReplicas: 3, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: till}"), tillWith(""), "sets replicas", "sets replicas"},
		"the nodes' memory": {large, large, "all owners together would not fit", "with the teams' apps, app"},
	} {
		t.Run(name, func(t *testing.T) {
			const grant = `ports: [443, 8443, 30443], hosts: ["*.example"]`
			site := render.Site{Name: "s", Variables: map[string]any{"num": int64(8443)}, NodeSizes: []render.NodeSize{{MilliCPU: 1000, MemoryBytes: 1 << 30}}}
			o := newOwners(t, grant, site)
			o.expect("the platform, first", o.push("", row.platform), "!also used")
			o.expect("the team, second", o.push("a", row.team), row.teamSecond+"|!office/")

			o = newOwners(t, grant, site)
			o.expect("the team, first", o.push("a", row.team), "!also used")
			o.expect("the platform, second", o.push("", row.platform), row.platformSecond)
			o.expect("the team's next push", o.push("a", row.team+configWith("more", "a")), "!office/")
			o.expect("another team", o.push("b", configWith("more", "a")), "!app-a|!office|!a/web")
		})
	}
}

func TestConflictsDependOnSites(t *testing.T) {
	service := published("LoadBalancer", "port: 8443")
	o := newOwners(t, "ports: [8443]")
	o.expect("a grant without sites", o.push("", service), "also granted to team a on a future site")
	o.expect("a port without sites", o.push("a", service), "refused|on a future site")

	o = newOwners(t, "ports: [8443], sites: region=eu", render.Site{Name: "paris", Labels: map[string]string{"region": "eu"}},
		render.Site{Name: "austin", Labels: map[string]string{"region": "us"}})
	o.write("office/app.yaml", "targets: [{sites: region=us}]")
	o.write("office/m.yaml", service)
	o.expect("the platform elsewhere", o.pushFiles(""), "silent")
	o.expect("the team elsewhere", o.push("a", service), "silent")

	service = published("NodePort", "port: 80, nodePort: 30443") // another load balancer may share any other port
	o = newOwners(t, "ports: [30443]", render.Site{Name: "new"}, render.Site{Name: "k3s", Adopted: true})
	o.expect("the team, first", o.push("a", service), "silent")
	o.expect("an adopted cluster", o.push("", service), "on 2 sites (k3s, new)|in 1 adopted cluster (k3s) the first to arrive keeps it")
}

func TestNodePortsBetweenTeams(t *testing.T) {
	stray, granted := published("LoadBalancer", "port: 8443, nodePort: 30900"), published("NodePort", "port: 80, nodePort: 30900")
	o := newOwners(t, "ports: [8443]", render.Site{Name: "s"})
	o.expect("outside the grant, first", o.push("a", stray), "is not a port of team a (8443), so another owner may take it")
	o.expect("with the grant, second", o.push("b", granted), "used by another team|!a/web")
	o = newOwners(t, "ports: [8443]", render.Site{Name: "s"})
	o.expect("with the grant, first", o.push("b", granted), "silent")
	o.expect("outside the grant, second", o.push("a", stray), "refused|used by another team")
}

func TestTeamsKnowThePlatformsClasses(t *testing.T) {
	o := newOwners(t, "hosts: [a.example]", render.Site{Name: "s"})
	o.expect("the classes", o.push("", manifestOf("networking.k8s.io/v1", "IngressClass", "kong", "controller: a.example/kong")+
		"---\n{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: replicated2}, provisioner: a.example/disk}\n"), "silent")
	o.expect("their use", o.push("a", manifestOf("networking.k8s.io/v1", "Ingress", "web", "ingressClassName: kong, rules: [{host: a.example}]")+
		manifestOf("v1", "PersistentVolumeClaim", "data", strings.Replace(fourGi, "replicated", "replicated2", 1))), "silent")
}
