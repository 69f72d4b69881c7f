package releases

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/takeover"
	"github.com/atollhq/atoll/fleet/render/helm/helmchart"
	"github.com/atollhq/atoll/fleet/render/patch"
	"github.com/atollhq/atoll/fleet/render/podenv"
	"github.com/atollhq/atoll/fleet/render/substitute"
	"github.com/atollhq/atoll/fleet/secrets"
)

// RenderMode says whether a rendering stores what the chart has generated.
type RenderMode bool

const (
	ForApply RenderMode = true
	DryRun   RenderMode = false
)

// RenderChart renders a bundle's chart for this site.
func RenderChart(ctx context.Context, c *cluster.Cluster, in *Input, l *records.Lifecycle, mode RenderMode) (*Release, error) {
	ctx, cancel := context.WithTimeout(ctx, cluster.ApplyTimeout)
	defer cancel()
	chart, err := in.decryptedChart()
	if err != nil {
		return nil, err
	}
	if c, err = c.As(in.Bundle.Team, in.App.Name); err != nil { // also when images are staged: lookup reads as the team
		return nil, err
	}
	if err := checkChartNamespace(ctx, c, chart); err != nil {
		return nil, err
	}
	record, secret, err := storedRecord(ctx, c, chart)
	if err != nil {
		return nil, err
	}
	in.hide(record)
	out, record, err := helmchart.Install(ctx, chart, helmchart.Site{
		Upgrade: l.Action != records.ActionInstall, Revision: l.Revision, Now: time.Now(), Record: record,
		Lookup: func(apiVersion, kind, namespace, name string) (wire.Manifest, error) {
			return lookup(ctx, c, schema.FromAPIVersionAndKind(apiVersion, kind), namespace, name)
		},
		Foreign: func(kind, namespace, name string) (wire.Manifest, error) {
			live, err := c.Get(ctx, schema.GroupVersionKind{Version: "v1", Kind: kind}, c.Guest.Namespace(namespace), name)
			if err != nil || live == nil || live.GetLabels()[takeover.LabelApp] != "" {
				return nil, err
			}
			return live.Object, nil
		},
	})
	if err != nil {
		return nil, fmt.Errorf("render the chart: %w", err)
	}
	in.hide(record)
	data, err := json.Marshal(record)
	if err == nil && mode == ForApply && len(record) > 0 && !bytes.Equal(data, secret.Data[storedKey]) {
		err = writeSecret(ctx, c, secret, data)
	}
	if err != nil {
		return nil, err
	}
	objects, hooks, err := in.adapt(out.Documents)
	if err != nil {
		return nil, err
	}
	return Of(c, in, objects, hooks, in.secretsFor(&wire.Bundle{Objects: objects, Hooks: hooks}))
}

// decryptedChart returns the bundle's chart with the secrets of its values in place.
func (in *Input) decryptedChart() (*wire.Chart, error) {
	chart := *in.Bundle.Chart
	chart.Values = slices.Clone(chart.Values)
	for i, layer := range chart.Values {
		values := secrets.EncryptedValues(layer)
		if values == nil {
			continue
		}
		err := secrets.Put(values, secrets.OfObject(in.Hidden, len(in.Bundle.Objects)+len(in.Bundle.Hooks)+i))
		if err == nil {
			chart.Values[i], err = json.Marshal(values)
		}
		if err != nil {
			return nil, fmt.Errorf("decrypt the chart's values: %w", err)
		}
	}
	return &chart, nil
}

// hide keeps generated values out of reports. Short ones are no secrets, and would garble the text.
func (in *Input) hide(record helmchart.Record) {
	for _, g := range record {
		var text string
		if json.Unmarshal(g.Result, &text) == nil && len(text) >= 8 {
			in.Hidden = append(in.Hidden, secrets.Value{Object: -1, Value: text})
		}
	}
}

