package render

import (
	"fmt"
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// bundle encodes a variant as sites receive it.
func (w *work) bundle(v *variant) ([]byte, wire.Digest, error) {
	if v.made != nil {
		return v.made, wire.DigestOf(v.made), nil
	}
	b := wire.Bundle{
		App: v.app.Name, DependsOn: slices.Sorted(slices.Values(v.app.DependsOn)), Guards: v.app.Guards,
		Health: v.app.Health, Team: v.app.TeamName(), Variables: map[string]wire.Variable{},
	}
	strategy := v.app.Strategy
	b.Progress = wire.Progress{Deadline: strategy.Deadline, Hold: strategy.Hold, IgnoreVerdict: strategy.IgnoreVerdict}
	b.Requires, b.Namespace, b.Hooks, b.KeepPods = v.requires, v.namespace, v.bundleHooks(), v.app.KeepPods
	if v.helm.atSite {
		b.Chart = &v.helm.chart
	}
	for _, o := range v.objects {
		b.Objects = append(b.Objects, o.data)
	}
	used := w.builtins(v)
	for name, d := range w.declared(v.app) {
		if _, own := v.app.Variables[name]; own || used[name] {
			b.Variables[name] = d.Variable
		}
	}
	data, digest, err := b.Encode()
	if err == nil && len(data) > wire.MaxBundle {
		err = fmt.Errorf("the bundle of %s has %d bytes, more than %d", v.app.Name, len(data), wire.MaxBundle)
	}
	return data, digest, err
}
