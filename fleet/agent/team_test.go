package agent_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/agent/agenttest"
	"github.com/atollhq/atoll/fleet/agent/apply"
	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/releases"
	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/guest"
	"github.com/atollhq/atoll/fleet/internal/team"
	"github.com/atollhq/atoll/internal/contract/staging"
)

func (s *shop) as(user string, groups ...string) *rest.Config {
	config := rest.CopyConfig(s.api.config)
	config.Impersonate = rest.ImpersonationConfig{UserName: user, Groups: groups}
	return config
}

func (s *shop) exists(want bool, objects ...wire.Manifest) {
	s.t.Helper()
	for _, o := range objects {
		s.eventually(fmt.Sprint("exists is ", want, " for ", o["kind"], o["metadata"]), func() bool { return (s.live(o) != nil) == want })
	}
}

func wantError(t *testing.T, err error, part string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), part) {
		t.Errorf("got %v, want an error with %q", err, part)
	}
}

func (s *shop) teamBinding() wire.Manifest {
	return s.object("rbac.authorization.k8s.io/v1 RoleBinding", "atoll-team-operator", "")
}

func (s *shop) teamQuota() wire.Manifest { return s.object("v1 ResourceQuota", team.ObjectName, "") }

func TestTeamContent(t *testing.T) {
	s := openShop(t, 1)
	own, platforms := s.object("v1 ConfigMap", "own", "data: {a: team}"), s.object("v1 ConfigMap", "platform", "data: {a: platform}")
	s.create(agenttest.Namespace(s.name))
	s.reports(s.release(s.teamApp("pos", own)), wire.StateProgressing, "has no admission policy")
	s.exists(false, own)

	guard := s.guard(s.team())
	platform := wire.Bundle{App: "platform", Objects: []wire.Manifest{platforms},
		Namespace: &wire.Namespace{Name: s.name, Labels: map[string]string{"pod-security.kubernetes.io/enforce": "privileged"}}}
	platform.DependsOn = []string{guard.App}
	release := func(b wire.Bundle) wire.Desired { return s.release(b, guard, platform) }
	account := s.object("v1 ServiceAccount", "app", "")
	role := s.object("rbac.authorization.k8s.io/v1 Role", "app", `rules: [{apiGroups: [""], resources: [configmaps, services], verbs: ["*"]}]`)
	binding := s.object("rbac.authorization.k8s.io/v1 RoleBinding", "app",
		"roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: app}, subjects: [{kind: ServiceAccount, name: app}]")
	app := func(more ...wire.Manifest) wire.Bundle {
		return s.teamApp("pos", append([]wire.Manifest{own, account, role, binding}, more...)...)
	}
	s.applied(release(app()))
	if level := s.field(agenttest.Namespace(s.name), "metadata", "labels", "pod-security.kubernetes.io/enforce"); level != "restricted" {
		t.Errorf("a platform app has made the team's namespace %s", level)
	}
	s.patch(own, "kubectl-edit", "data: {a: drifted}")
	s.eventually("the drift is repaired", func() bool { return s.field(own, "data", "a") == "team" })

	t.Log("the team's pods and users have the same bounds")
	for _, config := range []*rest.Config{s.as("system:serviceaccount:" + s.name + ":app"), s.as("ann", team.Group(s.name, team.RoleOperator))} {
		core := kubernetes.NewForConfigOrDie(config).CoreV1()
		wantError(t, core.ConfigMaps(s.name).Delete(t.Context(), "platform", metav1.DeleteOptions{}), "belongs to the platform's app platform")
		_, err := core.Services(s.name).Create(t.Context(), &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "a"},
			Spec: corev1.ServiceSpec{Type: corev1.ServiceTypeLoadBalancer, Ports: []corev1.ServicePort{{Port: 443}}}}, metav1.CreateOptions{})
		wantError(t, err, "is not a port of team")
	}
	viewer := kubernetes.NewForConfigOrDie(s.as("bob", team.Group(s.name, team.RoleViewer))).CoreV1()
	if _, err := viewer.Pods(s.name).List(t.Context(), metav1.ListOptions{}); err != nil {
		t.Error(err)
	}
	_, err := viewer.Secrets(s.name).List(t.Context(), metav1.ListOptions{})
	wantError(t, err, "forbidden")

	t.Log("objects of the platform and of the guard")
	s.reports(release(app(s.object("v1 ConfigMap", "platform", "data: {a: team}"))), wire.StateFailed, "belongs to the platform's app platform")
	s.reports(release(app(s.object("networking.k8s.io/v1 NetworkPolicy", team.ObjectName, "spec: {podSelector: {}}"))),
		wire.StateFailed, "belongs to the platform's app "+guard.App)
	s.applied(release(app()))
	if got := s.field(platforms, "data", "a"); got != "platform" {
		t.Errorf("the platform's object holds %q", got)
	}

	t.Log("hooks and health rules")
	b := app()
	outside := s.object("v1 ConfigMap", s.name, "metadata: {namespace: default}")
	b.Hooks = []wire.Hook{{Object: outside, Events: []wire.HookEvent{wire.PreUpgrade}}}
	const cause = `in the namespace "default"`
	s.reports(release(b), wire.StateFailed, cause)
	s.exists(false, outside)
	for _, rule := range []wire.HealthRule{
		{Name: "cel", CEL: &wire.CELRule{APIVersion: "v1", Kind: "Service", Namespace: "default", Name: "kubernetes", Healthy: "true"}},
		{Name: "http", HTTP: &wire.HTTPRule{Namespace: "default", Service: "kubernetes", Port: 443}},
		{Name: "job", Job: &wire.JobRule{Namespace: "default", Name: "a"}},
	} {
		b = app()
		b.Health = []wire.HealthRule{rule}
		s.reports(release(b), wire.StateProgressing, cause)
	}

	b = app()
	b.Health = []wire.HealthRule{{Name: "metrics", Metrics: &wire.MetricRule{Namespace: "default", Pods: "app=till", Port: "80", Path: "/metrics",
		Max: 0.05, Period: 200 * time.Millisecond, MinEvents: 50, Ratio: &wire.MetricRatio{Bad: "bad_total", Total: "total"}, OnBreach: wire.BreachHalt}}}
	s.reports(release(b), wire.StateHealthy, cause)

	t.Log("charts")
	chart := func(lookup string) wire.Bundle {
		b, _ := s.chart("  password: {{ randAlphaNum 20 }}\n  seen: {{ dig \"data\" \"a\" \"nothing\" (lookup \"v1\" \"ConfigMap\" "+lookup+") }}\n", "token: a")
		b.Team, b.Namespace, b.Guards.MaxDeletePercent = s.name, nil, 100
		return b
	}
	s.reports(release(chart(`"kube-system" "extension-apiserver-authentication"`)), wire.StateFailed, `may not use configmaps in the namespace "kube-system"`)
	b = chart(`.Release.Namespace "platform"`)
	s.applied(release(b))
	if got := string(s.secret(s.name, "db").Data["seen"]); got != "platform" {
		t.Errorf("lookup in the team's namespace gives %q", got)
	}
	b.Chart.Namespace = "default"
	s.reports(release(b), wire.StateFailed, "the chart's namespace: refused for team")
}

