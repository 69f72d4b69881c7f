package mcs_test

import (
	"fmt"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation"
	mcsv1 "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/atollhq/atoll/fleet/internal/mcs"
)

func export(key, value string) *mcsv1.ServiceExport {
	return &mcsv1.ServiceExport{ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{key: value}}}
}

func importOf(sites string, ports ...mcsv1.ServicePort) *mcsv1.ServiceImport {
	return &mcsv1.ServiceImport{
		ObjectMeta: metav1.ObjectMeta{Name: "db", Annotations: map[string]string{mcs.ImportFromSites: sites}},
		Spec:       mcsv1.ServiceImportSpec{Type: mcsv1.ClusterSetIP, Ports: ports},
	}
}

func TestAudience(t *testing.T) {
	for _, row := range []struct{ name, key, value, admitted, problem string }{
		{"names", mcs.ExportToSites, "shop-1, hq\n", "shop-1 hq", ""},
		{"a pattern", mcs.ExportToSites, "shop-*", "shop-1 shop-10", ""},
		{"all sites, but not the hub's side", mcs.ExportToSites, "*", "shop-1 shop-10 hq hub", ""},
		{"a site named hub", mcs.ExportToSites, "hub", "hub", ""},
		{"the hub's side", mcs.ExportToHub, "true", "users", ""},
		{"an empty list", mcs.ExportToSites, "", "", ""},
		{"one bad name spoils the list", mcs.ExportToSites, "hq, shop-[12]", "", "not a site name"},
		{"yes", mcs.ExportToHub, "yes", "", "not a boolean"},
		{"a misspelt key", "atoll.dev/export-to-site", "hq", "", "has no meaning"},
		{"no key", "other", "hq", "", "does not name"},
	} {
		audience, err := mcs.ReadExport(export(row.key, row.value))
		var admitted []string
		for _, site := range []string{"shop-1", "shop-10", "hq", "hub"} {
			if audience.AdmitsSite(site) {
				admitted = append(admitted, site)
			}
		}
		if audience.Hub {
			admitted = append(admitted, "users")
		}
		if strings.Join(admitted, " ") != row.admitted || (err == nil) != (row.problem == "") || !strings.Contains(fmt.Sprint(err), row.problem) {
			t.Errorf("%s: admits %q, error %v", row.name, admitted, err)
		}
	}
}

func TestImport(t *testing.T) {
	sql := mcsv1.ServicePort{Name: "sql", Port: 5432}
	headless := importOf("hq", sql)
	headless.Spec.Type = mcsv1.Headless
	var many strings.Builder
	for i := range mcs.MaxListeners + 1 {
		fmt.Fprintf(&many, "s%d ", i)
	}
	for want, imp := range map[string]*mcsv1.ServiceImport{
		"[{hq db-from-hq} {eu.1 db-from-eu-1}] <nil>": importOf("hq, eu.1, hq", sql),
		"the same DNS name":                           importOf("eu.1, eu-1", sql),
		"not a site name":                             importOf("shop-*", sql),
		"no more than 63":                             importOf(strings.Repeat("s", 56), sql),
		"only TCP":                                    importOf("hq", mcsv1.ServicePort{Port: 53, Protocol: "UDP"}),
		"listed twice":                                importOf("hq", sql, sql),
		"lacks a valid name":                          importOf("hq", sql, mcsv1.ServicePort{Port: 80}),
		"spec.ports is empty":                         importOf("hq"),
		"Headless is not supported":                   headless,
		"the limit is":                                importOf(many.String(), sql),
	} {
		if got := fmt.Sprint(mcs.ReadImport(imp)); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestImportIsNotHealthyBeforeItsNewSitesAreSetUp(t *testing.T) {
	for sites, want := range map[string]string{"hq": "", "hq, shop": "the site is setting up its Services"} {
		imp := importOf(sites, mcsv1.ServicePort{Port: 80})
		imp.Kind = mcsv1.ServiceImportKindName
		imp.Status.Clusters = []mcsv1.ClusterStatus{{Cluster: "hq"}}
		imp.Status.Conditions = []metav1.Condition{{Type: "Ready", Status: metav1.ConditionTrue}}
		fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(imp)
		if got := mcs.Problem(&unstructured.Unstructured{Object: fields}); got != want || err != nil {
			t.Errorf("%s: %q, %v", sites, got, err)
		}
	}
}

func FuzzSiteLists(f *testing.F) {
	f.Add("hq, shop-*\teu.1")
	f.Fuzz(func(t *testing.T, list string) {
		if audience, err := mcs.ReadExport(export(mcs.ExportToSites, list)); err != nil && len(audience.Sites) > 0 {
			t.Error("an invalid export admits sites")
		}
		sources, _ := mcs.ReadImport(importOf(list, mcsv1.ServicePort{Port: 80}))
		for _, s := range sources {
			if len(validation.IsDNS1035Label(s.Service)) > 0 {
				t.Errorf("%q cannot name a Service", s.Service)
			}
		}
	})
}
