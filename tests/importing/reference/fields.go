package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	argov1 "github.com/argoproj/argo-cd/v3/pkg/apis/application/v1alpha1"
	helmv2 "github.com/fluxcd/helm-controller/api/v2"
	kustomizev1 "github.com/fluxcd/kustomize-controller/api/v1"
	sourcev1 "github.com/fluxcd/source-controller/api/v1"
	k3sv1 "github.com/k3s-io/helm-controller/pkg/apis/helm.cattle.io/v1"
	fleetv1 "github.com/rancher/fleet/pkg/apis/fleet.cattle.io/v1alpha1"
	"sigs.k8s.io/kustomize/api/types"
)

// sections are the types that the import's table has a section for. Where one holds another, the listing stops.
var sections = map[string]any{
	"Flux Kustomization": kustomizev1.KustomizationSpec{}, "Flux HelmRelease": helmv2.HelmReleaseSpec{},
	"Flux GitRepository": sourcev1.GitRepositorySpec{}, "Flux OCIRepository": sourcev1.OCIRepositorySpec{},
	"Flux HelmRepository": sourcev1.HelmRepositorySpec{}, "Flux HelmChart": sourcev1.HelmChartSpec{}, "Flux Bucket": sourcev1.BucketSpec{},
	"Argo CD Application": argov1.ApplicationSpec{}, "Argo CD source": argov1.ApplicationSource{},
	"Argo CD ApplicationSet": argov1.ApplicationSetSpec{}, "Argo CD generator": argov1.ApplicationSetGenerator{},
	"kustomize helmCharts":  types.HelmChart{},
	"Rancher Fleet GitRepo": fleetv1.GitRepoSpec{}, "Rancher Fleet fleet.yaml": fleetv1.FleetYAML{}, "Rancher Fleet target": fleetv1.BundleTarget{},
	"K3s HelmChart": k3sv1.HelmChartSpec{}, "K3s HelmChartConfig": k3sv1.HelmChartConfigSpec{},
}

func printFields() error {
	ends := map[reflect.Type]bool{reflect.TypeFor[argov1.ApplicationSetTemplate](): true, reflect.TypeFor[argov1.ApplicationSetNestedGenerator](): true}
	for _, value := range sections {
		ends[reflect.TypeOf(value)] = true
	}
	for _, name := range slices.Sorted(maps.Keys(sections)) {
		paths := fieldsOf(reflect.TypeOf(sections[name]), "", ends)
		slices.Sort(paths)
		if _, err := fmt.Printf("[%s]\n%s\n", name, strings.Join(slices.Compact(paths), "\n")); err != nil {
			return err
		}
	}
	return nil
}

func fieldsOf(t reflect.Type, prefix string, ends map[reflect.Type]bool) (paths []string) {
	for field := range t.Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		inner := field.Type
		for inner.Kind() == reflect.Pointer || inner.Kind() == reflect.Slice {
			inner = inner.Elem()
		}
		switch {
		case name == "-" || !field.IsExported():
		case name == "" && field.Anonymous:
			paths = append(paths, fieldsOf(inner, prefix, ends)...)
		case inner.Kind() != reflect.Struct || ends[inner] || reflect.PointerTo(inner).Implements(reflect.TypeFor[json.Unmarshaler]()):
			paths = append(paths, prefix+name)
		default:
			paths = append(paths, fieldsOf(inner, prefix+name+".", ends)...)
		}
	}
	return paths
}