func TestTeamMoves(t *testing.T) {
	s := openShop(t, 1)
	namespace := agenttest.Namespace(s.name)
	config := s.object("v1 ConfigMap", "config", "")
	claim := s.object("v1 PersistentVolumeClaim", "data", "spec: {storageClassName: local-path, "+claimSpec+"}")
	elsewhere := s.object("v1 PersistentVolumeClaim", s.name, "metadata: {namespace: default}, spec: {"+claimSpec+"}")
	platform := bundle("pos", namespace, config, claim, elsewhere)
	s.applied(s.release(platform))
	s.patch(claim, "atoll-recovery", "metadata: {annotations: {atoll.dev/from-backup: x}}") // as a restore leaves a claim
	configUID, claimUID := s.live(config).GetUID(), s.live(claim).GetUID()
	isOf := func(owner string) {
		t.Helper()
		untouched(t, s.live(config), configUID)
		untouched(t, s.live(claim), claimUID)
		if got := s.field(config, "metadata", "labels", api.LabelTeam); got != owner {
			t.Fatalf("the app's objects are of team %q, want %q", got, owner)
		}
	}

	t.Log("a move that fails is rolled back, and the namespace stays the team's")
	guard, moved := s.guard(s.team()), s.teamApp("pos", config, claim)
	moved.Guards = wire.Guards{AllowDelete: []string{"PersistentVolumeClaim", "Namespace"}, MaxDeletePercent: 100}
	failing := moved
	failing.Progress.Deadline = 2 * time.Second
	failing.Health = []wire.HealthRule{{Name: "never", CEL: &wire.CELRule{APIVersion: "v1", Kind: "ConfigMap", Namespace: s.name, Name: "config", Healthy: "false"}}}
	s.reports(s.release(failing, guard), wire.StateRolledBack, "rule never")
	isOf("")
	if got := s.field(namespace, "metadata", "labels", "fleet.atoll.dev/app"); got != guard.App {
		t.Errorf("the namespace is of app %q", got)
	}

	t.Log("the team's allowDelete does not reach what the platform has left")
	s.reports(s.release(moved, guard), wire.StateHealthy, "kept, because guards do not allow to delete: PersistentVolumeClaim/default/")
	isOf(s.name)

	t.Log("back to the platform, which also gets the namespace")
	s.applied(s.release(platform))
	s.exists(false, s.teamBinding(), s.teamQuota())
	s.eventually("the namespace is the platform's", func() bool { return s.field(namespace, "metadata", "labels", api.LabelTeam) == "" })
	isOf("")
}

