package team

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/component-helpers/auth/rbac/validation"
	psa "k8s.io/pod-security-admission/api"
	psapolicy "k8s.io/pod-security-admission/policy"
	"k8s.io/utils/lru"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/internal/quantity"
)

// Problem is why a site would refuse an object of a team.
type Problem struct {
	Path      []string // of the key in the object; an index is a decimal number
	Text, Try string
}

// Check returns what a site would refuse of an object. Its namespace is set if its kind has one. Values that still hold
// a ${variable} or ciphertext are left to the site.
func Check(t *api.Team, o *unstructured.Unstructured) []Problem {
	kind := o.GroupVersionKind().GroupKind()
	switch {
	case MayUse(t, kind):
	case Grantable(kind.Group):
		return []Problem{NotGranted(t, kind, "")}
	default:
		return []Problem{{[]string{"kind"}, kind.Kind + " " + notForTeams, kindRemedy(kind.Kind)}}
	}
	if namespace := o.GetNamespace(); !slices.Contains(t.Spec.Namespaces, namespace) && !open(namespace) {
		return []Problem{{[]string{"metadata", "namespace"}, "is not a namespace of team " + t.Name + has(t.Spec.Namespaces), "use one of those"}}
	}
	if !Allows(kind) { // a custom kind may share its name with a built-in one, as Knative's Service does
		return checkRules(slices.DeleteFunc(rulesOf(t), func(r rule) bool { return r.kinds != "" }), o)
	}
	return slices.Concat(checkRules(rulesOf(t), o), checkRole(t, o), checkPod(t, o))
}

// MayPublish reports whether an Ingress, a route or a Service keeps to the team's hosts and ports.
func MayPublish(t *api.Team, o *unstructured.Unstructured) bool {
	return len(checkRules(append(serviceRules(t), hostRules(t)...), o)) == 0
}

func checkRules(rules []rule, o *unstructured.Unstructured) (problems []Problem) {
	kind := o.GetKind()
	serviceType, _, _ := unstructured.NestedString(o.Object, "spec", "type")
	for _, r := range rules {
		if !r.covers(kind) || (r.serviceType != "" && r.serviceType != serviceType) {
			continue
		}
		if r.ownNamespace {
			r.allow = "|" + regexp.QuoteMeta(o.GetNamespace())
		}
		for _, at := range r.violations(o.Object, nil, r.pathIn(kind)) {
			problems = append(problems, Problem{at, r.text, r.try})
		}
	}
	return problems
}

// pathIn returns the rule's path from the root of an object.
func (r rule) pathIn(kind string) []string {
	path := strings.Split(r.path, ".")
	if path[0] == "pod" {
		return append(podPath(kind), path[1:]...)
	}
	return path
}

func kindRemedy(kind string) string {
	switch kind {
	case "Namespace":
		return "remove it: the site creates the team's namespaces"
	case "ClusterRole", "ClusterRoleBinding":
		return "use a Role and a RoleBinding; many charts have a value such as rbac.namespaced or rbac.create"
	case "Endpoints", "EndpointSlice":
		return "give the Service a selector"
	case "Gateway":
		return "attach a route to a Gateway of the platform, or use an Ingress"
	}
	return askPlatform
}

func podPath(kind string) []string {
	switch kind {
	case "Pod":
		return nil
	case "CronJob":
		return []string{"spec", "jobTemplate", "spec", "template"}
	}
	return []string{"spec", "template"}
}

// open reports whether only the site knows a value.
func open(value any) bool {
	text, _ := value.(string)
	return strings.Contains(text, "${") || strings.HasPrefix(text, "ENC[")
}

// violations returns the paths of the values that break the rule. node is the value at done, and rest leads on from it.
func (r rule) violations(node any, done, rest []string) (found [][]string) {
	below := func(key string) []string { return append(slices.Clone(done), key) }
	fields, _ := node.(map[string]any)
	switch {
	case open(node):
	case len(rest) > 0 && rest[0] == "*":
		items, _ := node.([]any)
		if r.required && len(items) == 0 {
			return [][]string{done}
		}
		for i, item := range items {
			found = append(found, r.violations(item, below(strconv.Itoa(i)), rest[1:])...)
		}
	case len(rest) > 0:
		return r.violations(fields[rest[0]], below(rest[0]), rest[1:])
	case r.keys != "":
		for _, key := range slices.Sorted(maps.Keys(fields)) {
			selected := matches(r.keys, key) && (r.except == "" || !matches(r.except, key))
			if selected && (r.allow == "" || (!open(fields[key]) && !r.accepts(fields[key]))) {
				found = append(found, below(key))
			}
		}
	case !r.accepts(node):
		return [][]string{done}
	}
	return found
}

func (r rule) accepts(value any) bool {
	text := ""
	if items, isList := value.([]any); value != nil && (!isList || len(items) > 0) {
		text = fmt.Sprint(value)
	}
	if r.deny != "" {
		return !matches(r.deny, text)
	}
	return matches(r.allow, text) || (r.served != "" && matches(r.served, text))
}

// patterns saves compiling a team's patterns for each of its objects.
var patterns = lru.New(1024)

func matches(pattern, text string) bool {
	compiled, ok := patterns.Get(pattern)
	if !ok {
		compiled = regexp.MustCompile(whole(pattern)) // whatever comes from fleet.yaml is quoted
		patterns.Add(pattern, compiled)
	}
	return compiled.(*regexp.Regexp).MatchString(text)
}

