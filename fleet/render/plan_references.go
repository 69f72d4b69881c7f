package render

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/podneeds"
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// configEntry is a Secret or ConfigMap, or one of its keys.
type configEntry struct {
	object id
	key    string
}

// siteWarnings counts the sites of each warning.
type siteWarnings map[siteWarning]int

type siteWarning struct{ text, try string }

func (w siteWarnings) texts() (all []string) {
	for warning, sites := range w {
		all = append(all, fmt.Sprintf("on %s, %s\n  try: %s", prose.Count(sites, "site"), warning.text, warning.try))
	}
	slices.Sort(all)
	return all
}

// bundleAt returns what a site will run of an app.
func (c *comparison) bundleAt(site string, a AppAt) wire.Digest {
	if a.Unfit != "" {
		return c.previous.Sites[site][a.App]
	}
	return a.Digest
}

// referenceWarnings finds the Secrets, ConfigMaps and keys that the commit deletes although a workload requires them.
// What the repository never had gets no warning, because an operator or a person may provide it.
func (c *comparison) referenceWarnings() []string {
	warnings, lost, readers := siteWarnings{}, map[[2]wire.Digest][]configEntry{}, map[wire.Digest]map[configEntry][]string{}
	now := map[string]wire.Digest{}
	for site, apps := range c.r.Sites {
		clear(now)
		for _, a := range apps {
			now[a.App] = c.bundleAt(site, a)
		}
		for app, from := range c.previous.Sites[site] {
			step := [2]wire.Digest{from, now[app]}
			if step[0] == step[1] {
				continue
			}
			if _, known := lost[step]; !known {
				lost[step] = c.lostEntries(step)
			}
			for _, e := range lost[step] {
				if stranded := c.stranded(e, now, readers); len(stranded) > 0 {
					warnings[e.warning(app, stranded)]++
				}
			}
		}
	}
	return warnings.texts()
}

func (e configEntry) warning(app string, workloads []string) siteWarning {
	what := e.object.String()
	if e.key != "" {
		what = "the key " + e.key + " of " + what
	}
	return siteWarning{
		fmt.Sprintf("app %s deletes %s, without which the pods of %s cannot start", app, what, prose.Some(workloads, 3)),
		"keep it, remove the reference, or mark the reference `optional: true`",
	}
}

// stranded lists the workloads of a site that require an entry, unless another app provides the entry now.
func (c *comparison) stranded(e configEntry, apps map[string]wire.Digest, readers map[wire.Digest]map[configEntry][]string) (workloads []string) {
	for _, digest := range apps {
		app := c.contents(digest)
		if e.key == "" && (app.objects[e.object] != nil || app.hooks[e.object] || app.issues(e.object)) {
			return nil
		}
		if readers[digest] == nil {
			readers[digest] = app.readers()
		}
		workloads = append(workloads, readers[digest][e]...)
	}
	slices.Sort(workloads)
	return workloads
}

func (c *comparison) lostEntries(step [2]wire.Digest) (lost []configEntry) {
	removals, deleted := map[string]*Removal{}, map[string]bool{}
	c.removals(removals, step, 1)
	for _, r := range removals {
		deleted[r.Object] = r.Held == ""
	}
	for i, before := range c.contents(step[0]).objects {
		if manifest.WantsCertificate(before.data) {
			after := cmp.Or(c.contents(step[1]).objects[i], before)
			if secret := manifest.CertificateSecret(before.data); deleted[i.String()] || manifest.CertificateSecret(after.data) != secret {
				lost = append(lost, configEntry{object: secret})
			}
		}
		if !before.is("", "Secret") && !before.is("", "ConfigMap") {
			continue
		}
		if deleted[i.String()] {
			lost = append(lost, configEntry{object: i})
		}
		left := dataKeys(cmp.Or(c.contents(step[1]).objects[i], before))
		for _, key := range dataKeys(before) {
			if !slices.Contains(left, key) {
				lost = append(lost, configEntry{i, key})
			}
		}
	}
	return lost
}

// dataKeys works for an encrypted Secret too, because SOPS leaves keys readable.
func dataKeys(o *object) (keys []string) {
	for _, field := range []string{"data", "stringData", "binaryData"} {
		entries, _ := o.data[field].(map[string]any)
		keys = slices.AppendSeq(keys, maps.Keys(entries))
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// readers lists the workloads that require each entry. A Job is left out, because it may have ended.
func (c *contents) readers() map[configEntry][]string {
	readers := map[configEntry][]string{}
	for i, o := range c.objects {
		at, hasPods := manifest.PodTemplateAt(i)
		var pod corev1.PodSpec
		if !hasPods || i.Kind == "Job" || !manifest.Convert(referringFields(dryrun.At(o.data, append(at, "spec"))), &pod) {
			continue
		}
		for _, r := range podneeds.ToRun(&pod) {
			e := configEntry{id{Kind: r.Kind, Namespace: i.Namespace, Name: r.Name}, r.Key}
			readers[e] = append(readers[e], i.String())
		}
	}
	return readers
}

// referringFields drops the rest of a pod's spec, where a variable may stand in place of a number.
func referringFields(pod any) map[string]any {
	field := func(node any, name string) any { return dryrun.At(node, []string{name}) }
	var reduced []any
	for _, list := range []string{"initContainers", "containers"} {
		containers, _ := field(pod, list).([]any)
		for _, c := range containers {
			reduced = append(reduced, map[string]any{
				"env": field(c, "env"), "envFrom": field(c, "envFrom"), "volumeMounts": field(c, "volumeMounts"),
			})
		}
	}
	return map[string]any{"containers": reduced, "volumes": field(pod, "volumes")}
}

// issues reports whether a Service of an app makes the site create a Secret.
func (c *contents) issues(secret id) bool {
	for _, o := range c.objects {
		if manifest.WantsCertificate(o.data) && manifest.CertificateSecret(o.data) == secret {
			return true
		}
	}
	return false
}
