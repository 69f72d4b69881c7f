package render_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/atollhq/atoll/fleet/render"
)

// sized is a workload; spec and pod are further keys of those two mappings, each with its comma.
func sized(kind, name, spec, pod, resources string) string {
	return fmt.Sprintf(`---
apiVersion: apps/v1
kind: %s
metadata: {name: %s}
spec: {%s selector: {matchLabels: {app: a}}, template: {metadata: {labels: {app: a}}, spec: {%s containers: [{name: a, image: "a:1", resources: {%s}}]}}}
`, kind, name, spec, pod, resources)
}

func memory(amount string) string { return "requests: {memory: " + amount + "}" }

func siteOfNodes(name string, gibibytes ...int64) render.Site {
	s := render.Site{Name: name}
	for _, n := range gibibytes {
		s.NodeSizes = append(s.NodeSizes, render.NodeSize{MilliCPU: 2000, MemoryBytes: n << 30})
	}
	return s
}

func TestCapacity(t *testing.T) {
	const fits, afterLoss = "!would not fit", "app a would not fit after the loss of a node on 1 site (s): at s, "
	deployment := func(replicas int, resources string) string {
		return sized("Deployment", "till", fmt.Sprintf("replicas: %d,", replicas), "", resources)
	}
	daemon := func(pod string) string { return sized("DaemonSet", "logs", "", pod, memory("1Gi")) }
	sidecar := `initContainers: [{name: b, image: "b:1", restartPolicy: Always, resources: {requests: {memory: 1Gi}}}],`
	const scaler = "---\napiVersion: autoscaling/v2\nkind: HorizontalPodAutoscaler\nmetadata: {name: till}\n" +
		"spec: {minReplicas: 3, maxReplicas: 9, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: till}}\n"
	const job = "apiVersion: batch/v1\nkind: Job\nmetadata: {name: j}\n" +
		"spec: {template: {spec: {restartPolicy: Never, containers: [{name: a, image: 'a:1', resources: {requests: {memory: 7Gi}}}]}}}\n"
	for _, row := range []struct {
		name, manifest string
		nodes          []int64
		want           string
	}{
		{"an exact fit", deployment(2, memory("4Gi")), []int64{4, 4, 4}, fits},
		{"replicas", deployment(3, memory("3Gi")), []int64{4, 4, 4}, afterLoss + "all apps request 9Gi of memory, this one the most, and there is 8Gi on 2 nodes"},
		{"no replicas", deployment(0, memory("9Gi")), []int64{4, 4, 4}, fits},
		{"CPU", deployment(3, "requests: {cpu: 1500m}"), []int64{4, 4, 4}, afterLoss + "all apps request 4500m of CPU"},
		{"limits alone", deployment(3, "limits: {memory: 3Gi}"), []int64{4, 4, 4}, afterLoss},
		{"limits above requests", deployment(3, memory("1Gi")+", limits: {memory: 3Gi}"), []int64{4, 4, 4}, fits},
		{"one large node", deployment(1, memory("6Gi")), []int64{4, 8, 4}, afterLoss + "a pod of Deployment default/till requests 6Gi of memory, and no node has more than 4Gi"},
		{"a DaemonSet takes its share", deployment(1, memory("4Gi")) + daemon(""), []int64{4, 8, 4}, "no node has more than 3Gi"},
		{"a DaemonSet shrinks with the site", deployment(2, memory("3Gi")) + daemon(""), []int64{4, 4, 4}, fits},
		{"a DaemonSet for some nodes", deployment(2, memory("4Gi")) + daemon("nodeSelector: {gpu: large},"), []int64{4, 4, 4}, fits},
		{"a DaemonSet larger than a node", sized("DaemonSet", "logs", "", "", memory("3Gi")), []int64{2, 8}, "even with all nodes on 1 site (s): at s, DaemonSets request 3Gi"},
		{"pods that cannot share a node", deployment(2, memory("3Gi")) + sized("StatefulSet", "db", "", "", memory("3Gi")), []int64{5, 5, 5}, "3 pods request 3Gi of memory or more"},
		{"a sidecar", sized("Deployment", "till", "replicas: 2,", sidecar, memory("4Gi")), []int64{5, 5, 4}, afterLoss},
		{"an autoscaler", sized("Deployment", "till", "", "", memory("3Gi")) + scaler, []int64{4, 4, 4}, afterLoss},
		{"a Job", job, []int64{4, 4, 4}, fits},
		{"a single node", deployment(1, memory("3Gi")), []int64{4}, fits},
		{"a single node that is too small", deployment(1, memory("5Gi")), []int64{4}, "would not fit even with all nodes"},
		{"an absurd request", deployment(2_000_000_000, memory("7Ei")), []int64{4, 4}, "would not fit even with all nodes"},
		{"no report", deployment(9, memory("9Gi")), nil, fits},
		{"a node without a size", deployment(9, memory("9Gi")), []int64{4, 0}, fits},
	} {
		got := outcomeOf(repoOf("a/app.yaml", "", "a/m.yaml", row.manifest), []render.Site{siteOfNodes("s", row.nodes...)}, render.Index{})
		expectText(t, row.name, got, "!refused", row.want)
	}
}

