package agent_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/fstest"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/agent/agenttest"
	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/team"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/internal/contract/gateway/crd"
)

// team has the test's name, and the namespace of that name.
func (s *shop) team() *api.Team {
	return &api.Team{ObjectMeta: metav1.ObjectMeta{Name: s.name}, Spec: api.TeamSpec{
		Namespaces: []string{s.name}, Hosts: []string{"loyalty.example", "*.loyalty.example"}, Ports: []int32{8443, 30443},
		Quota: map[string]string{"requests.cpu": "1", "limits.memory": "2Gi", "requests.storage": "10Gi"},
	}}
}

// guard renders a team's guard as the hub does.
func (s *shop) guard(t *api.Team) wire.Bundle {
	s.t.Helper()
	text, err := team.Guard(t)
	if err != nil {
		s.t.Fatal(err)
	}
	files := fstest.MapFS{"fleet.yaml": {Data: []byte("fleet: 1")}, "guard/app.yaml": {Data: []byte("{}")}, "guard/all.yaml": {Data: text}}
	_, result, findings := (&render.Renderer{}).Check(s.t.Context(), files, []render.Site{{Name: s.name}}, render.Index{})
	if len(findings) > 0 {
		s.t.Fatal(findings)
	}
	b, err := wire.DecodeBundle(result.Bundles[result.Variants[0].Digest])
	if err != nil {
		s.t.Fatal(err)
	}
	b.App = team.GuardApp(t.Name)
	return *b
}

// teamApp is a bundle that no hub has checked.
func (s *shop) teamApp(name string, objects ...wire.Manifest) wire.Bundle {
	return wire.Bundle{App: name, Team: s.name, DependsOn: []string{team.GuardApp(s.name)}, Objects: objects}
}

// object parses an object from its API version and kind, and its further keys. Its health does not count.
func (s *shop) object(kind, name, keys string) wire.Manifest {
	version, kind, _ := strings.Cut(kind, " ")
	u := unstructured.Unstructured{Object: s.manifest("{apiVersion: %s, kind: %s, %s}", version, kind, keys)}
	if u.SetName(name); u.GetNamespace() == "" && kind != "ClusterRole" && kind != "Namespace" {
		u.SetNamespace(s.name)
	}
	return annotated(u.Object, "fleet.atoll.dev/health", "off")
}

const (
	restricted = `securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}, containers: [{name: main, image: "till:1", ` +
		`securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}}]`
	claimSpec = "accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}"
)

// podsWith is the spec of a workload. Each argument holds further keys, and ends in a comma.
func podsWith(spec, labels, pod string) string {
	return fmt.Sprintf("spec: {%s selector: {matchLabels: {app: a}}, template: {metadata: {labels: {%s app: a}}, spec: {%s %s}}}", spec, labels, pod, restricted)
}