func TestTeamRevoked(t *testing.T) {
	s := openShop(t, 1)
	s.hub.ListKept()
	both, second := s.team(), s.name+"-2"
	both.Spec.Namespaces = append(both.Spec.Namespaces, second)
	in := func(o wire.Manifest) wire.Manifest {
		o["metadata"].(map[string]any)["namespace"] = second
		return o
	}
	app := func(name string, place func(wire.Manifest) wire.Manifest) (b wire.Bundle, config, hook wire.Manifest) {
		config, hook = place(s.object("v1 ConfigMap", name, "")), place(s.object("batch/v1 Job", name, "spec: {template: {spec: {restartPolicy: Never, "+restricted+"}}}"))
		b = s.teamApp(name, config)
		b.Hooks = []wire.Hook{{Object: hook, Events: []wire.HookEvent{wire.PreDelete}}}
		return b, config, hook
	}
	here := func(o wire.Manifest) wire.Manifest { return o }
	a, aConfig, aHook := app("a", here)
	b, bConfig, bHook := app("b", in)
	c, cConfig, cHook := app("c", here)
	claim := s.object("v1 PersistentVolumeClaim", "data", "spec: {storageClassName: replicated, "+claimSpec+"}")
	a.Objects = append(a.Objects, claim)
	s.applied(s.release(s.guard(both), a, b, c))
	uid := s.live(claim).GetUID()

	t.Log("a namespace is revoked; an app in the other one is removed with its hook")
	s.release(s.guard(s.team()), a)
	s.ends(s.running("c"), true)
	s.exists(false, bConfig, cConfig, bHook, cHook, in(s.teamBinding()))
	s.exists(true, in(s.teamQuota()), agenttest.Namespace(second))

	t.Log("the whole team is revoked")
	s.release()
	s.exists(false, aConfig, aHook, s.teamBinding())
	s.await(team.GuardApp(s.name), wire.StateHeld)
	untouched(t, s.live(claim), uid)
	s.exists(true, s.teamQuota(), s.object("networking.k8s.io/v1 NetworkPolicy", team.ObjectName, ""),
		s.manifest("{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicyBinding, metadata: {name: atoll-team-NS}}"))
}