func TestCapacityHonoursTaints(t *testing.T) {
	const small, tolerant, fits = "small=yes:NoSchedule", "tolerations: [{key: small, value: 'yes'}],", "!(s)"
	till := func(pod string) string { return sized("Deployment", "till", "replicas: 2,", pod, memory("3Gi")) }
	daemon := func(pod string) string { return sized("DaemonSet", "logs", "", pod, memory("2Gi")) }
	for _, row := range []struct {
		name, manifest string
		taints         []string
		want           string
	}{
		{"not tolerated", till(""), []string{small}, "(s): at s, all apps request 6Gi of memory, this one the most, and there is 4Gi on 1 node"},
		{"tolerated", till(tolerant), []string{small}, fits},
		{"one of two tolerated", till(tolerant), []string{small + ",gpu:NoExecute"}, "nodes tainted " + small + ",gpu:NoExecute"},
		{"both kinds of pods share the rest", till(tolerant) + sized("StatefulSet", "db", "", "", memory("3Gi")), []string{small}, "2 sites (plain, s)"},
		{"one untainted node", sized("Deployment", "till", "", "", ""), []string{small, small}, "loss of a node on 1 site (s): at s, no node is left for Deployment default/till"},
		{"no untainted node", till(""), []string{small, small, small}, "even with all nodes on 1 site (s)"},
		{"a DaemonSet that stays away", till(tolerant) + daemon(""), []string{small, small, small}, "1 site (plain)"},
		{"a DaemonSet that comes along", till(tolerant) + daemon(tolerant), []string{small, small, small}, "2 sites (plain, s)"},
	} {
		site := siteOfNodes("s", 4, 4, 4)
		for i, taints := range row.taints {
			site.NodeSizes[i].Taints = taints
		}
		got := outcomeOf(repoOf("a/app.yaml", "", "a/m.yaml", row.manifest), []render.Site{siteOfNodes("plain", 4, 4, 4), site}, render.Index{})
		expectText(t, row.name, got, "!refused", row.want)
	}
}

const lanesApp = "variables: {lanes: {type: int, default: 1}}"

func TestCapacityFollowsEachSitesVariablesAndApps(t *testing.T) {
	files := repoOf("a/app.yaml", lanesApp, "a/m.yaml", sized("Deployment", "till", `replicas: "${lanes}",`, "", memory("2Gi")),
		"b/app.yaml", "targets: [{sites: cafe=yes}]", "b/m.yaml", sized("Deployment", "cafe", "", "", memory("1Gi")))
	var sites []render.Site
	for name, lanes := range map[string]int64{"cafe": 4, "large": 5, "medium": 4, "small": 1} {
		s := siteOfNodes(name, 4, 4, 4)
		s.Variables, s.Labels = map[string]any{"lanes": lanes}, map[string]string{name: "yes"}
		sites = append(sites, s)
	}
	expectText(t, "four sites", outcomeOf(files, sites, render.Index{}), "after the loss of a node on 2 sites (cafe, large): at cafe, all apps request 9Gi", "leaves out Jobs")
}

// BenchmarkCapacity renders 30 apps for 10,000 sites, with and without the nodes that the estimate needs.
func BenchmarkCapacity(b *testing.B) {
	var files []string
	for i := range 30 {
		name := fmt.Sprint("app", i)
		files = append(files, name+"/app.yaml", lanesApp, name+"/m.yaml", sized("Deployment", name, `replicas: "${lanes}",`, "", memory("64Mi")+", limits: {cpu: 20m}"))
	}
	known := make([]render.Site, 10_000)
	for i := range known {
		known[i] = siteOfNodes(fmt.Sprint("s", i), 4, 4, 8)
		known[i].NodeSizes[0].MemoryBytes -= int64(i) << 12 // no two machines report the same
		known[i].Variables = map[string]any{"lanes": int64(1 + i%8)}
	}
	unknown := slices.Clone(known)
	for i := range unknown {
		unknown[i].NodeSizes = nil
	}
	for name, sites := range map[string][]render.Site{"with": known, "without": unknown} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if _, findings := load(repoOf(files...), sites, render.Index{}); len(findings) > 0 {
					b.Fatal(findings)
				}
			}
		})
	}
}