func TestTeamBounds(t *testing.T) {
	s := openShop(t, 1)
	const (
		service, claim, deployment, set = "v1 Service", "v1 PersistentVolumeClaim", "apps/v1 Deployment", "apps/v1 StatefulSet"
		ingress, netpol, route          = "networking.k8s.io/v1 Ingress", "networking.k8s.io/v1 NetworkPolicy", "gateway.networking.k8s.io/v1 HTTPRoute"
		role, binding, budget           = "rbac.authorization.k8s.io/v1 Role", "rbac.authorization.k8s.io/v1 RoleBinding", "policy/v1 PodDisruptionBudget"
		ownHost, ownRole                = "spec: {rules: [{host: loyalty.example}]}", "roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: atoll-team-viewer}, "
	)
	nginx := func(key, value string) string {
		return fmt.Sprintf("metadata: {annotations: {nginx.ingress.kubernetes.io/%s: %q}}, %s", key, value, ownHost)
	}
	cronJob := func(label string) string {
		return `spec: {schedule: "@daily", jobTemplate: {metadata: {labels: {` + label + `}}, spec: {template: {spec: {restartPolicy: Never, ` + restricted + "}}}}}"
	}
	// key is where Check points, and cause is part of the site's report. Both are empty for what a team may do.
	rows := []struct{ kind, keys, key, cause string }{
		{"v1 ConfigMap", "metadata: {namespace: kube-system}", "metadata.namespace", `may not use configmaps in the namespace "kube-system"`},
		{"v1 Namespace", "spec: {}", "kind", "may not use namespaces"},
		{"rbac.authorization.k8s.io/v1 ClusterRole", "rules: []", "kind", "may not use clusterroles at the cluster scope"},
		{"v1 ResourceQuota", "spec: {}", "kind", "may not use resourcequotas"},
		{"v1 Endpoints", "subsets: []", "kind", "may not use endpoints"},
		{"discovery.k8s.io/v1 EndpointSlice", "addressType: IPv4, endpoints: []", "kind", "may not use endpointslices"},
		{"resource.k8s.io/v1 ResourceClaim", "spec: {}", "kind", "may not use resourceclaims"},
		{"gateway.networking.k8s.io/v1 Gateway", "spec: {}", "kind", "may not use gateways"},

		{service, "spec: {type: LoadBalancer, ports: [{port: 8443}]}", "", ""},
		{service, "spec: {type: NodePort, ports: [{port: 80, nodePort: 30443}]}", "", ""},
		{service, "metadata: {annotations: {atoll.dev/network: payment, atoll.dev/overflow-service: cloud}}, spec: {ports: [{port: 80}]}", "", ""},
		{service, "spec: {type: LoadBalancer, ports: [{port: 443}]}", "spec.ports.0.port", "is not a port of team"},
		{service, "spec: {type: NodePort, ports: [{port: 8443, nodePort: 30444}]}", "spec.ports.0.nodePort", "is not a port of team"},
		{service, "spec: {externalIPs: [192.0.2.9], ports: [{port: 80}]}", "spec.externalIPs", "any address"},
		{service, "spec: {type: ExternalName, externalName: db.example}", "spec.type", "ExternalName would"},
		{service, "metadata: {annotations: {atoll.dev/overflow-service: pos/db}}, spec: {ports: [{port: 80}]}",
			"metadata.annotations.atoll.dev/overflow-service", "in the same namespace"},

		{ingress, `spec: {rules: [{host: a.b.loyalty.example}, {host: "*.loyalty.example"}], tls: [{hosts: [loyalty.example]}]}`, "", ""},
		{ingress, nginx("auth-url", "http://login.NS.svc.cluster.local:4180/auth"), "", ""},
		{ingress, nginx("auth-url", "https://$host/oauth2/auth"), "", ""},
		{ingress, nginx("server-alias", "a.loyalty.example, b.loyalty.example"), "", ""},
		{ingress, "spec: {rules: [{host: notloyalty.example}]}", "spec.rules.0.host", "must name a host of team"},
		{ingress, "spec: {rules: [{}]}", "spec.rules.0.host", "must name a host of team"},
		{ingress, "spec: {rules: [{host: loyalty.example}], tls: [{hosts: [till.example]}]}", "spec.tls.0.hosts.0", "must name a host of team"},
		{ingress, "spec: {defaultBackend: {service: {name: a, port: {number: 80}}}, rules: [{host: loyalty.example}]}", "spec.defaultBackend", "every host"},
		{ingress, nginx("Server-Alias", "till.example,a.loyalty.example"), "metadata.annotations.nginx.ingress.kubernetes.io/Server-Alias", "server-alias must name"},
		{ingress, nginx("auth-url", "http://db.pos.svc/"), "metadata.annotations.nginx.ingress.kubernetes.io/auth-url", "auth-url must name a Service"},
		{ingress, nginx("server-snippet", "return 200;"), "metadata.annotations.nginx.ingress.kubernetes.io/server-snippet", "beyond the team's hosts"},
		{route, "spec: {hostnames: [loyalty.example]}", "", ""},
		{route, "spec: {}", "spec.hostnames", "must name a host of team"},

		{netpol, "spec: {podSelector: {}, ingress: [{}]}", "", ""},
		{netpol, "spec: {podSelector: {}, egress: [{}]}", "spec.egress", "networkPolicy.enabled: false"},
		{budget, "spec: {maxUnavailable: 1}", "", ""},
		{budget, "spec: {maxUnavailable: 0}", "spec.maxUnavailable", "drain"},
		{budget, "spec: {minAvailable: 100%}", "spec.minAvailable", "drain"},
		{"autoscaling/v2 HorizontalPodAutoscaler", "spec: {maxReplicas: 2, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: b}}", "", ""},

		{role, `rules: [{apiGroups: ["", coordination.k8s.io], resources: [events], verbs: [get]}]`, "rules.0", "cannot grant more than the team holds"},
		{role, `rules: [{apiGroups: [""], resources: [serviceaccounts], verbs: [impersonate]}]`, "rules.0", "cannot grant more than the team holds"},
		{role, `rules: [{apiGroups: [""], resources: [configmaps, secrets], verbs: ["*"]}]`, "", ""},
		{binding, ownRole + "subjects: [{kind: ServiceAccount, name: default, namespace: NS}]", "", ""},
		{binding, ownRole + `subjects: [{kind: Group, name: "system:authenticated"}]`, "subjects.0.kind", "must be a ServiceAccount"},
		{binding, ownRole + "subjects: [{kind: ServiceAccount, name: default, namespace: default}]", "subjects.0.namespace", "must be a ServiceAccount"},
		{binding, "roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}", "roleRef.kind", "refused for team"},

		{claim, "spec: {storageClassName: replicated, " + claimSpec + "}", "", ""},
		{claim, "spec: {storageClassName: local-path, " + claimSpec + "}", "spec.storageClassName", "set storageClassName: replicated"},
		{claim, "spec: {storageClassName: replicated, volumeName: pv, " + claimSpec + "}", "spec.volumeName", "another app's volume"},
		{claim, "metadata: {annotations: {atoll.dev/from-backup: x}}, spec: {storageClassName: replicated, " + claimSpec + "}",
			"metadata.annotations.atoll.dev/from-backup", "not available to teams"},
		{set, podsWith("volumeClaimTemplates: [{metadata: {name: d}, spec: {storageClassName: replicated, "+claimSpec+"}}],", "", ""), "", ""},
		{set, podsWith("volumeClaimTemplates: [{metadata: {name: d}, spec: {"+claimSpec+"}}],", "", ""),
			"spec.volumeClaimTemplates.0.spec.storageClassName", "set storageClassName: replicated"},

		{deployment, podsWith("", `atoll.dev/needed-to-trade: "false",`, "terminationGracePeriodSeconds: 600,"), "", ""},
		{"apps/v1 DaemonSet", podsWith("", "", "tolerations: [{operator: Exists}],"), "", ""},
		{deployment, podsWith("", "", "tolerations: [{operator: Exists}],"), "spec.template.spec.tolerations.0.key", "drained"},
		{deployment, podsWith("", "", "priorityClassName: system-node-critical,"), "spec.template.spec.priorityClassName", "displace"},
		{deployment, podsWith("", "", "nodeName: n1,"), "spec.template.spec.nodeName", "scheduler"},
		{deployment, podsWith("", "", "runtimeClassName: gpu,"), "spec.template.spec.runtimeClassName", "not available to teams"},
		{deployment, podsWith("", "", "terminationGracePeriodSeconds: 3601,"), "spec.template.spec.terminationGracePeriodSeconds", "at most 3600"},
		{deployment, podsWith("", "", "resourceClaims: [{name: a, resourceClaimName: a}],"), "spec.template.spec.resourceClaims", "device"},
		{deployment, strings.Replace(podsWith("", "", ""), "name: main,", "name: main, resources: {limits: {deviceclass.resource.kubernetes.io/scanner: 1}},", 1),
			"spec.template.spec.containers.0.resources.limits.deviceclass.resource.kubernetes.io/scanner", "device"},
		{deployment, strings.Replace(podsWith("", "", ""), "name: main,", "name: main, resources: {requests: {deviceclass.resource.kubernetes.io/scanner: 1}},", 1),
			"spec.template.spec.containers.0.resources.requests.deviceclass.resource.kubernetes.io/scanner", "device"},
		{deployment, podsWith("", "", "volumes: [{name: a, csi: {driver: a.example}}],"), "spec.template.spec.volumes.0.csi", "not available to teams"},
		{deployment, podsWith("", "", "volumes: [{name: a, ephemeral: {volumeClaimTemplate: {spec: {"+claimSpec+"}}}}],"),
			"spec.template.spec.volumes.0.ephemeral", "not available to teams"},
		{deployment, podsWith("", `atoll.dev/needed-to-trade: "true",`, ""), "spec.template.metadata.labels.atoll.dev/needed-to-trade", "trade check"},
		{deployment, podsWith("", `atoll.dev/run-on-low-battery: "true",`, ""), "spec.template.metadata.labels.atoll.dev/run-on-low-battery", "not available to teams"},
		{"batch/v1 Job", "spec: {template: {spec: {restartPolicy: Never, " + restricted + "}}}", "", ""},
		{"batch/v1 CronJob", `spec: {schedule: "@daily", jobTemplate: {spec: {template: {spec: {restartPolicy: Never, nodeName: n1, ` + restricted + "}}}}}",
			"spec.jobTemplate.spec.template.spec.nodeName", "scheduler"},
		{"batch/v1 CronJob", cronJob(`atoll.dev/needed-to-trade: "false"`), "", ""},
		{"batch/v1 CronJob", cronJob(`atoll.dev/needed-to-trade: "true"`), "spec.jobTemplate.metadata.labels.atoll.dev/needed-to-trade", "trade check"},
		{"batch/v1 CronJob", cronJob(`atoll.dev/run-on-low-battery: "true"`),
			"spec.jobTemplate.metadata.labels.atoll.dev/run-on-low-battery", "not available to teams"},
		{"v1 Pod", "spec: {" + restricted + "}", "", ""},
		{"v1 Pod", "metadata: {finalizers: [a.example/b]}, spec: {" + restricted + "}", "metadata.finalizers", "drain"},
		{"v1 Pod", "spec: {" + strings.Replace(restricted, "name: main,", "name: main, resources: {requests: {memory: 300Mi}},", 1) + "}",
			"spec.containers.0.resources.requests.memory", "limit of 256Mi"},
		{"v1 Pod", "spec: {hostNetwork: true, " + restricted + "}", "spec", `violates PodSecurity "restricted`},
	}
	s.create(agenttest.Namespace(s.name))
	s.serviceAccount()
	if _, err := crd.Install(t.Context(), s.api.config); err != nil { // else the Gateway's row races with a route's
		t.Fatal(err)
	}
	bundles := []wire.Bundle{s.guard(s.team())}
	for i, row := range rows {
		name := fmt.Sprint("row", i)
		bundles = append(bundles, s.teamApp(name, s.object(row.kind, name, row.keys)))
	}
	s.release(bundles...)
	for i, row := range rows {
		b := bundles[i+1]
		var keys []string
		for _, p := range team.Check(s.team(), &unstructured.Unstructured{Object: b.Objects[0]}) {
			keys = append(keys, strings.Join(p.Path, "."))
		}
		if got := strings.Join(keys, " "); got != row.key {
			t.Errorf("%s %s: Check refuses %q, want %q", row.kind, row.keys, got, row.key)
		}
		var st wire.AppStatus
		s.eventually(b.App+" is judged", func() bool {
			st, _ = s.hub.State(s.name, b.App)
			return st.State == wire.StateHealthy || st.State == wire.StateFailed
		})
		refused := row.cause != ""
		if refused != (st.State == wire.StateFailed) || refused != (s.live(b.Objects[0]) == nil) || !strings.Contains(st.Text, row.cause) {
			t.Errorf("%s %s: the site says %s: %s; want %q", row.kind, row.keys, st.State, st.Text, row.cause)
		}
	}
}

