package fleet_test

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
)

// badPush is an ordinary mistake that passes the hub's checks and stops every sale.
type badPush struct {
	name string
	app  string // one that must report the rollback
	edit func(*shop) map[string]string
}

// edited returns a file of the repository with one text replaced, for commit.
func (s *shop) edited(file, from, to string) map[string]string {
	s.t.Helper()
	text, err := os.ReadFile(filepath.Join(s.work.dir, file))
	if err != nil || !strings.Contains(string(text), from) {
		s.t.Fatalf("%s lacks %q: %v", file, from, err)
	}
	return map[string]string{file: strings.Replace(string(text), from, to, 1)}
}

func badPushes() []badPush {
	type edit = func(*shop) map[string]string
	change := func(app, from, to string) edit {
		return func(s *shop) map[string]string { return s.edited("apps/"+app+"/"+app+".yaml", from, to) }
	}
	add := func(app, manifest string) edit {
		return func(*shop) map[string]string {
			config := "{}\n"
			if strings.Contains(manifest, "kind: Secret") {
				config = "allow: {clearText: [Secret/" + app + "]}\n"
			}
			return map[string]string{"apps/" + app + "/app.yaml": config, "apps/" + app + "/objects.yaml": manifest + "\n"}
		}
	}
	both := func(a, b edit) edit {
		return func(s *shop) map[string]string {
			files := a(s)
			maps.Copy(files, b(s))
			return files
		}
	}
	policy := func(spec string) edit {
		return add("security", "{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: rule}, spec: "+spec+"}")
	}
	annotate := func(annotations string) edit {
		annotations = strings.ReplaceAll(annotations, "@", "nginx.ingress.kubernetes.io/")
		return change("till", "kind: Ingress\nmetadata: {name: till", "kind: Ingress\nmetadata: {name: till, annotations: {"+annotations+"}")
	}
	return []badPush{
		{"default-deny", "security", policy("{podSelector: {}, policyTypes: [Ingress]}")},
		{"removal", "till", func(s *shop) map[string]string { s.work.git("rm", "-qr", "apps/till"); return nil }},
		{"quota", "quota", both(
			add("quota", "{apiVersion: v1, kind: ResourceQuota, metadata: {name: memory}, spec: {hard: {limits.memory: 8Gi}}}"),
			change("db", "metadata: {labels: {app: db}}", "metadata: {labels: {app: db, tier: data}}"))},
		{"dns", "dns", add("dns", `{apiVersion: v1, kind: ConfigMap, metadata: {name: coredns-custom, namespace: kube-system},
  data: {db.override: "rewrite name exact db.shop.svc.cluster.local postgres.shop.svc.cluster.local"}}`)},
		{"password", "till", both(
			add("users", `{apiVersion: v1, kind: Secret, metadata: {name: users}, stringData: {auth: "office:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g="}}`),
			annotate("@auth-type: basic, @auth-secret: users"))},
		{"ingress-host", "till", change("till", "rules: [{", "rules: [{host: til.shop.example, ")},
		{"ingress-path", "till", change("till", "path: /,", "path: /api,")},
		{"allowlist", "till", annotate("@allowlist-source-range: 192.0.2.0/24")},
		{"rewrite", "till", annotate("@rewrite-target: /api")},
		{"target-port", "till", change("till", "targetPort: 8080", "targetPort: 8000")},
		{"service-port", "till", change("till", "ports: [{port: 80,", "ports: [{port: 8080,")},
		{"database-port", "db", change("db", "ports: [{port: 5432}]", "ports: [{port: 5433}]")},
		{"selector", "db", change("db", "selector: {app: db}", "selector: {app: postgres}")},
		{"egress", "security", policy("{podSelector: {matchLabels: {app: till}}, policyTypes: [Egress], egress: [{ports: [{port: 443}]}]}")},
		{"no-replicas", "till", change("till", "replicas: 2", "replicas: 0")},
	}
}