// checkRole predicts RBAC's refusal to let anybody grant more than they hold.
func checkRole(t *api.Team, o *unstructured.Unstructured) (problems []Problem) {
	var role rbacv1.Role
	if o.GetKind() != "Role" || !convert(o.Object, &role) {
		return nil
	}
	for i, wanted := range role.Rules {
		covered, missing := validation.Covers(rights(t), []rbacv1.PolicyRule{wanted})
		if !covered && len(missing[0].Resources) > 0 && !open(fmt.Sprint(missing[0])) {
			text := fmt.Sprintf("grants %s on %s, which the team itself may not do", missing[0].Verbs[0], missing[0].Resources[0])
			problems = append(problems, Problem{[]string{"rules", strconv.Itoa(i)}, text, askPlatform})
		}
	}
	return problems
}

func checkPod(t *api.Team, o *unstructured.Unstructured) []Problem {
	if !(rule{kinds: podKinds}).covers(o.GetKind()) {
		return nil
	}
	path := podPath(o.GetKind())
	template, _, _ := unstructured.NestedFieldNoCopy(o.Object, path...)
	var pod corev1.PodTemplateSpec
	if !convert(template, &pod) { // a variable stands for a number or a boolean, or the schema check reports the field
		return nil
	}
	for i, v := range pod.Spec.Volumes {
		if v.VolumeSource == (corev1.VolumeSource{}) { // the API server's default
			pod.Spec.Volumes[i].EmptyDir = &corev1.EmptyDirVolumeSource{}
		}
	}
	problems := append(checkLimits(t, path, pod.Spec.Containers), checkQuota(t, path, pod.Spec.Containers)...)
	detail := PodViolation(psa.LevelRestricted, &pod)
	if detail == "" || open(detail) {
		return problems
	}
	return append(problems, Problem{append(path, "spec"), "breaks Pod Security restricted, which holds for teams: " + detail,
		"give each container securityContext: {runAsNonRoot: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}, " +
			"seccompProfile: {type: RuntimeDefault}}, through the chart's values or a patch in app.yaml, and use nothing of the host; " +
			"add a runAsUser such as 65532 unless the image has a numeric user other than root"})
}

// checkLimits finds the requests that exceed the limit which the LimitRange gives to a container without one.
func checkLimits(t *api.Team, pod []string, containers []corev1.Container) (problems []Problem) {
	hard, _ := quota(t) // Guard reports a malformed quota
	defaults := containerDefaults(hard).Default
	for i, c := range containers {
		for _, name := range slices.Sorted(maps.Keys(defaults)) {
			limit, request := defaults[name], c.Resources.Requests[name]
			if _, limited := c.Resources.Limits[name]; !limited && request.Cmp(limit) > 0 {
				path := slices.Concat(pod, []string{"spec", "containers", strconv.Itoa(i), "resources", "requests", string(name)})
				problems = append(problems, Problem{path, "exceeds " + limit.String() + ", the limit of a container that states none under the team's quota",
					"set resources.limits." + string(name)})
			}
		}
	}
	return problems
}

// checkQuota finds the containers that alone exceed the quota. A site would accept the workload, and never start a pod.
func checkQuota(t *api.Team, pod []string, containers []corev1.Container) (problems []Problem) {
	hard, _ := quota(t) // Guard reports a malformed quota
	for i, c := range containers {
		for _, key := range slices.Sorted(maps.Keys(hard)) {
			resource, isLimit := strings.CutPrefix(string(key), "limits.")
			name := corev1.ResourceName(strings.TrimPrefix(resource, "requests."))
			field, amount := "limits", c.Resources.Limits[name] // a limit is also the default of the request
			if request, ok := c.Resources.Requests[name]; ok && !isLimit {
				field, amount = "requests", request
			}
			if most := hard[key]; amount.Cmp(most) > 0 {
				path := slices.Concat(pod, []string{"spec", "containers", strconv.Itoa(i), "resources", field, string(name)})
				problems = append(problems, Problem{path, fmt.Sprintf("exceeds the quota of team %s (%s: %s)", t.Name, key, &most),
					"ask for less, or ask the platform team for a larger quota"})
			}
		}
	}
	return problems
}

var podSecurity = sync.OnceValues(func() (psapolicy.Evaluator, error) { return psapolicy.NewEvaluator(psapolicy.DefaultChecks(), nil) })

// PodViolation says why Pod Security refuses a pod at a level, or returns "".
func PodViolation(level psa.Level, pod *corev1.PodTemplateSpec) string {
	evaluator, err := podSecurity()
	if err != nil {
		panic(fmt.Sprintf("upstream's own Pod Security checks are invalid: %v", err))
	}
	results := evaluator.EvaluatePod(psa.LevelVersion{Level: level, Version: psa.LatestVersion()}, &pod.ObjectMeta, &pod.Spec)
	result := psapolicy.AggregateCheckResults(results)
	return result.ForbiddenDetail()
}

// convert reads part of an object into one of Kubernetes' types, and reports whether it fits.
func convert(from, into any) bool {
	data, err := json.Marshal(from)
	return err == nil && quantity.Unmarshal(data, into) == nil
}