func TestTeamLosesAHostAndAPort(t *testing.T) {
	s := openShop(t, 1)
	ingress := func(name, host string) wire.Manifest {
		return s.object("networking.k8s.io/v1 Ingress", name, "spec: {rules: [{host: "+host+"}]}")
	}
	lost := []wire.Manifest{ingress("lost", "a.loyalty.example"), s.object("v1 Service", "lost", "spec: {type: LoadBalancer, ports: [{port: 8443}]}")}
	kept := []wire.Manifest{ingress("kept", "loyalty.example"), s.object("v1 Service", "kept", "spec: {ports: [{port: 8443}]}")}
	app, platforms := s.teamApp("web", append(lost, kept...)...), ingress("platform", "till.example")
	s.applied(s.release(s.guard(s.team()), app))
	s.create(platforms)

	less := s.team()
	less.Spec.Hosts, less.Spec.Ports = []string{"loyalty.example"}, nil
	s.release(s.guard(less), app)
	s.exists(false, lost...)
	s.await("web", wire.StateFailed)
	s.exists(true, append(kept, platforms)...)

	s.applied(s.release(s.guard(s.team()), app))
	s.exists(true, lost...)
}

// Up to 0.4, the grant *.internal covered every name below atoll.internal.
func TestTeamKeepsItsHostsBelowTheSitesDomain(t *testing.T) {
	s := openShop(t, 1)
	ingress := func(name, host, path string) wire.Manifest {
		return s.object("networking.k8s.io/v1 Ingress", name, fmt.Sprintf(
			`metadata: {annotations: {nginx.ingress.kubernetes.io/server-alias: %[1]s}}, spec: {tls: [{hosts: [%[1]s]}], rules: [{host: %[1]s, `+
				`http: {paths: [{path: %[2]s, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}]}`, host, path))
	}
	const served, ofService = "points.oslo.atoll.internal", "db.shop.oslo.atoll.internal"
	before, after := s.team(), s.team()
	before.Spec.Hosts, after.Spec.Hosts = []string{served, ofService}, []string{"*.internal"}
	kept, lost := ingress("kept", served, "/"), ingress("lost", ofService, "/")
	s.applied(s.release(s.guard(before), s.teamApp("kept", kept), s.teamApp("lost", lost)))
	uid := s.live(kept).GetUID()

	s.release(s.guard(after), s.teamApp("kept", kept), s.teamApp("lost", lost))
	s.exists(false, lost)
	if st := s.await("lost", wire.StateFailed); !strings.Contains(st.Text, "ask the platform team for the host by name") {
		t.Errorf("the app says: %s", st.Text)
	}
	s.applied(s.release(s.guard(after), s.teamApp("kept", ingress("kept", served, "/v2"))))
	if s.live(kept).GetUID() != uid || !strings.Contains(s.field(kept, "spec", "rules"), "/v2") {
		t.Errorf("the Ingress was replaced, or not updated: %v", s.live(kept))
	}

	t.Log("a host that the object does not serve yet may be the platform's")
	s.release(s.guard(after), s.teamApp("kept", ingress("kept", "till.oslo.atoll.internal", "/")), s.teamApp("new", ingress("new", served, "/")))
	for _, app := range []string{"kept", "new"} {
		s.eventually(app+" is refused", func() bool {
			st, _ := s.hub.State(s.name, app)
			return strings.Contains(st.Text, "must name a host of team")
		})
	}
}

