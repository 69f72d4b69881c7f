package render_test

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
)

func TestPodSecurityWarnings(t *testing.T) {
	const label = "pod-security.kubernetes.io/enforce: "
	namespace := func(level string) string {
		return "apiVersion: v1\nkind: Namespace\nmetadata: {name: shop, labels: {" + label + level + "}}\n"
	}
	plain, host := workloadOf("Deployment", "", "a", ""), workloadOf("DaemonSet", "", "a", ", hostNetwork: true")
	cron := "apiVersion: batch/v1\nkind: CronJob\nmetadata: {name: j}\nspec:\n  schedule: '@daily'\n" +
		"  jobTemplate: {spec: {template: {spec: {hostPID: true, restartPolicy: Never, containers: [{name: c, image: 'c:1'}]}}}}\n"
	for name, row := range map[string]struct {
		app, manifest, other string
		want                 []string
	}{
		"allowed": {"", plain, "", []string{"!Pod Security"}},
		"host network": {"namespace: shop", host, "", []string{
			"till/m.yaml:6: spec.template: DaemonSet shop/till: Pod Security (baseline) will reject its pods: host namespaces (hostNetwork=true)",
			"`namespaceLabels: {" + label + "privileged}` in till/app.yaml",
		}},
		"CronJob":              {"", cron, "", []string{"hostPID=true"}},
		"namespaceLabels":      {"namespace: shop\nnamespaceLabels: {" + label + "privileged}", host, "", []string{"!Pod Security"}},
		"exempt namespace":     {"namespace: kube-system", host, "", []string{"!Pod Security"}},
		"label of another app": {"namespace: shop", host, namespace("privileged"), []string{"!Pod Security"}},
		"restricted": {"namespace: shop", plain, namespace("restricted"), []string{
			"Pod Security (restricted)", "give Namespace shop (base/m.yaml) the label `" + label + "baseline`",
		}},
		"by a variable": {"variables: {host: {type: bool, default: true}}", strings.Replace(host, "true", "'${host}'", 1), "", []string{"hostNetwork=true"}},
	} {
		files := repoOf("till/app.yaml", row.app, "till/m.yaml", row.manifest)
		if row.other != "" {
			files = repoOf("till/app.yaml", row.app, "till/m.yaml", row.manifest, "base/app.yaml", "", "base/m.yaml", row.other)
		}
		for _, sites := range [][]render.Site{nil, {{Name: "s"}}} {
			expectText(t, name, outcomeOf(files, sites, render.Index{}), append(row.want, "!refused")...)
		}
	}
}

func TestIngressAndAutoscalerWarnings(t *testing.T) {
	const (
		ingress = "apiVersion: networking.k8s.io/v1\nkind: Ingress\nmetadata: {name: portal}\n" +
			"spec: {ingressClassName: web, defaultBackend: {service: {name: portal, port: {number: 80}}}}\n"
		class  = "apiVersion: networking.k8s.io/v1\nkind: IngressClass\nmetadata: {name: web}\nspec: {controller: example.com/web}\n"
		scaler = "apiVersion: autoscaling/v2\nkind: HorizontalPodAutoscaler\nmetadata: {name: h}\n" +
			"spec: {maxReplicas: 3, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: till}}\n"
	)
	deployment := workloadOf("Deployment", "", "a", "")
	for name, row := range map[string]struct{ one, other, otherApp, want string }{
		"served":               {ingress, class, "", "!warning"},
		"controller elsewhere": {ingress, class, "targets: [{sites: big}]", `brings the IngressClass "web"`},
		"other class":          {ingress, strings.Replace(class, "web}", "proxy}", 1), "", `brings the IngressClass "web"`},
		"no replicas":          {deployment, scaler, "", "!warning"},
		"replicas":             {deployment + "  replicas: 2\n", scaler, "", "a/m.yaml:9: spec.replicas: Deployment default/till: sets replicas"},
		"other namespace":      {deployment + "  replicas: 2\n", scaler, "namespace: kube-system", "!warning"},
	} {
		files := repoOf("a/app.yaml", "", "a/m.yaml", row.one, "b/app.yaml", row.otherApp, "b/m.yaml", row.other)
		expectText(t, name, outcomeOf(files, []render.Site{{Name: "s"}}, render.Index{}), row.want, "!refused")
	}
}

func TestServicesOnOnePort(t *testing.T) {
	const (
		balancer = "type: LoadBalancer, ports: [{port: 30080}]"
		nodePort = "type: NodePort, ports: [{port: 80, nodePort: 30080}]"
		variable = "type: LoadBalancer, ports: [{port: '${port}'}]"
		declares = "variables: {port: {type: int, default: 81}}"
	)
	udp := func(spec string) string { return strings.Replace(spec, "}]", ", protocol: UDP}]", 1) }
	sites := []render.Site{{Name: "s1"}, {Name: "s2", Variables: map[string]any{"port": int64(30080)}}}
	for name, row := range map[string]struct {
		one, other, otherApp string
		want                 []string
	}{
		"two balancers": {balancer, balancer, "", []string{
			"refused: b/m.yaml:4: spec.ports[0].port: Service default/b: 30080/TCP is also the port of Service default/a (a/m.yaml), and site s1 has both",
		}},
		"other protocol":         {balancer, udp(balancer), "", []string{"!refused"}},
		"other controller":       {balancer, balancer + ", loadBalancerClass: example.com/other", "", []string{"!refused"}},
		"ClusterIP":              {balancer, "ports: [{port: 30080}]", "", []string{"!refused"}},
		"other sites":            {balancer, balancer, "targets: [{sites: big}]", []string{"!refused"}},
		"node port twice":        {nodePort, udp(nodePort), "", []string{"refused", "is also the nodePort of"}},
		"balancer on node port":  {nodePort, balancer, "", []string{"refused"}},
		"value given at the hub": {balancer, variable, declares, []string{"!refused", "warning: ", "site s2 has both"}},
	} {
		files := repoOf("a/app.yaml", "", "a/m.yaml", serviceOf("a", row.one), "b/app.yaml", row.otherApp, "b/m.yaml", serviceOf("b", row.other))
		expectText(t, name, outcomeOf(files, sites, render.Index{}), row.want...)
	}

	files := repoOf("a/app.yaml", declares, "a/m.yaml", serviceOf("a", balancer)+"---\n"+serviceOf("b", variable),
		"sites/all.yaml", "site: s1\n---\nsite: s2\nvariables: {port: 30080}\n")
	expectText(t, "value in the repository", outcomeOf(files, nil, render.Index{}), "refused", "site s2 has both")
	fleet, _ := repo.Load(files)
	r, findings := (&render.Renderer{Accepted: true}).Render(t.Context(), fleet, nil, render.Index{})
	if len(findings) > 0 || r.Sites["s2"][0].Unfit != "" {
		t.Errorf("a commit that was already released is held back: %v %v", findings, r)
	}
}
