package team

import (
	"encoding/json"
	"fmt"
	"strings"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// ProbeName names a ConfigMap that a team's policy refuses to everybody, with ProbeAnswer. An API server takes a moment
// to load a policy and does not report when it has, so the agent asks with a dry run.
const ProbeName = "atoll-team-probe"

// ProbeAnswer differs for each version of a team's bounds. Kinds are left out, because a site of 0.4 does not read
// them and must expect the same answer.
func ProbeAnswer(t *api.Team) string {
	t = t.DeepCopy()
	t.Spec.Kinds = nil
	return "the policy " + wire.DigestOf([]byte(encode(t))).Short() + " is in force"
}

// PolicyName names a team's ValidatingAdmissionPolicy and its binding.
func PolicyName(team string) string { return "atoll-team-" + team }

// policy judges only the requests of teams: of their apps, their users and their pods. Controllers create pods and claims
// from templates that the policy has seen, and the platform's apps and a restore keep their rights.
func policy(t *api.Team) *admissionv1.ValidatingAdmissionPolicy {
	ofTeam := fmt.Sprintf(`request.userInfo.username.startsWith(%[1]q) || `+
		`request.userInfo.?groups.orValue([]).exists(g, g.startsWith(%[1]q) || g == 'system:serviceaccounts:' + request.namespace)`, User(""))
	isProbe := fmt.Sprintf(`request.?name.orValue('') == %q`, ProbeName)
	app := fmt.Sprintf(`variables.oldLabels[%q]`, labelApp)
	validations := []admissionv1.Validation{
		{Expression: "!(" + isProbe + ")", Message: ProbeAnswer(t)},
		{ // an app that has moved from the platform to the team keeps its objects
			Expression: fmt.Sprintf(`!(%q in variables.oldLabels) || %q in variables.oldLabels || %q + %s in request.userInfo.groups`,
				labelApp, api.LabelTeam, AppGroup(""), app),
			MessageExpression: `'the object belongs to the platform\'s app ' + string(` + app + `) + '; use another name'`,
		},
		{
			Expression: `oldObject == null || !oldObject.metadata.name.startsWith('atoll:')`,
			Message:    "the object belongs to atoll; use another name",
		},
	}
	for _, r := range rulesOf(t) {
		field := strings.TrimPrefix(strings.ReplaceAll(r.path, ".*", "[]"), "pod.")
		if name := keyName(r); name != "" {
			field = name
		}
		validations = append(validations, admissionv1.Validation{Expression: r.expression(), Message: field + " " + r.text + "; " + r.try})
	}
	for i := range validations {
		validations[i].Reason = new(metav1.StatusReasonForbidden) // the agent would take Invalid for an immutable field
	}
	everything := []string{"*"}
	return &admissionv1.ValidatingAdmissionPolicy{
		TypeMeta:   metav1.TypeMeta{APIVersion: admissionv1.SchemeGroupVersion.String(), Kind: "ValidatingAdmissionPolicy"},
		ObjectMeta: metav1.ObjectMeta{Name: PolicyName(t.Name), Annotations: map[string]string{AnnotationBounds: encode(t)}},
		Spec: admissionv1.ValidatingAdmissionPolicySpec{
			FailurePolicy: new(admissionv1.Fail),
			MatchConstraints: &admissionv1.MatchResources{
				// By label, so that the policy still holds in a namespace that the team has lost.
				NamespaceSelector: &metav1.LabelSelector{MatchLabels: map[string]string{api.LabelTeam: t.Name}},
				ResourceRules: []admissionv1.NamedRuleWithOperations{{RuleWithOperations: admissionv1.RuleWithOperations{
					Operations: []admissionv1.OperationType{admissionv1.Create, admissionv1.Update, admissionv1.Delete},
					Rule:       admissionv1.Rule{APIGroups: everything, APIVersions: everything, Resources: everything, Scope: new(admissionv1.NamespacedScope)},
				}}},
			},
			MatchConditions: []admissionv1.MatchCondition{{Name: "team", Expression: ofTeam + " || " + isProbe}},
			Variables: []admissionv1.Variable{
				{Name: "kind", Expression: kindExpression(t)},
				{Name: "old", Expression: `oldObject == null ? dyn({}) : oldObject`},
				{Name: "oldLabels", Expression: `variables.old[?'metadata'][?'labels'].orValue(dyn({}))`},
				{Name: "pod", Expression: `variables.kind == 'Pod' ? object : ` +
					`variables.kind == 'CronJob' ? object.spec.jobTemplate.spec.template : object.spec.template`},
				{Name: "oldPod", Expression: `variables.kind == 'Pod' ? variables.old : dyn({})`},
			},
			Validations: validations,
		},
	}
}

// kindExpression keeps the rules for a built-in kind from a custom kind of the same name.
func kindExpression(t *api.Team) string {
	custom := ""
	if groups := grantedGroups(t); len(groups) > 0 {
		list, _ := json.Marshal(groups) // strings always encode
		custom = fmt.Sprintf(`request.kind.group in %s ? 'custom' : `, list)
	}
	return `object == null ? '' : ` + custom + `request.kind.kind`
}

// keyName returns the name of the one label or annotation that a rule selects, or "".
func keyName(r rule) string {
	if name := r.keys[strings.LastIndex(r.keys, "/")+1:]; r.except == "" && !strings.Contains(name, "*") {
		return name
	}
	return ""
}

func binding(t *api.Team) *admissionv1.ValidatingAdmissionPolicyBinding {
	return &admissionv1.ValidatingAdmissionPolicyBinding{
		TypeMeta:   metav1.TypeMeta{APIVersion: admissionv1.SchemeGroupVersion.String(), Kind: "ValidatingAdmissionPolicyBinding"},
		ObjectMeta: metav1.ObjectMeta{Name: PolicyName(t.Name)},
		Spec: admissionv1.ValidatingAdmissionPolicyBindingSpec{
			PolicyName: PolicyName(t.Name), ValidationActions: []admissionv1.ValidationAction{admissionv1.Deny},
		},
	}
}

// expression is the rule in CEL. rule.violations is the same in Go.
func (r rule) expression() string {
	skip := `variables.kind == ''`
	if r.kinds != "" {
		list, _ := json.Marshal(strings.Fields(r.kinds)) // strings always encode
		skip = fmt.Sprintf(`!(variables.kind in %s)`, list)
	}
	if r.serviceType != "" {
		skip += fmt.Sprintf(` || object.spec.type != %q`, r.serviceType)
	}
	root, old, path := "object", "variables.old", strings.Split(r.path, ".")
	if path[0] == "pod" {
		root, old, path = "variables.pod", "variables.oldPod", path[1:]
	}
	if !r.kept {
		old = ""
	}
	return skip + " || " + r.walk(root, old, path)
}

// walk returns the condition on what lies at path below the CEL value at. old is the same place before an update, or "".
func (r rule) walk(at, old string, path []string) string {
	if len(path) == 0 {
		return r.valid(at)
	}
	for ; len(path) > 0 && path[0] != "*"; path = path[1:] {
		if at += "[?'" + path[0] + "']"; old != "" {
			old += "[?'" + path[0] + "']"
		}
	}
	var condition string
	switch {
	case len(path) > 0:
		item := fmt.Sprint("x", len(path))
		condition = fmt.Sprintf(`%s.orValue(dyn([])).all(%s, %s)`, at, item, r.walk(item, "", path[1:]))
		if r.required {
			condition = fmt.Sprintf(`size(%s.orValue(dyn([]))) > 0 && %s`, at, condition)
		}
	case r.keys != "":
		entry := fmt.Sprintf(`!k.matches(%q)`, whole(r.keys))
		if r.except != "" {
			entry += fmt.Sprintf(` || k.matches(%q)`, whole(r.except))
		}
		if old != "" {
			entry += fmt.Sprintf(` || %s[?k] == %s[?k]`, old, at)
		}
		return fmt.Sprintf(`%s.orValue(dyn({})).all(k, %s || %s)`, at, entry, r.valid(at+".value()[k]"))
	case r.allow+r.deny == "" && !r.ownNamespace:
		condition = "!" + at + ".hasValue()"
	default:
		condition = r.valid(at + ".orValue(dyn(''))")
	}
	if old != "" {
		return fmt.Sprintf(`%s.hasValue() && %s == %s || %s`, old, old, at, condition)
	}
	return condition
}

func (r rule) valid(value string) string {
	switch {
	case r.ownNamespace:
		return fmt.Sprintf(`string(%s) in ['', request.namespace]`, value)
	case r.served != "":
		before := r.heldBefore("variables.old", strings.Split(r.path, "."), value)
		return fmt.Sprintf(`(string(%[1]s).matches(%[2]q) || (string(%[1]s).matches(%[3]q) && %[4]s))`,
			value, whole(r.allow), whole(r.served), before)
	case r.allow != "":
		return fmt.Sprintf(`string(%s).matches(%q)`, value, whole(r.allow))
	case r.deny != "":
		return fmt.Sprintf(`!string(%s).matches(%q)`, value, whole(r.deny))
	}
	return "false"
}

// heldBefore returns the condition that value is among those at path below the CEL value old.
func (r rule) heldBefore(old string, path []string, value string) string {
	for ; len(path) > 0 && path[0] != "*"; path = path[1:] {
		old += "[?'" + path[0] + "']"
	}
	if len(path) > 0 {
		item := fmt.Sprint("y", len(path))
		inner := item + " == " + value
		if len(path) > 1 {
			inner = r.heldBefore(item, path[1:], value)
		}
		return fmt.Sprintf(`%s.orValue(dyn([])).exists(%s, %s)`, old, item, inner)
	}
	if r.keys != "" {
		old += "[?k]"
	}
	return fmt.Sprintf(`%s.orValue(dyn('')) == %s`, old, value)
}
