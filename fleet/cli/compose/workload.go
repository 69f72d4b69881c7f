package compose

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// nameLabel selects the pods of a service.
const nameLabel = "app.kubernetes.io/name"

// maxReplicas is the number of pods that three nodes hold.
const maxReplicas = 330

func (s *service) labels() map[string]string { return map[string]string{nameLabel: s.object} }

func kind(apiVersion, name string) metav1.TypeMeta {
	return metav1.TypeMeta{APIVersion: apiVersion, Kind: name}
}

// selecting returns a selector for the pods of some services.
func selecting(services []*service) *metav1.LabelSelector {
	in := metav1.LabelSelectorRequirement{Key: nameLabel, Operator: metav1.LabelSelectorOpIn}
	for _, s := range services {
		in.Values = append(in.Values, s.object)
	}
	return &metav1.LabelSelector{MatchExpressions: []metav1.LabelSelectorRequirement{in}}
}

// foldOneOffs turns each service whose completion another one awaits into an init container of that one, which is the
// only order that Kubernetes enforces. It returns the remaining services.
func (t *translator) foldOneOffs(all []*service) []*service {
	byName, oneOff := map[string]*service{}, map[*service]bool{}
	for _, s := range all {
		byName[s.Name] = s
	}
	awaited := func(s *service) (steps []*service) {
		for _, name := range sortedKeys(s.DependsOn) {
			if step := byName[name]; step != nil && s.DependsOn[name].Condition == types.ServiceConditionCompletedSuccessfully {
				steps = append(steps, step)
			} else {
				t.note(s.key("depends_on"), s.Name, "depends_on does not delay the start; a container that exits for want of a service is restarted")
			}
		}
		return steps
	}
	for _, s := range all {
		for _, step := range awaited(s) {
			oneOff[step] = true
		}
	}
	remaining := slices.DeleteFunc(all, func(s *service) bool { return oneOff[s] })
	for _, s := range remaining {
		done := map[*service]bool{}
		var runFirst func(*service)
		runFirst = func(waiting *service) {
			for _, step := range awaited(waiting) {
				if !done[step] {
					done[step] = true
					runFirst(step)
					t.addInitContainer(s, step)
				}
			}
		}
		runFirst(s)
	}
	return remaining
}

// podKeys are the keys that apply to a whole pod, and so to its init containers too.
const podKeys = "ports expose dns_search extra_hosts group_add hostname init ipc network_mode pid platform scale stop_grace_period sysctls"

func (t *translator) addInitContainer(s, step *service) {
	why := fmt.Sprintf("%s becomes an init container of %s", step.Name, s.Name)
	if slices.Contains(t.Workers, step.Name) {
		t.refuse(step.key(), why+", and so has to end", "remove --worker "+step.Name)
	}
	for key := range strings.FieldsSeq(podKeys) {
		if value := t.written(step.key(key)...); value != nil && !reflect.DeepEqual(value, t.written(s.key(key)...)) {
			t.refuse(step.key(key), why+", which has another value", "remove the key, or move the key to "+s.Name)
		}
	}
	for network := range step.Networks {
		if _, joined := s.Networks[network]; !joined {
			t.refuse(step.key("networks"), why+", which is not in the network "+network, "add "+s.Name+" to that network")
		}
	}
	c := step.main
	c.ReadinessProbe, c.StartupProbe = nil, nil
	s.pod.InitContainers = append(s.pod.InitContainers, c)
	for _, v := range step.pod.Volumes {
		s.addVolume(v)
	}
	t.note(step.key(), step.Name, "runs to completion before every start of "+s.Name+", so it must be safe to repeat and to run twice at once")
}

// restartPolicy returns the service's policy in the words of `restart:`, or "" if it has none.
func (s *service) restartPolicy() string {
	if s.Deploy == nil || s.Deploy.RestartPolicy == nil {
		return s.Restart
	}
	switch condition := s.Deploy.RestartPolicy.Condition; condition {
	case "none":
		return types.RestartPolicyNo
	case "any", "":
		return types.RestartPolicyAlways
	default:
		return condition
	}
}

