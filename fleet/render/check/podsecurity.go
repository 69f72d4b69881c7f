package check

import (
	"fmt"
	"maps"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	psa "k8s.io/pod-security-admission/api"
	"k8s.io/pod-security-admission/policy"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// podSecurity warns of pods that Pod Security admission would reject. It refuses nothing: a site may run with another
// --pod-security level, or have namespaces that the repository does not describe.
type podSecurity struct {
	commit    *Commit
	evaluator policy.Evaluator
	defaults  psa.Policy
	checked   map[podAtLevel]bool
}

type podAtLevel struct {
	o     *Object
	level psa.LevelVersion
}

// namespaceInfo is what the apps of a site say about a namespace.
type namespaceInfo struct {
	labels map[string]string
	Object *Object // the Namespace, if an app has it
}

func newPodSecurity(c *Commit) *podSecurity {
	p := &podSecurity{commit: c, checked: map[podAtLevel]bool{}}
	p.defaults.Enforce = psa.LevelVersion{Level: psa.Level(config.Default().PodSecurity), Version: psa.LatestVersion()}
	evaluator, err := policy.NewEvaluator(policy.DefaultChecks(), nil)
	if err != nil {
		panic(fmt.Sprintf("upstream's own Pod Security checks are invalid: %v", err))
	}
	p.evaluator = evaluator
	return p
}

func (p *podSecurity) check(s *Site, objects []placed) {
	if p.commit.Fleet.Owner != nil { // a team's namespaces have a fixed level, which the renderer's check of teams enforces
		return
	}
	namespaces := map[string]namespaceInfo{}
	label := func(name string, labels map[string]string, o *Object) {
		n := namespaces[name]
		if n.labels == nil {
			n.labels = map[string]string{}
		}
		maps.Copy(n.labels, labels)
		if o != nil {
			n.Object = o
		}
		namespaces[name] = n
	}
	for _, a := range s.Apps {
		label(a.Variant.App.Namespace, a.Variant.App.NamespaceLabels, nil)
		for _, h := range a.Variant.Hooks {
			objects = append(objects, placed{h, a})
		}
	}
	for _, o := range objects {
		var namespace corev1.Namespace
		if o.is("", "Namespace") && manifest.Convert(manifest.Fill(o.Data, o.at.allValues()), &namespace) {
			label(namespace.Name, namespace.Labels, o.Object)
		}
	}
	for _, o := range objects {
		if at, ok := manifest.PodTemplateAt(o.id()); ok {
			p.checkPod(o, at, namespaces)
		}
	}
}

func (p *podSecurity) checkPod(o placed, at []string, namespaces map[string]namespaceInfo) {
	filled := manifest.Fill(o.Data, o.at.allValues())
	name := manifest.Text(filled, "metadata", "namespace")
	if name == metav1.NamespaceSystem { // exempt at every site
		return
	}
	rules, _ := psa.PolicyToEvaluate(namespaces[name].labels, p.defaults) // a wrong label gives restricted, as at a site
	key := podAtLevel{o.Object, rules.Enforce}
	if p.checked[key] {
		return
	}
	p.checked[key] = true
	var pod corev1.PodTemplateSpec
	if !manifest.Convert(dryrun.At(filled, at), &pod) {
		return // the check of the object says why
	}
	for i, v := range pod.Spec.Volumes {
		if v.VolumeSource == (corev1.VolumeSource{}) { // the API server's default
			pod.Spec.Volumes[i].EmptyDir = &corev1.EmptyDirVolumeSource{}
		}
	}
	evaluate := func(level psa.Level) policy.AggregateCheckResult {
		version := psa.LevelVersion{Level: level, Version: rules.Enforce.Version}
		return policy.AggregateCheckResults(p.evaluator.EvaluatePod(version, &pod.ObjectMeta, &pod.Spec))
	}
	result := evaluate(rules.Enforce.Level)
	if result.Allowed {
		return
	}
	needs := psa.LevelPrivileged
	if evaluate(psa.LevelBaseline).Allowed {
		needs = psa.LevelBaseline
	}
	text := fmt.Sprintf("Pod Security (%s) will reject its pods: %s", rules.Enforce.Level, result.ForbiddenDetail())
	p.commit.warnOf(o.NamedFinding(at, text, allowPods(o.at.Variant.App, name, namespaces[name], needs)))
}

func allowPods(app *repo.App, name string, n namespaceInfo, level psa.Level) string {
	label := psa.EnforceLevelLabel + ": " + string(level)
	switch owner := n.labels[api.LabelTeam]; {
	case owner != "":
		return fmt.Sprintf("a team's namespace is always restricted: change the pods as named, move the workload, "+
			"or take %s out of teams.%s.namespaces in %s", name, owner, repo.FleetFile)
	case n.Object != nil:
		return fmt.Sprintf("to allow them, give Namespace %s (%s) the label `%s`", name, n.Object.File, label)
	case name == app.Namespace:
		return fmt.Sprintf("to allow them in namespace %s, set `namespaceLabels: {%s}` in %s", name, label, app.File)
	}
	return fmt.Sprintf("to allow them, add a Namespace %s with the label `%s`", name, label)
}
