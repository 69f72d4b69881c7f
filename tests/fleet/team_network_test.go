package fleet_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const isolatedTeams = `fleet: 1
teams:
  loyalty: {namespaces: [loyalty, points], hosts: [loyalty.example], ports: [8101], lan: ["any:443"], quota: {requests.cpu: "1", limits.memory: 2Gi}}
  signs: {namespaces: [signs], hosts: [signs.example], ports: [8102]}
`

// isolatedPod takes a name, a namespace, an image and further keys of the container.
const isolatedPod = `apiVersion: v1
kind: Pod
metadata: {name: %[1]s, namespace: %[2]s, labels: {app: %[1]s}}
spec:
  securityContext: {runAsNonRoot: true, runAsUser: 1000, seccompProfile: {type: RuntimeDefault}}
  containers: [{%[4]s name: main, image: "registry.atoll.test/%[3]s:1", securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}}]
---
`

const isolatedService = `apiVersion: v1
kind: Service
metadata: {name: web, namespace: %s}
spec: {type: %s, selector: {app: web}, ports: [{port: %d, targetPort: 8080}]}
---
`

const isolatedIngress = `apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web, namespace: %[1]s}
spec: {rules: [{host: %[1]s.example, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: %[2]d}}}}]}}]}
`

// The guards come from the hub. The teams' objects are applied at the node as the teams, so that only the site judges them.
func TestTeamsAreIsolatedOnANode(t *testing.T) {
	tier.Soak(t, 3*time.Minute)
	l := lab.New(t, lab.Options{Binary: binary(t), Nodes: 2})
	h := hubInLab(t, l)
	h.start()
	server, till := l.Site(1).Node(1), l.Site(1).Node(2)
	token := h.atoll("fleet", "token", "create", "--site", reconciledName, "--servers", "0")
	noError(t, server.Configure(func(c *lab.Config) { c.Args = []string{"--hub", h.url(), "--hub-token", token} }))
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	powerOn(ctx, t, server)
	noError(t, till.PowerOn(ctx))
	w := newWorktree(h, "ann")
	w.commit("two teams", map[string]string{"fleet.yaml": isolatedTeams, "till/app.yaml": "", "till/all.yaml": fmt.Sprintf(routedApp, "till")})
	awaitActive(h, w.push(), 1)

	apply := func(team, manifests string) error {
		_, err := server.ExecInput(ctx, []byte(manifests), "atoll", "kubectl", "--as", "atoll:team:"+team, "apply", "-f", "-")
		return err
	}
	web := func(namespace, serviceType string, port int) string {
		return fmt.Sprintf(isolatedPod, "web", namespace, "hello", "readinessProbe: {httpGet: {port: 8080}},") +
			fmt.Sprintf(isolatedPod, "tool", namespace, "tool", "") + fmt.Sprintf(isolatedService, namespace, serviceType, port)
	}
	client := &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DialContext: till.Dial}}
	defer client.CloseIdleConnections()
	for team, port := range map[string]int{"loyalty": 8101, "signs": 8102} {
		eventually(t, time.Minute, "the objects of "+team, func() error {
			return apply(team, web(team, "LoadBalancer", port)+fmt.Sprintf(isolatedIngress, team, port))
		})
		for _, port := range []int{port, 80} {
			eventually(t, 2*time.Minute, fmt.Sprintf("an answer of %s on port %d", team, port), func() error {
				request, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf("http://%s:%d", server.Address(), port), nil)
				noError(t, err)
				request.Host = team + ".example"
				body, err := checktest.Body(client.Do(request))
				if err == nil && !strings.Contains(body, "hello from web") {
					return fmt.Errorf("the answer is %q", body)
				}
				return err
			})
		}
	}
	noError(t, apply("loyalty", web("points", "ClusterIP", 80)))
	noError(t, apply("loyalty", fmt.Sprintf(isolatedPod, "small", "loyalty", "tool", "resources: {requests: {cpu: 500m}},")))
	err := apply("loyalty", fmt.Sprintf(isolatedPod, "large", "loyalty", "tool", "resources: {requests: {cpu: 500m}},"))
	if !strings.Contains(fmt.Sprint(err), "exceeded quota") {
		t.Errorf("a pod beyond the quota: %v", err)
	}

	_, err = server.ExecInput(ctx, fmt.Appendf(nil, isolatedPod, "tool", "default", "tool", ""), "atoll", "kubectl", "apply", "-f", "-")
	noError(t, err)
	connect := func(namespace, to string) error {
		_, err := server.Exec(ctx, "atoll", "kubectl", "exec", "-n", namespace, "tool", "--", "tool", "tcp", to, "3s")
		return err
	}
	// The platform's pod reaches each target that a team does not, so a refusal is not a target that is down.
	for _, way := range [][2]string{
		{"loyalty", "web.points:80"}, {"points", "web.loyalty:8101"}, {"signs", "web.signs:8102"}, {"loyalty", "kubernetes.default:443"},
		{"loyalty", h.address}, {"default", "web.loyalty:8101"}, {"default", "web.signs:8102"}, {"default", "till.default:80"},
	} {
		eventually(t, time.Minute, "a connection from "+way[0]+" to "+way[1], func() error { return connect(way[0], way[1]) })
	}
	for _, way := range [][2]string{{"loyalty", "web.signs:8102"}, {"signs", "web.loyalty:8101"}, {"loyalty", "till.default:80"}} {
		if err := connect(way[0], way[1]); !strings.Contains(fmt.Sprint(err), "dial tcp 10.43.") || !strings.Contains(fmt.Sprint(err), "timeout") {
			t.Errorf("from %s to %s: %v, want a timeout", way[0], way[1], err)
		}
	}
}