func (t *translator) workload(s *service, all []*service) {
	s.pod.Containers = []corev1.Container{s.main}
	// Service links would set variables such as DB_PORT=tcp://..., which many images read as their own settings.
	s.pod.EnableServiceLinks, s.pod.AutomountServiceAccountToken = new(false), new(false)
	t.resolver(s)
	t.placeWithVolumes(s, all)
	if s.GetScale() < 0 || s.GetScale() > maxReplicas {
		t.refuse(s.key(), fmt.Sprintf("has %d replicas", s.GetScale()), fmt.Sprintf("ask for 0 to %d", maxReplicas))
	}
	if s.Deploy != nil && s.Deploy.Mode != "" && s.Deploy.Mode != "replicated" {
		t.refuse(s.key("deploy", "mode"), s.Deploy.Mode+" cannot be translated", "remove the key, import, and change the Deployment's kind")
	}
	meta := metav1.ObjectMeta{Name: s.object, Labels: s.labels()}
	template := corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: s.labels()}, Spec: s.pod}
	s.job = t.isTask(s, all)
	if s.job {
		template.Spec.RestartPolicy = corev1.RestartPolicyOnFailure // the services that the Job needs may start later
		t.add("service-"+s.object, &batchv1.Job{TypeMeta: kind("batch/v1", "Job"), ObjectMeta: meta, Spec: batchv1.JobSpec{Template: template}})
		return
	}
	if !s.hasHealthcheck() {
		t.note(s.key(), s.Name, "has no healthcheck in the Compose file, so it counts as healthy whenever it runs")
	}
	// Compose stops a container before it starts the next, and programs that own files or a device rely on that.
	strategy := appsv1.DeploymentStrategy{Type: appsv1.RecreateDeploymentStrategyType}
	if s.Deploy != nil && s.Deploy.UpdateConfig != nil && s.Deploy.UpdateConfig.Order == "start-first" {
		strategy.Type = appsv1.RollingUpdateDeploymentStrategyType
	}
	t.add("service-"+s.object, &appsv1.Deployment{TypeMeta: kind("apps/v1", "Deployment"), ObjectMeta: meta, Spec: appsv1.DeploymentSpec{
		Replicas: new(int32(s.GetScale())), Selector: &metav1.LabelSelector{MatchLabels: s.labels()}, Template: template, Strategy: strategy,
	}})
}

// isTask decides whether a service runs once.
func (t *translator) isTask(s *service, all []*service) bool {
	policy, at, inFile := s.restartPolicy(), s.key("restart"), `"no" or always`
	if s.Deploy != nil && s.Deploy.RestartPolicy != nil {
		at, inFile = s.key("deploy", "restart_policy", "condition"), "none or any"
	}
	possible := len(s.Ports)+len(s.Expose) == 0 && s.GetScale() == 1
	silent, asked := possible && !s.hasHealthcheck(), slices.Contains(t.Tasks, s.Name)
	switch {
	case slices.Contains(t.Workers, s.Name):
	case asked && !possible:
		t.refuse(s.key(), "has ports or replicas, which a task cannot have", "remove those keys, or --task "+s.Name)
	case asked, silent && policy == types.RestartPolicyNo:
		t.note(at, s.Name, "became a Job, which is retried until it succeeds and has no name in DNS; pass --worker SERVICE for a server")
		return true
	case policy == types.RestartPolicyAlways, policy == types.RestartPolicyUnlessStopped:
	case silent && s.mayBeTask(all):
		t.refuse(at, "the service may be a task, which Docker runs once and a site would repeat for ever",
			fmt.Sprintf("pass --task %[1]s or --worker %[1]s, or set this key to %s", s.Name, inFile))
	case possible:
		t.note(at, s.Name, "restarts whenever it exits; pass --task SERVICE for a task that runs once")
	default:
		t.note(at, s.Name, "restarts whenever it exits")
	}
	return false
}

// mayBeTask recognises a migration or a seed: a command of its own, on a service that uses others and serves none.
func (s *service) mayBeTask(all []*service) bool {
	uses := func(other *service) bool { _, ok := other.DependsOn[s.Name]; return ok }
	return len(s.Command) > 0 && len(s.DependsOn) > 0 && !slices.ContainsFunc(all, uses)
}

func (s *service) sharesClaim(other *service) bool {
	return s != other && slices.ContainsFunc(s.pod.Volumes, func(v corev1.Volume) bool {
		return v.PersistentVolumeClaim != nil && other.volume(v.Name) != nil
	})
}

// placeWithVolumes draws together services that are linked only through a third. The site's scheduler keeps the users of
// one claim on one server, but a pod cannot start if two of its claims are already in use on different servers.
func (t *translator) placeWithVolumes(s *service, all []*service) {
	group := []*service{s}
	for i := 0; i < len(group); i++ {
		for _, other := range all {
			if group[i].sharesClaim(other) && !slices.Contains(group, other) {
				group = append(group, other)
			}
		}
	}
	if len(group) > 1 {
		t.note(s.key("volumes"), s.Name, "services that share a volume run on one server")
	}
	if len(group) > 2 {
		s.pod.Affinity = &corev1.Affinity{PodAffinity: &corev1.PodAffinity{
			PreferredDuringSchedulingIgnoredDuringExecution: []corev1.WeightedPodAffinityTerm{{
				Weight: 100, PodAffinityTerm: corev1.PodAffinityTerm{LabelSelector: selecting(group), TopologyKey: corev1.LabelHostname},
			}},
		}}
	}
}
