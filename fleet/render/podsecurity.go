package render

import (
	"encoding/json"
	"fmt"
	"maps"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	psa "k8s.io/pod-security-admission/api"
	"k8s.io/pod-security-admission/policy"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/repo"
	"github.com/atollhq/atoll/internal/quantity"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// podSecurity warns of pods that Pod Security admission would reject. It refuses nothing: a site may run with another
// --pod-security level, or have namespaces that the repository does not describe.
type podSecurity struct {
	w         *work
	evaluator policy.Evaluator
	defaults  psa.Policy
	checked   map[podAtLevel]bool
}

type podAtLevel struct {
	o     *object
	level psa.LevelVersion
}

// namespaceInfo is what the apps of a site say about a namespace.
type namespaceInfo struct {
	labels map[string]string
	object *object // the Namespace, if an app has it
}

func newPodSecurity(w *work) *podSecurity {
	p := &podSecurity{w: w, checked: map[podAtLevel]bool{}}
	p.defaults.Enforce = psa.LevelVersion{Level: psa.Level(config.Default().PodSecurity), Version: psa.LatestVersion()}
	evaluator, err := policy.NewEvaluator(policy.DefaultChecks(), nil)
	if err != nil {
		panic(fmt.Sprintf("upstream's own Pod Security checks are invalid: %v", err))
	}
	p.evaluator = evaluator
	return p
}

func (p *podSecurity) check(s *place, objects []placed) {
	namespaces := map[string]namespaceInfo{}
	label := func(name string, labels map[string]string, o *object) {
		n := namespaces[name]
		if n.labels == nil {
			n.labels = map[string]string{}
		}
		if maps.Copy(n.labels, labels); o != nil {
			n.object = o
		}
		namespaces[name] = n
	}
	for _, a := range s.apps {
		label(a.v.app.Namespace, a.v.app.NamespaceLabels, nil)
		for _, h := range a.v.hooks {
			objects = append(objects, placed{h.object, a})
		}
	}
	for _, o := range objects {
		var namespace corev1.Namespace
		if o.is("", "Namespace") && convert(withValues(o.data, p.w.valuesAt(o.at)), &namespace) {
			label(namespace.Name, namespace.Labels, o.object)
		}
	}
	for _, o := range objects {
		if at, ok := podTemplateAt(o.id()); ok {
			p.checkPod(o, at, namespaces)
		}
	}
}

func (p *podSecurity) checkPod(o placed, at []string, namespaces map[string]namespaceInfo) {
	filled := withValues(o.data, p.w.valuesAt(o.at))
	name := textAt(filled, "metadata", "namespace")
	if name == metav1.NamespaceSystem { // exempt at every site
		return
	}
	rules, _ := psa.PolicyToEvaluate(namespaces[name].labels, p.defaults) // a wrong label gives restricted, as at a site
	key := podAtLevel{o.object, rules.Enforce}
	if p.checked[key] {
		return
	}
	p.checked[key] = true
	var pod corev1.PodTemplateSpec
	if !convert(dryrun.At(filled, at), &pod) {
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
	p.w.warnOf(namedFinding(o.object, at, text, allowPods(o.at.v.app, name, namespaces[name], needs)))
}

func allowPods(app *repo.App, name string, n namespaceInfo, level psa.Level) string {
	label := psa.EnforceLevelLabel + ": " + string(level)
	switch owner := n.labels[api.LabelTeam]; {
	case owner != "":
		return fmt.Sprintf("a team's namespace is always restricted: change the pods as named, move the workload, "+
			"or take %s out of teams.%s.namespaces in %s", name, owner, repo.FleetFile)
	case n.object != nil:
		return fmt.Sprintf("to allow them, give Namespace %s (%s) the label `%s`", name, n.object.file, label)
	case name == app.Namespace:
		return fmt.Sprintf("to allow them in namespace %s, set `namespaceLabels: {%s}` in %s", name, label, app.File)
	}
	return fmt.Sprintf("to allow them, add a Namespace %s with the label `%s`", name, label)
}

// podTemplateAt returns where a kind has the metadata and spec of its pods.
func podTemplateAt(i id) (path []string, ok bool) {
	switch i.Group + "/" + i.Kind {
	case "/Pod":
		return nil, true
	case "/ReplicationController", "apps/Deployment", "apps/ReplicaSet", "apps/DaemonSet", "apps/StatefulSet", "batch/Job":
		return []string{"spec", "template"}, true
	case "batch/CronJob":
		return []string{"spec", "jobTemplate", "spec", "template"}, true
	}
	return nil, false
}

// convert reads part of an object into one of Kubernetes' types, and reports whether it fits.
func convert(from, into any) bool {
	data, err := json.Marshal(from)
	return err == nil && quantity.Unmarshal(data, into) == nil
}