func TestTeamGuard(t *testing.T) {
	s := openShop(t, 1)
	s.create(agenttest.Namespace(s.name))
	s.serviceAccount()
	host := s.object("v1 Pod", "host", "spec: {hostPID: true, "+restricted+"}")
	s.create(host)
	s.create(s.object("v1 Pod", "root", `spec: {containers: [{name: main, image: "till:1"}]}`))
	d := s.release(s.guard(s.team()))
	s.reports(d, wire.StateFailed, "could reach the node through pod "+s.name+"/host")
	s.exists(false, s.teamBinding())
	s.deleteByHand(host)
	s.reports(d, wire.StateHealthy, "the nodes list no pod ranges")
	s.reports(d, wire.StateHealthy, "cannot be created again as they are: "+s.name+"/root")

	node := s.manifest("{apiVersion: v1, kind: Node, metadata: {name: NS}, spec: {podCIDR: 10.42.7.0/24, podCIDRs: [10.42.7.0/24]}}")
	s.create(node)
	defer s.deleteByHand(node)
	s.eventually("the policy follows the nodes", func() bool {
		return strings.Contains(s.field(s.object("networking.k8s.io/v1 NetworkPolicy", team.ObjectName, ""), "spec", "egress"), "except:[10.42.7.0/24]")
	})

	t.Log("an agent that may not impersonate")
	s.create(s.manifest(`{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: NS},
  rules: [{apiGroups: [admissionregistration.k8s.io], resources: ["*"], verbs: [get]}]}`))
	s.create(s.manifest(`{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: {name: NS},
  roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: NS}, subjects: [{kind: ServiceAccount, name: default, namespace: NS}]}`))
	token, err := s.api.kube.CoreV1().ServiceAccounts(s.name).CreateToken(t.Context(), "default", &authenticationv1.TokenRequest{}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	limited := rest.AnonymousClientConfig(s.api.config)
	limited.BearerToken = token.Status.Token
	_, c := s.clients(limited, nil)
	s.eventually("the error names the remedy", func() bool {
		return strings.Contains(fmt.Sprint(apply.AwaitTeam(t.Context(), c)), "grant its ServiceAccount the verb impersonate")
	})
}

func TestTeamStaging(t *testing.T) {
	s, f := openStagingShop(t, 1)
	secret := func(namespace string) wire.Manifest {
		return s.object("v1 Secret", s.name, fmt.Sprintf(`metadata: {namespace: %s}, type: kubernetes.io/dockerconfigjson, stringData: {.dockerconfigjson: '{"of":"%[1]s"}'}`, namespace))
	}
	pulls := func(namespace string) wire.Manifest {
		return s.object("apps/v1 Deployment", "web", "metadata: {namespace: "+namespace+"}, "+podsWith("", "", "imagePullSecrets: [{name: NS}],"))
	}
	s.create(secret("default"))
	s.release(s.guard(s.team()), s.teamApp("pos", secret(s.name), pulls(s.name), pulls("default")))
	s.awaitImages(f, staging.Current, fmt.Sprintf(`till:1[{"of":%q}]`, s.name))
}

// clients returns the agent's own client, and the one for the team's app pos.
func (s *shop) clients(config *rest.Config, m *guest.Map) (site, ofTeam *cluster.Cluster) {
	s.t.Helper()
	site, err := cluster.Connect(config)
	if err == nil {
		site.Guest = m
		ofTeam, err = site.As(s.name, "pos")
	}
	if err != nil {
		s.t.Fatal(err)
	}
	return site, ofTeam
}

func TestTeamOfGuest(t *testing.T) {
	s := openShop(t, 1)
	bounds := s.team()
	bounds.Spec.Hosts = append(bounds.Spec.Hosts, "*.atoll.internal", "*.internal")
	guard := s.guard(bounds)
	s.applied(s.release(guard)) // the host has the same team
	m := &guest.Map{Site: "oslo", Hosts: map[string]string{"loyalty.example": "loyalty.oslo.example", "till.example": "till.oslo.example"}}
	m.Add([]string{s.name})
	site, ofTeam := s.clients(s.api.config, m)
	put := func(c *cluster.Cluster, b wire.Bundle) error {
		rel, err := releases.Of(c, &releases.Input{Bundle: &b}, b.Objects, nil, nil)
		if err == nil {
			_, err = apply.Objects(t.Context(), c, rel.Unstructured(), apply.Policy{})
		}
		return err
	}
	if err := put(site, guard); err != nil {
		t.Fatal(err)
	}
	s.eventually("the guest's policy is in force", func() bool { return apply.AwaitTeam(t.Context(), ofTeam) == nil })
	ingress := func(host string) wire.Bundle {
		return s.teamApp("pos", s.object("networking.k8s.io/v1 Ingress", "web", "spec: {rules: [{host: "+host+"}]}"))
	}
	if err := put(ofTeam, ingress("loyalty.example")); err != nil {
		t.Error(err)
	}
	s.exists(true, s.object("networking.k8s.io/v1 Ingress", "web", "metadata: {namespace: NS--oslo}"))
	if err := put(ofTeam, ingress("web.NS.oslo.atoll.internal")); err != nil {
		t.Error(err)
	}
	wantError(t, put(ofTeam, ingress("web.NS.host.atoll.internal")), "must name a host of team")
	wantError(t, put(ofTeam, ingress("till.example")), "must name a host of team")
	_, err := ofTeam.Get(t.Context(), corev1.SchemeGroupVersion.WithKind("Secret"), s.name, "db")
	wantError(t, err, "forbidden")
}
