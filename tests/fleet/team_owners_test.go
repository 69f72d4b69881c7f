package fleet_test

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const ownersFleet = `fleet: 1
teams:
  loyalty:
    namespaces: [loyalty]
    hosts: ["*.example"]
    ports: [80, 8101, 8102]
    kinds: [services.example.com]
    quota: {limits.memory: 2Gi, requests.storage: 300Mi}
`

// The custom kind is called Service, and has a value that a team's built-in Service may not have.
const (
	ownersDefinition = `{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: services.example.com},
  spec: {group: example.com, scope: Namespaced, names: {kind: Service, plural: services}, versions: [{name: v1, served: true, storage: true,
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]}}`
	ownersCustom = "---\n{apiVersion: example.com/v1, kind: Service, metadata: {name: %s}, spec: {type: ExternalName}}\n"
)

// ownersWorkload takes a name, further keys of the Deployment and of its pods, and a memory limit.
const ownersWorkload = `---
{apiVersion: apps/v1, kind: Deployment, metadata: {name: %[1]s}, spec: {%[2]s selector: {matchLabels: {app: %[1]s}},
  template: {metadata: {labels: {app: %[1]s}}, spec: {%[3]s terminationGracePeriodSeconds: 1,
    securityContext: {runAsNonRoot: true, runAsUser: 1000, seccompProfile: {type: RuntimeDefault}},
    containers: [{name: main, image: "registry.atoll.test/hello:1", resources: {requests: {memory: 16Mi}, limits: {memory: %[4]s}},
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}}]}}}}
---
{apiVersion: v1, kind: Service, metadata: {name: %[1]s}, spec: {selector: {app: %[1]s}, ports: [{port: 80, targetPort: 8080}]}}
`

const (
	shunsTheTill = `affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [
      {topologyKey: kubernetes.io/hostname, namespaceSelector: {}, labelSelector: {matchLabels: {app: till}}}]}},
    volumes: [{name: data, persistentVolumeClaim: {claimName: data}}],`
	ownersClaim = `---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: %s},
  spec: {storageClassName: replicated, accessModes: [ReadWriteOnce], resources: {requests: {storage: 128Mi}}}}
`
	ownersSnapshot = "---\n{apiVersion: snapshot.storage.k8s.io/v1, kind: VolumeSnapshot, metadata: {name: %s}, spec: {source: {persistentVolumeClaimName: data}}}\n"
	ownersIngress  = `---
{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: web}, spec: {rules: [{host: shop.example,
  http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: %s, port: {number: 80}}}}]}}]}}
`
)

func balancerOf(app string, port int, more string) string {
	return fmt.Sprintf("---\n{apiVersion: v1, kind: Service, metadata: {name: port-%d}, spec: {type: LoadBalancer, selector: {app: %s}, "+
		"ports: [{port: %[1]d, targetPort: 8080, %[3]s}]}}\n", port, app, more)
}

// sharedSite is one server with apps of the platform and of the team loyalty, and a till on its LAN.
type sharedSite struct {
	hub               *hubProcess
	server, till      *lab.Node
	platform, loyalty *worktree
}

// push replaces the manifests of an app. What Git prints must match the pattern.
func (s sharedSite) push(t *testing.T, w *worktree, app, manifests, pattern string) {
	t.Helper()
	settings := "guards: {maxDeletePercent: 100}\n" // most pushes replace all objects of an app
	if w == s.loyalty {
		settings += "namespace: loyalty"
	}
	w.commit(app, map[string]string{app + "/app.yaml": settings, app + "/all.yaml": manifests})
	out, err := w.try("push", "hub", "main")
	t.Log(out)
	if err != nil {
		w.git("reset", "-q", "--hard", "HEAD~")
	}
	if (err != nil) != strings.HasSuffix(pattern, "rejected") || !regexp.MustCompile("(?s)"+pattern).MatchString(out) {
		t.Errorf("the push of %s ends with %v, and should print %s", app, err, pattern)
	}
}

