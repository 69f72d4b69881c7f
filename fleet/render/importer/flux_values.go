package importer

import (
	"cmp"
	"context"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/fluxcd/pkg/apis/meta"
	"github.com/fluxcd/pkg/chartutil"
	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"
	kjson "k8s.io/apimachinery/pkg/util/json"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// configMapData is a cluster with nothing but these ConfigMaps, by name.
type configMapData struct {
	client.Client
	data map[string]map[string]string
}

func (c configMapData) Get(_ context.Context, key client.ObjectKey, object client.Object, _ ...client.GetOption) error {
	if configMap, ok := object.(*corev1.ConfigMap); ok {
		configMap.Data = c.data[key.Name]
	}
	return nil
}

// values combines valuesFrom and values with helm-controller's own code.
func (o *fluxObject) values() Tree {
	cluster := configMapData{data: map[string]map[string]string{}}
	var refs []meta.ValuesReference
	for _, from := range take[[]any](o.spec, "valuesFrom") {
		ref := meta.ValuesReference{
			Kind: get[string](from, "kind"), Name: nameOfRef(from), ValuesKey: cmp.Or(get[string](from, "valuesKey"), "values.yaml"),
			TargetPath: get[string](from, "targetPath"), Literal: get[bool](from, "literal"),
		}
		object := o.lookUp(ref.Kind, o.namespace(), ref.Name)
		data := texts(get[Tree](object, "data"))
		switch text, found := data[ref.ValuesKey]; {
		case ref.Kind != "ConfigMap":
			o.todo(SecretValue, "the values from Secret %s are not carried over", ref.Name)
		case !found && (object == nil || !get[bool](from, "optional")):
			o.todo(MissingValues, "the values from ConfigMap %s are not among these files", ref.Name)
		case found:
			ref.Literal = ref.Literal || (ref.TargetPath != "" && o.needsText(ref.TargetPath, text))
			cluster.data[ref.Name], refs = data, append(refs, ref)
		}
	}
	inline := take[Tree](o.spec, "values")
	all, err := chartutil.ChartValuesFromReferences(context.Background(), logr.Discard(), cluster, "", inline, refs...)
	text, _ := kjson.Marshal(all) // plain data, whose whole numbers become integers again
	var values Tree
	if err != nil || kjson.Unmarshal(text, &values) != nil { // the error could quote a value
		o.todo(MissingValues, "Flux cannot read the values of valuesFrom")
		return inline
	}
	return values
}

// valuesFiles take the place of the chart's values.yaml in Flux, so the defaults that they do not repeat are set to null.
func (o *fluxObject) valuesFiles(a *app, spec, source Tree) {
	names, optional := takeTexts(spec, "valuesFiles"), take[bool](spec, "ignoreMissingValuesFiles")
	if len(names) == 0 || (len(names) == 1 && path.Clean(names[0]) == "values.yaml") { // Flux takes that for no list, wherever the chart is
		return
	}
	var given Tree
	for _, name := range names {
		switch {
		case a.Path == "" && path.Clean(name) != "values.yaml":
			o.todo(ChartValuesFile, "the values file %s is inside the chart", name)
		case a.Path == "":
		case !optional || o.exists(o.dir, strings.TrimSuffix(a.Path, path.Clean(get[string](source, "chart"))), name):
			file := o.directory(get[Tree](source, "sourceRef"), name)
			a.ValuesFiles, given = append(a.ValuesFiles, file), merge(given, merge(o.read(path.Join(o.dir, file))...))
		}
	}
	if a.Path == "" {
		return
	}
	dir := path.Join(o.dir, a.Path)
	removed := nulls(merge(o.read(path.Join(dir, "values.yaml"))...), merge(given, a.Values))
	a.Values = merge(removed, a.Values)
	dependencies := get[[]any](merge(o.read(path.Join(dir, "Chart.yaml"))...), "dependencies")
	for _, key := range slices.Sorted(maps.Keys(removed)) {
		if o.exists(dir, "charts", key) || slices.ContainsFunc(dependencies, func(d any) bool { return cmp.Or(get[string](d, "alias"), nameOfRef(d)) == key }) {
			o.todo(Compare, "a null under values.%s also removes the default of that subchart, which Flux's valuesFiles kept", key)
		}
	}
}

// nulls returns a null for each key of defaults that given lacks.
func nulls(defaults, given Tree) Tree {
	all := Tree{}
	for key, value := range defaults {
		other, has := given[key]
		inner, _ := value.(Tree)
		if otherInner, nested := other.(Tree); !has {
			all[key] = nil
		} else if below := nulls(inner, otherInner); nested && len(below) > 0 {
			all[key] = below
		}
	}
	return all
}
