package render

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/marks"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// This file applies the marks of Argo CD, Flux and Helm to a variant.

// takeHooks makes hooks of the annotated objects of an app with runHooks. A site that renders the chart itself knows
// only Helm's hooks, so such a variant keeps its objects, and readMarks reports them.
func (v *variant) takeHooks() {
	if !v.app.RunHooks || v.helm.atSite {
		return
	}
	var taken []hook
	v.objects = slices.DeleteFunc(v.objects, func(o *object) bool {
		h := marks.HookOf(o.data)
		if h != nil && len(h.Spec.Events) > 0 {
			o.hook, taken = true, append(taken, hook{o, h.Spec})
		}
		return h != nil
	})
	slices.SortStableFunc(taken, func(a, b hook) int {
		return cmp.Or(order(a.kind())-order(b.kind()), cmp.Compare(a.id().Name, b.id().Name))
	})
	v.hooks = append(v.hooks, taken...)
	slices.SortStableFunc(v.hooks, func(a, b hook) int { return cmp.Compare(a.spec.Weight, b.spec.Weight) })
}

// readMarks runs before protectText, because a mark can exempt an object from substitution.
func (w *work) readMarks(v *variant) {
	for _, o := range v.objects {
		add, report := marks.Read(o.data)
		for _, h := range add {
			w.honour(v, o, h)
		}
		for _, i := range report {
			w.reportMark(v, o, i)
		}
		if h := marks.HookOf(o.data); h != nil {
			w.reportMark(v, o, ignoredHook(v, h))
		}
	}
	for _, f := range orderFindings(v) {
		w.warnOf(f)
	}
}

func (w *work) honour(v *variant, o *object, h marks.Honoured) {
	annotations, _ := o.metadata()["annotations"].(wire.Manifest)
	if annotations == nil {
		annotations = wire.Manifest{}
		o.metadata()["annotations"] = annotations
	}
	annotations[h.Ours.Key] = h.Ours.Value
	if v.helm.atSite { // sites of every version apply patches to what they render
		text, _ := json.Marshal(wire.Manifest{"kind": o.kind(), "metadata": wire.Manifest{
			"name": o.id().Name, "annotations": wire.Manifest{h.Ours.Key: h.Ours.Value},
		}})
		target := &wire.PatchTarget{Kind: o.kind(), Name: regexp.QuoteMeta(o.id().Name)}
		v.helm.chart.Patches = append(v.helm.chart.Patches, wire.ObjectPatch{Patch: string(text), Target: target})
	}
	if old := w.releasedObject(v, o); old != nil && !old.marked(h.Ours.Key, h.Ours.Value) {
		w.warnOf(o.finding(markPath(h.Theirs), fmt.Sprintf("%s takes effect with this release, as `%s`", h.Theirs.Value, h.Ours), ""))
	}
}

func markPath(m marks.Mark) []string { return []string{"metadata", "annotations", m.Key} }

func (w *work) reportMark(v *variant, o *object, i marks.Ignored) {
	f := o.finding(markPath(i.Mark), i.Value+" has no effect: "+i.Effect, i.Try)
	w.refuseIf(i.Harmful && w.releasedObject(v, o) == nil, f)
}

func ignoredHook(v *variant, h *marks.Hook) marks.Ignored {
	i := marks.Ignored{
		Mark: h.Mark, Effect: "sites apply the object together with the app's others",
		Try: "add `runHooks: true` to " + v.app.File + ", which runs the hook at its event",
	}
	if !h.RunsAtInstall() {
		i.Effect = "every site would create the object when it installs the app"
		// Without events, the mark only hides the object from one tool, and `helm install` would create it too.
		i.Harmful = h.Key != wire.HookAnnotation && (len(h.Spec.Events) > 0 || v.app.Engine != repo.Helm)
	}
	if len(h.Spec.Events) == 0 {
		i.Try = "add `runHooks: true` to " + v.app.File + ", which leaves the object out"
	}
	if v.helm.atSite {
		i.Try = "give the object a " + wire.HookAnnotation + " annotation in the chart, or remove the object with `patches` in " + v.app.File
	}
	return i
}

// orderFindings names the sync waves that order nothing at a site. One wave for all objects orders nothing anyway.
func orderFindings(v *variant) (findings repo.Findings) {
	waveOf := func(o *object) int {
		wave, _ := strconv.Atoi(o.annotation(marks.SyncWave)) // Argo CD takes 0 too
		return wave
	}
	at := markPath(marks.Mark{Key: marks.SyncWave})
	marked := slices.IndexFunc(v.objects, func(o *object) bool { return waveOf(o) != 0 })
	if marked >= 0 && slices.ContainsFunc(v.objects, func(o *object) bool { return waveOf(o) != waveOf(v.objects[marked]) }) {
		findings = append(findings, v.objects[marked].finding(at,
			"sync waves have no effect: sites apply an app's objects together, in the order of their kinds",
			"move what must be healthy first into an app of its own, and name that app in dependsOn; or remove the annotations"))
	}
	for _, h := range v.hooks {
		later := slices.IndexFunc(v.objects, func(o *object) bool { return waveOf(o) > waveOf(h.object) })
		if marks.IsSyncHook(h.data) && later >= 0 {
			findings = append(findings, h.finding(at,
				fmt.Sprintf("the Sync hook %s runs after %s %s, and not before", h.id().Name, v.objects[later].kind(), v.objects[later].id().Name),
				"make the hook a PreSync hook, and what its pod reads a PreSync hook of an earlier wave"))
		}
	}
	return findings
}