func awaitPattern(t *testing.T, pattern string, read func() (string, error)) (out string) {
	t.Helper()
	eventually(t, 150*time.Second, pattern, func() (err error) {
		out, err = read()
		if err == nil && !regexp.MustCompile(pattern).MatchString(out) {
			time.Sleep(2 * time.Second) // most attempts start the binary
			return fmt.Errorf("got %s", out)
		}
		return err
	})
	t.Log(out)
	return out
}

func (s sharedSite) kubectl(t *testing.T, args, pattern string) string {
	t.Helper()
	return awaitPattern(t, pattern, func() (string, error) {
		return s.server.Exec(t.Context(), strings.Fields("atoll kubectl -n loyalty "+args)...)
	})
}

func (s sharedSite) shows(t *testing.T, pattern string) {
	t.Helper()
	awaitPattern(t, pattern, func() (string, error) { return s.hub.ask("fleet", "site", "show", reconciledName) })
}

// answers waits until the till on the LAN reaches an app's pod at a port.
func (s sharedSite) answers(t *testing.T, port int, app string) {
	t.Helper()
	client := &http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DialContext: s.till.Dial, DisableKeepAlives: true}}
	awaitPattern(t, "hello from "+app, func() (string, error) {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, fmt.Sprintf("http://%s:%d", s.server.Address(), port), nil)
		noError(t, err)
		request.Host = "shop.example"
		return checktest.Body(client.Do(request))
	})
}

func openSharedSite(t *testing.T) sharedSite {
	l := lab.New(t, lab.Options{Binary: binary(t), Nodes: 2})
	s := sharedSite{hub: hubInLab(t, l), server: l.Site(1).Node(1), till: l.Site(1).Node(2)}
	s.hub.start()
	token := s.hub.atoll("fleet", "token", "create", "--site", reconciledName, "--servers", "0")
	noError(t, s.server.Configure(func(c *lab.Config) { c.Args = []string{"--hub", s.hub.url(), "--hub-token", token} }))
	powerOn(t.Context(), t, s.server)
	noError(t, s.till.PowerOn(t.Context()))
	s.platform = newWorktree(s.hub, "ann")
	s.platform.commit("A team", map[string]string{"fleet.yaml": ownersFleet, "kinds/app.yaml": "{}", "kinds/all.yaml": ownersDefinition})
	awaitActive(s.hub, s.platform.push(), 1)
	s.shows(t, `team-loyalty +healthy`)
	s.loyalty = newVendor(s.platform, relay(t, s.hub), "loyalty").work
	return s
}

// A team arrives first at a site, and the platform then wants what the team has.
func TestOwnersShareASite(t *testing.T) {
	tier.Soak(t, 10*time.Minute)
	s := openSharedSite(t)
	points := func(strategy, memory string) string {
		return fmt.Sprintf(ownersWorkload, "points", strategy, shunsTheTill, memory) + fmt.Sprintf(ownersClaim, "data")
	}
	const pods = "get pods -o custom-columns=UID:.metadata.uid,RESTARTS:.status.containerStatuses[0].restartCount,PHASE:.status.phase"
	s.push(t, s.loyalty, "points", points("", "1200Mi"), `cannot finish.*maxSurge: 0`)
	s.push(t, s.loyalty, "doors", balancerOf("points", 8101, "")+balancerOf("points", 8102, "nodePort: 30080")+
		fmt.Sprintf(ownersIngress, "points")+fmt.Sprintf(ownersCustom, "old"), "another owner may take it")
	before := s.kubectl(t, pods, "Running")
	s.push(t, s.loyalty, "saved", fmt.Sprintf(ownersSnapshot, "a"), "Release")
	s.push(t, s.platform, "till", fmt.Sprintf(ownersWorkload, "till", "", "", "64Mi"), "Release")
	t.Run("the team's anti-affinity lets the till in", func(t *testing.T) {
		s.shows(t, `(?s)doors +healthy.*points +healthy.*saved +healthy.*till +healthy`)
		s.kubectl(t, pods, regexp.QuoteMeta(before))
		for _, port := range []int{80, 8101, 30080} {
			s.answers(t, port, "points")
		}
	})
	t.Run("a granted kind", func(t *testing.T) {
		s.push(t, s.loyalty, "custom", fmt.Sprintf(ownersCustom, "new"), "Release")
		s.kubectl(t, "get services.example.com", `(?s)new.*old`)
	})
	t.Run("the remedy for a surge", func(t *testing.T) {
		s.push(t, s.loyalty, "points", points("strategy: {rollingUpdate: {maxSurge: 0, maxUnavailable: 1}},", "1201Mi"), "Release")
		s.kubectl(t, "get pods -o custom-columns=LIMIT:.spec.containers[0].resources.limits.memory,PHASE:.status.phase", `1201Mi +Running`)
	})
	t.Run("snapshots", s.snapshotsCount)
	t.Run("ports and paths", s.platformWins)
	t.Run("the ports of Ingresses", s.platformWinsWebPorts)
}

