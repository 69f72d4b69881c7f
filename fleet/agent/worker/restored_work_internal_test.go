package worker

import (
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestWhichCompletedJobsRunAgain(t *testing.T) {
	const (
		rbac     = "apiVersion: rbac.authorization.k8s.io/v1"
		subjects = "subjects: [{kind: ServiceAccount, name: setup, namespace: shop}]"
		mounts   = "volumes: [{name: v, persistentVolumeClaim: {claimName: files}}]"
		database = "{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db, namespace: shop}}"
	)
	clusterRole := func(rule string) string {
		return "{" + rbac + ", kind: ClusterRole, metadata: {name: r}, rules: [" + rule + "]}\n" +
			"{" + rbac + ", kind: ClusterRoleBinding, metadata: {name: b}, roleRef: {kind: ClusterRole, name: r}, " + subjects + "}\n"
	}
	role := func(rule string) string {
		return "{" + rbac + ", kind: Role, metadata: {name: r, namespace: shop}, rules: [" + rule + "]}\n" +
			"{" + rbac + ", kind: RoleBinding, metadata: {name: b, namespace: shop}, roleRef: {kind: Role, name: r}, " + subjects + "}\n"
	}
	secret := func(data string) string {
		return "{apiVersion: v1, kind: Secret, metadata: {name: tls, namespace: shop}, data: {tls.crt: '" + data + "'}}"
	}
	certgen := clusterRole("{apiGroups: [admissionregistration.k8s.io], resources: [validatingwebhookconfigurations], verbs: [get, update]}")
	secrets := role("{apiGroups: [''], resources: [secrets], verbs: [create, update]}")
	for name, row := range map[string]struct {
		pod, objects, filled, empty string
		runs                        bool
	}{
		"no claims":                      {},
		"a restored database":            {objects: database, filled: "shop/data-db-0", empty: "shop/cache"},
		"an empty database":              {objects: database, filled: "shop/data-other-0", empty: "shop/data-db-0", runs: true},
		"one restored replica":           {objects: database, filled: "shop/data-db-1", empty: "shop/data-db-0"},
		"its own claim is empty":         {pod: mounts, objects: database, filled: "shop/data-db-0", empty: "shop/files", runs: true},
		"its own claim is restored":      {pod: mounts, objects: database, filled: "shop/files", empty: "shop/data-db-0"},
		"an empty dependency":            {filled: "shop/other", empty: "queues/data-broker-0", runs: true},
		"an operator's empty claim":      {filled: "office/files", empty: "shop/pg-1", runs: true},
		"a stranger's empty claim":       {empty: "office/files"},
		"certgen":                        {objects: certgen + database, filled: "shop/data-db-0", runs: true},
		"certgen's rights, and a claim":  {pod: mounts, objects: certgen, filled: "shop/files"},
		"another account's rights":       {objects: strings.ReplaceAll(certgen, "name: setup", "name: operator")},
		"reads definitions":              {objects: clusterRole("{apiGroups: [apiextensions.k8s.io], resources: ['*'], verbs: [get]}")},
		"all rights in its namespace":    {objects: role("{apiGroups: ['*'], resources: ['*'], verbs: ['*']}")},
		"creates a Secret that is saved": {objects: secrets + secret("YQ==")},
		"fills a placeholder":            {objects: secrets + secret(""), runs: true},
	} {
		p := &pastWork{
			Restored: &records.Restored{Healthy: "key", Filled: strings.Fields(row.filled), Empty: strings.Fields(row.empty)}, release: "key",
			dependencies: []cluster.Ref{{Group: "apps", Kind: "StatefulSet", Namespace: "queues", Name: "broker"}},
		}
		job := "{apiVersion: batch/v1, kind: Job, metadata: {name: setup, namespace: shop}, spec: {template: {spec: {serviceAccountName: setup, " + row.pod + "}}}}\n"
		for line := range strings.Lines(job + row.objects) {
			o := &unstructured.Unstructured{}
			checktest.NoError(t, yaml.Unmarshal([]byte(line), &o.Object))
			p.objects = append(p.objects, o)
		}
		if runs := !p.coversJob(p.objects[0]); runs != row.runs {
			t.Errorf("%s: runs again is %t", name, runs)
		}
	}
}
