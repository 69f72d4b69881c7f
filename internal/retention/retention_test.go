package retention_test

import (
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/internal/retention"
)

func parse(t *testing.T, text string) (o retention.Manifest) {
	t.Helper()
	if err := yaml.Unmarshal([]byte(text), &o); err != nil {
		t.Fatal(err)
	}
	return o
}

const database = `{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db, namespace: shop}, spec: {replicas: "${copies}", serviceName: peers,
  template: {metadata: {labels: {app: db}}, spec: {serviceAccountName: db, priorityClassName: high, imagePullSecrets: [{name: login}],
    containers: [{name: db, ports: [{containerPort: "${port}"}], envFrom: [{secretRef: {name: password}}]}],
    volumes: [{name: a, configMap: {name: settings}}, {name: b, persistentVolumeClaim: {claimName: wal}}]}}}}`

func TestNeeded(t *testing.T) {
	const rbac, policy = "apiVersion: rbac.authorization.k8s.io/v1, ", "apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, "
	rows := []struct {
		object            string
		removed, inUpdate bool // needed when the app is removed, and when it goes on
	}{
		{`apiVersion: v1, kind: Secret, metadata: {name: password, namespace: shop}`, true, true},
		{`apiVersion: v1, kind: Secret, metadata: {name: password, namespace: other}`, false, false},
		{`apiVersion: v1, kind: ConfigMap, metadata: {name: password, namespace: shop}`, false, false},
		{`apiVersion: v1, kind: ConfigMap, metadata: {name: settings, namespace: shop}`, true, true},
		{`apiVersion: v1, kind: Secret, metadata: {name: login, namespace: shop}`, true, true},
		{`apiVersion: v1, kind: Secret, metadata: {name: account-login, namespace: shop}`, true, true},
		{`apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: wal, namespace: shop}`, true, true},
		{`apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: {name: high}`, true, true},
		{rbac + `kind: ClusterRole, metadata: {name: elect}`, true, true},
		{rbac + `kind: Role, metadata: {name: elect, namespace: shop}`, false, false},
		{rbac + `kind: RoleBinding, metadata: {name: a, namespace: shop}, roleRef: {kind: ClusterRole, name: elect}, subjects: [{kind: ServiceAccount, name: db}]`, true, true},
		{rbac + `kind: RoleBinding, metadata: {name: b, namespace: shop}, roleRef: {kind: Role, name: elect}, subjects: [{kind: User, name: db}]`, false, false},
		{`apiVersion: v1, kind: ServiceAccount, metadata: {name: db, namespace: shop}, imagePullSecrets: [{name: account-login}]`, true, true},
		{`apiVersion: v1, kind: Service, metadata: {name: peers, namespace: shop}`, true, true},
		{`apiVersion: v1, kind: Service, metadata: {name: peers, namespace: shop}, spec: {type: NodePort}`, false, false},
		{`apiVersion: v1, kind: Service, metadata: {name: clients, namespace: shop}`, false, false},
		{policy + `metadata: {name: a, namespace: shop}, spec: {podSelector: {matchLabels: {app: db}}}`, true, false},
		{policy + `metadata: {name: b, namespace: shop}, spec: {podSelector: {matchLabels: {app: till}}}`, false, false},
	}
	var leaving []retention.Manifest
	for _, row := range rows {
		leaving = append(leaving, parse(t, "{"+row.object+"}"))
	}
	kept := []retention.Manifest{parse(t, `{apiVersion: v1, kind: Namespace, metadata: {name: shop}}`), parse(t, database)}
	removed, inUpdate := retention.Needed(kept, leaving, true), retention.Needed(kept, leaving, false)
	for i, row := range rows {
		if (removed[i] == 1) != row.removed || (inUpdate[i] == 1) != row.inUpdate {
			t.Errorf("%s: needed by %d on removal, and by %d in an update", row.object, removed[i], inUpdate[i])
		}
	}
}

func TestADroppedBindingIsRevokedWhileTheAppHasItsAccount(t *testing.T) {
	binding := parse(t, `{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: {name: a},
  roleRef: {kind: ClusterRole, name: admin}, subjects: [{kind: ServiceAccount, name: db, namespace: shop}]}`)
	if needed := retention.Needed([]retention.Manifest{parse(t, database)}, []retention.Manifest{binding}, false); len(needed) > 0 {
		t.Error("the binding stays")
	}
}

func TestPodsOfOtherKinds(t *testing.T) {
	const pod = `spec: {containers: [{name: a, envFrom: [{secretRef: {name: password}}]}]}`
	secret := parse(t, `{apiVersion: v1, kind: Secret, metadata: {name: password, namespace: default}}`)
	for _, workload := range []string{
		`{apiVersion: v1, kind: Pod, metadata: {name: a}, ` + pod + `}`,
		`{apiVersion: batch/v1, kind: CronJob, metadata: {name: a}, spec: {jobTemplate: {spec: {template: {` + pod + `}}}}}`,
	} {
		if needed := retention.Needed([]retention.Manifest{parse(t, workload)}, []retention.Manifest{secret}, true); len(needed) != 1 {
			t.Errorf("%s loses its Secret", workload)
		}
	}
}