func (s sharedSite) snapshotsCount(t *testing.T) {
	s.push(t, s.loyalty, "again", fmt.Sprintf(ownersSnapshot, "c"), "need 384Mi")
	s.shows(t, `again .*claims and snapshots would need 384Mi`)
	s.loyalty.commit("The remedy", map[string]string{
		"saved/app.yaml": "namespace: loyalty\nguards: {allowDelete: [VolumeSnapshot/a], maxDeletePercent: 100}",
		"saved/all.yaml": "{apiVersion: v1, kind: ConfigMap, metadata: {name: saved}}",
	})
	s.loyalty.push()
	s.shows(t, `again +healthy`)
	s.push(t, s.loyalty, "more", fmt.Sprintf(ownersClaim, "more")+
		fmt.Sprintf(ownersWorkload, "more", "", "volumes: [{name: data, persistentVolumeClaim: {claimName: more}}],", "64Mi"), "need 384Mi")
	s.kubectl(t, "get events --field-selector involvedObject.name=more", "claims and snapshots would need 384Mi")
}

func (s sharedSite) platformWins(t *testing.T) {
	s.push(t, s.platform, "front", balancerOf("till", 8101, "nodePort: 30080")+fmt.Sprintf(ownersIngress, "till"),
		`8101/TCP is also used.*30080/TCP is also used.*shop.example/ is also used`)
	for port, app := range map[int]string{80: "till", 8101: "till", 30080: "till", 8102: "points"} {
		s.answers(t, port, app)
	}
	s.shows(t, `(?s)doors +(failed|degraded|progressing).*front +healthy`)

	s.push(t, s.platform, "front", balancerOf("till", 8200, "nodePort: 30200"), "Release")
	for _, port := range []int{80, 8101, 30080} {
		s.answers(t, port, "points")
	}
	s.shows(t, `doors +healthy`)
	s.push(t, s.loyalty, "late", balancerOf("points", 80, "nodePort: 30200"), `late/all.yaml:2.*30200/TCP is also used by the platform.*rejected`)
}

func (s sharedSite) platformWinsWebPorts(t *testing.T) {
	s.push(t, s.platform, "front", balancerOf("till", 80, ""), `80/TCP is also used by Ingress loyalty/web`)
	s.answers(t, 80, "till")
	s.push(t, s.platform, "front", balancerOf("till", 8200, ""), "Release")
	s.answers(t, 80, "points")

	s.push(t, s.loyalty, "doors", balancerOf("points", 80, "")+balancerOf("points", 8101, "")+balancerOf("points", 8102, ""), "Release")
	s.kubectl(t, "get service port-80", regexp.QuoteMeta(s.server.Address().String()))
	s.push(t, s.platform, "front", fmt.Sprintf(ownersIngress, "till"), `80/TCP is also used by Service loyalty/port-80`)
	s.answers(t, 80, "till")
	s.shows(t, `(?s)doors +(degraded|progressing).*front +healthy`)
}
