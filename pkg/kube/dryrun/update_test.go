package dryrun_test

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

const (
	updatedPods = `selector: {matchLabels: {app: a}}, template: {metadata: {labels: {app: a, tier: b}}, spec: {containers: [{name: c, image: "c:1"}]}}`
	updatedMeta = "metadata: {name: a, namespace: shop}\n"
	updatedKind = `apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: tills.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Till, plural: tills}
  versions:
  - name: v1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec:
            type: object
            properties:
              lanes: {type: integer}
              serial: {type: string, x-kubernetes-validations: [{rule: self == oldSelf, message: is fixed}]}
`
)

func TestUpdate(t *testing.T) {
	const (
		deployment = "apiVersion: apps/v1\nkind: Deployment\n" + updatedMeta + "spec: {" + updatedPods + "}"
		claimSpec  = "spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 2Gi}}}"
		claim      = "apiVersion: v1\nkind: PersistentVolumeClaim\n" + updatedMeta + claimSpec
		set        = "apiVersion: apps/v1\nkind: StatefulSet\n" + updatedMeta + "spec: {replicas: 1, " + updatedPods +
			", volumeClaimTemplates: [{metadata: {name: data}, " + claimSpec + "}]}"
		service  = "apiVersion: v1\nkind: Service\n" + updatedMeta + "spec: {type: ClusterIP, ports: [{port: 80}]}"
		settings = "apiVersion: v1\nkind: ConfigMap\n" + updatedMeta + "immutable: true\ndata: {a: one}"
		binding  = "apiVersion: rbac.authorization.k8s.io/v1\nkind: RoleBinding\n" + updatedMeta + "roleRef: {kind: Role, name: reader}"
		till     = "apiVersion: example.com/v1\nkind: Till\n" + updatedMeta + "spec: {serial: first, lanes: 1}"
	)
	local := strings.Replace(service, "ClusterIP", "LoadBalancer, externalTrafficPolicy: Local", 1)
	s := dryrun.New()
	if err := s.Define(object(t, updatedKind)); err != nil {
		t.Fatal(err)
	}
	for name, row := range map[string]struct{ object, from, to, want string }{
		"image":                 {deployment, "c:1", "c:2", ""},
		"switch to Recreate":    {deployment, "spec: {selector", "spec: {strategy: {type: Recreate}, selector", ""},
		"selector":              {deployment, "{app: a}}", "{app: a, tier: b}}", "spec.selector: field is immutable"},
		"invalid on its own":    {deployment, "name: c,", "name: C,", ""},
		"claim grows":           {claim, "2Gi", "3Gi", ""},
		"same size, other unit": {claim, "2Gi", "2048Mi", ""},
		"claim shrinks":         {claim, "2Gi", "1Gi", "spec.resources.requests.storage: field can not be less than"},
		"access mode":           {claim, "ReadWriteOnce", "ReadWriteMany", "spec.accessModes: spec is immutable"},
		"default written out":   {set, "replicas: 1", "replicas: 2, podManagementPolicy: OrderedReady", ""},
		"claim template":        {strings.Replace(set, "1, ", "2, ", 1), "2Gi", "3Gi", "spec.volumeClaimTemplates: field is immutable"},
		"to LoadBalancer":       {service, "ClusterIP", "LoadBalancer", ""},
		"from LoadBalancer":     {local, "LoadBalancer, externalTrafficPolicy: Local", "ClusterIP", ""},
		"port of LoadBalancer":  {local, "80", "81", ""},
		"to ExternalName":       {service, "ClusterIP", "ExternalName, externalName: example.com", ""},
		"address written out":   {service, "ClusterIP", "ClusterIP, clusterIP: 10.43.0.9, ipFamilies: [IPv4]", ""},
		"to headless":           {service, "ClusterIP", "ClusterIP, clusterIP: None", "spec.clusterIPs.0: may not change"},
		"immutable data":        {settings, "one", "two", "data: field is immutable"},
		"role of a binding":     {binding, "reader", "writer", "roleRef: "},
		"schema of a kind":      {updatedKind, "integer", "string", ""},
		"scope of a kind":       {updatedKind, "Namespaced", "Cluster", "spec.scope: field is immutable"},
		"stored version goes":   {updatedKind, "name: v1", "name: v2", "status.storedVersions.0: "},
		"custom field":          {till, "lanes: 1", "lanes: 2", ""},
		"transition rule":       {till, "first", "second", "spec.serial: is fixed"},
		"unknown kind":          {strings.Replace(till, "Till", "Scale", 1), "first", "second", ""},
	} {
		if !strings.Contains(row.object, row.from) {
			t.Fatalf("%s: the object has no %q", name, row.from)
		}
		var got []string
		for _, p := range s.Update(object(t, row.object), object(t, strings.Replace(row.object, row.from, row.to, 1))) {
			got = append(got, strings.Join(p.Path, ".")+": "+p.Text)
		}
		if (row.want == "" && len(got) > 0) || (row.want != "" && (len(got) != 1 || !strings.HasPrefix(got[0], row.want))) {
			t.Errorf("%s: got %q, want %q", name, got, row.want)
		}
	}
}
