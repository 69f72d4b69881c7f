package importer

import (
	"cmp"
	"encoding/base64"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/render/importer/fields"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// k3sChart translates a HelmChart of K3s or RKE2, with the HelmChartConfig of the same name.
func (w *walk) k3sChart(p pending) {
	name, namespace := nameOf(p.Data), get[string](p.Data, "metadata.namespace")
	u := w.newUnit(p.parent, p.Object, k3sChart, name)
	a, spec := u.app, u.review(fields.K3sChart, get[Tree](p.Data, "spec"))
	a.Release, a.Namespace = name, cmp.Or(take[string](spec, "targetNamespace"), namespace, "kube-system")
	config := u.review(fields.K3sChartConfig, get[Tree](w.lookUp("HelmChartConfig", namespace, name), "spec"))
	for _, from := range []Tree{spec, config} {
		a.Values = merge(a.Values, merge(mappings(parse([]byte(take[string](from, "valuesContent"))))...), take[Tree](from, "values"))
		for _, secret := range take[[]any](from, "valuesSecrets") {
			u.todo(SecretValue, "the values from Secret %s are not carried over", nameOfRef(secret))
		}
	}
	set := take[Tree](spec, "set")
	for _, at := range slices.Sorted(maps.Keys(set)) {
		text, isText := set[at].(string)
		u.setValue(a, at, textOf(set[at]), isText && !slices.Contains([]string{"true", "false", "null"}, strings.ToLower(text)))
	}
	timeout, _ := time.ParseDuration(take[string](spec, "timeout")) // the API has checked the form
	a.allow(timeout)
	w.k3sSource(u, spec)
	u.leftOver(merge(spec, config))
	u.note("deleting a HelmChart uninstalls its release: in a cluster that you adopt, annotate it with `helmcharts.helm.cattle.io/unmanaged` first")
	installsTool(u)
}

func (w *walk) k3sSource(u *unit, spec Tree) {
	name, repository := withoutLogin(take[string](spec, "chart")), withoutLogin(take[string](spec, "repo"))
	version, packed := takeVersion(spec, "version"), take[string](spec, "chartContent")
	switch file := packageName.FindStringSubmatch(name); {
	case packed != "":
		data, _ := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(packed), "")) // Helm reports the damage
		if dir := w.unpack(u, data); dir != "" {
			w.localChart(u, dir)
		} else {
			u.app = nil
		}
	case strings.HasPrefix(name, "oci://"):
		u.app.Chart = ociChart(name, version)
	case repository != "":
		u.app.Chart = chart{repository, name, version}
	case file != nil && !strings.Contains(name, "%{"):
		u.app.Engine, u.app.Archive = repo.Helm, archive{name, "sha256:HEX", file[1]}
		u.todo(Checksum, "the chart is a file without a checksum")
		w.pinArchive(u)
	default:
		u.app.Engine, u.app.Path = repo.Helm, copiedFiles
		u.todo(CopyFiles, "the chart %s is not in this repository", name)
	}
}

// k3sChartConfig reports the settings for a chart that K3s brings itself.
func (w *walk) k3sChartConfig(p pending) {
	if w.lookUp("HelmChart", get[string](p.Data, "metadata.namespace"), nameOf(p.Data)) == nil {
		u := w.newUnit(p.parent, p.Object, k3sChartConfig, nameOf(p.Data))
		u.app = nil
		u.note("HelmChartConfig %s is left out: atoll does not bring that chart, and an adopted cluster keeps the object", u.name)
	}
}