func TestThePlatformTakesATeamsNodePort(t *testing.T) {
	s := openShop(t, 1)
	s.create(agenttest.Namespace(s.name))
	const spec = "spec: {type: LoadBalancer, ports: [{port: 8443, nodePort: 30077}]}"
	points, till := s.object("v1 Service", "points", spec), s.object("v1 Service", "till", spec)
	guard, app := s.guard(s.team()), s.teamApp("points", points)
	s.applied(s.release(guard, app))
	uid := s.live(points).GetUID()

	platform := wire.Bundle{App: "till", Objects: []wire.Manifest{till}}
	s.release(guard, app, platform)
	s.await("till", wire.StateHealthy)
	if ports := s.field(points, "spec", "ports"); s.live(points).GetUID() != uid || strings.Contains(ports, "30077") {
		t.Errorf("the team's Service was replaced, or has the ports %s", ports)
	}

	rival := wire.Bundle{App: "rival", Objects: []wire.Manifest{s.object("v1 Service", "rival", spec)}}
	s.release(guard, app, platform, rival)
	if st := s.await("rival", wire.StateFailed); !strings.Contains(st.Text, "already allocated") {
		t.Errorf("another app of the platform: %s", st.Text)
	}

	s.release(guard, app)
	s.eventually("the team has its port again", func() bool { return strings.Contains(s.field(points, "spec", "ports"), "30077") })
	s.release(guard)
	s.exists(false, points)
}

func TestThePlatformTakesATeamsHealthCheckPort(t *testing.T) {
	s := openShop(t, 1)
	s.create(agenttest.Namespace(s.name))
	points := s.object("v1 Service", "points", "spec: {type: LoadBalancer, externalTrafficPolicy: Local, healthCheckNodePort: 30078, ports: [{port: 8443}]}")
	guard, app := s.guard(s.team()), s.teamApp("points", points)
	s.applied(s.release(guard, app))
	if advice := team.Advise(s.team(), &unstructured.Unstructured{Object: points}); len(advice) != 1 {
		t.Errorf("the push warns of %v", advice)
	}

	till := s.object("v1 Service", "till", "spec: {type: NodePort, ports: [{port: 80, nodePort: 30078}]}")
	s.release(guard, app, wire.Bundle{App: "till", Objects: []wire.Manifest{till}})
	s.await("till", wire.StateHealthy)
	s.exists(true, points)
	if policy := s.field(points, "spec", "externalTrafficPolicy"); policy != "Local" {
		t.Errorf("the team's Service has the traffic policy %s", policy)
	}
	s.release(guard)
	s.exists(false, points)
}