// adapt does to a chart's output what the hub has done to its preview: patches, escapes, duplicate environment
// variables and the default namespace.
func (in *Input) adapt(documents []helmchart.Document) (objects []wire.Manifest, hooks []wire.Hook, err error) {
	chart := in.Bundle.Chart
	texts := make([]json.RawMessage, len(documents))
	for i, d := range documents {
		texts[i] = d.JSON
	}
	patched := patch.Apply(texts, chart.Patches, chart.Namespace)
	if failed := slices.Sorted(maps.Keys(patched.Failed)); len(failed) > 0 {
		return nil, nil, fmt.Errorf("patch %d of app.yaml: %s", failed[0]+1, patched.Failed[failed[0]])
	}
	rules := in.substitution()
	for i, d := range documents {
		if text, changed := patched.Changed[i]; changed {
			d.JSON = text
		}
		var object wire.Manifest
		if patch.Deleted(d.JSON) {
			continue
		}
		if wire.Unmarshal(d.JSON, &object) != nil {
			return nil, nil, errors.New(d.Source + " gives a document that is not a Kubernetes object")
		}
		rules.Protect(object)
		podenv.Deduplicate(object)
		if o := (unstructured.Unstructured{Object: object}); o.GetNamespace() == "" {
			o.SetNamespace(chart.Namespace) // place takes it from kinds that have none
		}
		if d.Hook == nil {
			objects = append(objects, object)
		} else {
			d.Hook.Object = object
			hooks = append(hooks, *d.Hook)
		}
	}
	return objects, hooks, nil
}

func (in *Input) substitution() substitute.Rules {
	rules := substitute.Rules{Mode: in.Bundle.Chart.Substitution, Requested: substitute.Requested(in.Bundle.Chart)}
	for name := range in.Bundle.Variables {
		if !slices.Contains(substitute.Builtin(), name) {
			rules.Declared = append(rules.Declared, name)
		}
	}
	rules.Unavailable = slices.DeleteFunc(substitute.Builtin(), func(name string) bool { return in.Bundle.Variables[name].Type != "" })
	for _, v := range in.Hidden {
		if v.Variable() == "" { // a chart never sees a secret variable
			rules.Verbatim = append(rules.Verbatim, fmt.Sprint(v.Value))
		}
	}
	return rules
}

// secretsFor renumbers the secrets of templates that sops has encrypted, from the hub's preview to this site's rendering.
func (in *Input) secretsFor(rendered *wire.Bundle) (values []secrets.Value) {
	preview := secrets.Documents(in.Bundle)
	for i, object := range secrets.Documents(rendered) {
		if !secrets.IsEncrypted(object) {
			continue
		}
		o := unstructured.Unstructured{Object: object}
		from := slices.IndexFunc(preview, func(candidate wire.Manifest) bool {
			p := unstructured.Unstructured{Object: candidate}
			return secrets.IsEncrypted(candidate) && p.GetKind() == o.GetKind() && p.GetName() == o.GetName() &&
				(p.GetNamespace() == o.GetNamespace() || p.GetNamespace() == "")
		})
		if from < 0 {
			continue // objectsOf reports the missing values
		}
		for _, v := range secrets.OfObject(in.Hidden, from) {
			v.Object = i
			values = append(values, v)
		}
	}
	return values
}

// lookup is Helm's template function: one object, or without a name a list. What does not exist is empty.
func lookup(ctx context.Context, c *cluster.Cluster, gvk schema.GroupVersionKind, namespace, name string) (wire.Manifest, error) {
	namespace = c.Guest.Namespace(namespace)
	if name != "" {
		o := cluster.Ref{Group: gvk.Group, Version: gvk.Version, Kind: gvk.Kind, Namespace: namespace, Name: name}.Object()
		c.Place([]*unstructured.Unstructured{o})
		live, err := c.Get(ctx, gvk, o.GetNamespace(), name)
		if err != nil || live == nil {
			return wire.Manifest{}, err
		}
		return live.Object, nil
	}
	var list unstructured.UnstructuredList
	list.SetGroupVersionKind(gvk.GroupVersion().WithKind(gvk.Kind + "List"))
	err := c.Client.List(ctx, &list, client.InNamespace(namespace))
	if apierrors.IsNotFound(err) || meta.IsNoMatchError(err) {
		return wire.Manifest{}, nil
	}
	return list.UnstructuredContent(), err
}
