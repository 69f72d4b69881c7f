package transfer

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/internal/guest"
	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
)

// A team may create a Deployment with privileged pods outside Git: Pod Security refuses only the pods.
func TestNamespaceOfATeamReturnsRestricted(t *testing.T) {
	o := &unstructured.Unstructured{Object: map[string]any{"apiVersion": "v1", "kind": "Namespace"}}
	o.SetLabels(map[string]string{labelApp: "team-loyalty", "fleet.atoll.dev/team": "loyalty"})
	cleaned(o)
	if got := o.GetLabels(); got["pod-security.kubernetes.io/enforce"] != "restricted" || got[labelApp] != "" {
		t.Errorf("the labels are %v", got)
	}
}

// cluster is a site that hosts oslo.
const cluster = `
{apiVersion: v1, kind: Namespace, metadata: {name: shop}}
{apiVersion: v1, kind: Namespace, metadata: {name: shop--oslo}}
{apiVersion: v1, kind: Namespace, metadata: {name: kube-public}}
{apiVersion: v1, kind: ConfigMap, metadata: {name: mine, namespace: shop}}
{apiVersion: v1, kind: ConfigMap, metadata: {name: theirs, namespace: shop--oslo}}
{apiVersion: v1, kind: ConfigMap, metadata: {name: from-git, namespace: shop, labels: {fleet.atoll.dev/app: pos}}}
{apiVersion: v1, kind: ConfigMap, metadata: {name: kube-root-ca.crt, namespace: shop}}
{apiVersion: v1, kind: ConfigMap, metadata: {name: dns, namespace: kube-system, managedFields: [{manager: kubectl-create}]}}
{apiVersion: v1, kind: ConfigMap, metadata: {name: built-in, namespace: kube-system, managedFields: [{manager: atoll}]}}
{apiVersion: v1, kind: Secret, metadata: {name: atoll-ingress-ca, namespace: kube-system, managedFields: [{manager: atoll-ingress}]}}
{apiVersion: v1, kind: Secret, metadata: {name: atoll-ingress-ca, namespace: kube-system--oslo}}
{apiVersion: v1, kind: Secret, metadata: {name: atoll-app-ca, namespace: kube-system, managedFields: [{manager: atoll-certificates}]}}
{apiVersion: v1, kind: Secret, metadata: {name: tls, namespace: shop, labels: {atoll.dev/tls-service: till}}}
{apiVersion: v1, kind: Secret, metadata: {name: site-ca, namespace: atoll-ingress}}
{apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {name: leader, namespace: atoll-ingress}}
{apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: "atoll:reach:operator", namespace: shop}}
{apiVersion: v1, kind: ResourceQuota, metadata: {name: atoll-stopped, namespace: shop}}
{apiVersion: apps/v1, kind: ReplicaSet, metadata: {name: owned, namespace: shop, ownerReferences: [{controller: true}]}}
{apiVersion: v1, kind: Secret, metadata: {name: password, namespace: shop, ownerReferences: [{controller: true}]}}
{apiVersion: v1, kind: Secret, type: fleet.atoll.dev/generated.v1, metadata: {name: chart, namespace: kube-system}}
{apiVersion: v1, kind: Secret, type: fleet.atoll.dev/generated.v1, metadata: {name: their-chart, namespace: kube-system--oslo}}
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data, namespace: shop, labels: {fleet.atoll.dev/app: db}}}
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: cache, namespace: shop}}
{apiVersion: atoll.dev/v1, kind: SiteSettings, metadata: {name: site, managedFields: [{manager: kubectl}]}}
{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: admin, managedFields: [{manager: atoll}]}}`

func TestPlan(t *testing.T) {
	volumes := []volumeapi.VolumeBackup{{Namespace: "shop", Claim: "data"}, {Namespace: "shop--oslo", Claim: "sales"}}
	for name, row := range map[string]struct {
		from, to *guest.Map
		want     string
	}{
		"restore": {nil, nil, "/shop /site atoll-ingress/site-ca kube-system/atoll-ingress-ca kube-system/chart kube-system/dns shop/cache shop/mine shop/password; fills [shop/data]; lacks [shop/cache]"},
		"failover": {nil, &guest.Map{Site: "b"},
			"/shop--b kube-system--b/atoll-ingress-ca kube-system--b/chart shop--b/cache shop--b/mine shop--b/password shop--b/tls; fills [shop--b/data]; lacks [shop--b/cache]"},
		"failback": {&guest.Map{Site: "oslo"}, nil, "/shop kube-system/atoll-ingress-ca kube-system/their-chart shop/theirs; fills [shop/sales]; lacks []"},
	} {
		archive := &Archive{Guests: []string{"oslo"}}
		for line := range strings.Lines(strings.TrimSpace(cluster)) {
			o := &unstructured.Unstructured{}
			if err := yaml.Unmarshal([]byte(line), &o.Object); err != nil {
				t.Fatal(err)
			}
			if exported(o) {
				archive.Objects = append(archive.Objects, cleaned(o))
			}
		}
		plan := NewPlan(archive, volumes, row.from, row.to)
		var objects, claims []string
		for _, o := range slices.Concat(plan.Early, plan.Late) {
			objects = append(objects, o.GetNamespace()+"/"+o.GetName())
		}
		for _, c := range plan.Claims {
			claims = append(claims, c.Namespace+"/"+c.Name)
		}
		slices.Sort(objects)
		if got := fmt.Sprintf("%s; fills %v; lacks %v", strings.Join(objects, " "), claims, plan.Unsaved); got != row.want {
			t.Errorf("%s:\n got %s\nwant %s", name, got, row.want)
		}
	}
}

func TestPlanNamesLostClaimsAsAtHome(t *testing.T) {
	archive := &Archive{Guests: []string{"oslo"}, Expendable: []string{"shop--oslo/cache"}}
	for _, name := range []string{"cache", "ledger", "saved"} {
		o := &unstructured.Unstructured{}
		o.SetAPIVersion("v1")
		o.SetKind("PersistentVolumeClaim")
		o.SetNamespace("shop--oslo")
		o.SetName(name)
		archive.Objects = append(archive.Objects, o.Object)
	}
	saved := []volumeapi.VolumeBackup{{Namespace: "shop--oslo", Claim: "saved"}}
	plan := NewPlan(archive, saved, &guest.Map{Site: "oslo"}, &guest.Map{Site: "oslo"})
	if got := fmt.Sprint(plan.Lost, plan.Unsaved); got != "[shop/ledger] [shop--oslo/cache shop--oslo/ledger]" {
		t.Errorf("lost and unsaved are %s", got)
	}
}

func FuzzArchive(f *testing.F) {
	f.Add([]byte(`{"objects":[{"apiVersion":"v1","kind":"Secret","metadata":{"namespace":"a--b"},"data":{"k":"YQ=="}},null],"names":["s.a--b"]}`))
	f.Fuzz(func(_ *testing.T, data []byte) {
		if archive, err := DecodeArchive(data); err == nil {
			NewPlan(archive, nil, &guest.Map{Site: "b"}, &guest.Map{Site: "b"})
		}
	})
}
