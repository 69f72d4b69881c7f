package team

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	snapshotv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/kubernetes/scheme"
	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/internal/checktest"
)

const decisionsFile = "testdata/fields.txt"

var (
	decisionLine  = regexp.MustCompile(`^(\S+) (?:(inside|rule|refused|pod-security|unwritable)|(bounded|open) \(.+\)|(rule) \(.+\)): (.+)$`)
	stableVersion = regexp.MustCompile(`^v\d+$`)
)

func anyTeam() *api.Team {
	return &api.Team{ObjectMeta: metav1.ObjectMeta{Name: "loyalty"}, Spec: api.TeamSpec{Namespaces: []string{"loyalty"}}}
}

// readDecisions returns the decision for each field, by a name such as core.PodSpec.nodeName.
func readDecisions(t *testing.T) map[string]string {
	decisions := map[string]string{}
	for i, line := range strings.Split(string(checktest.Must(os.ReadFile(decisionsFile))), "\n") {
		if line == "" || line[0] == '#' {
			continue
		}
		m := decisionLine.FindStringSubmatch(line)
		if m == nil {
			t.Fatalf("%s:%d does not have the form that the file's header describes", decisionsFile, i+1)
		}
		for owner := range strings.SplitSeq(m[1], ",") {
			for field := range strings.FieldsSeq(m[5]) {
				if decisions[owner+"."+field] != "" {
					t.Errorf("%s:%d decides %s.%s again", decisionsFile, i+1, owner, field)
				}
				decisions[owner+"."+field] = m[2] + m[3] + m[4]
			}
		}
	}
	return decisions
}

// allowedTypes returns the Go type of each stable version of the kinds that teams may use.
func allowedTypes(t *testing.T) map[schema.GroupVersionKind]reflect.Type {
	all := runtime.NewScheme()
	for _, add := range []func(*runtime.Scheme) error{scheme.AddToScheme, gatewayv1.Install, snapshotv1.AddToScheme} {
		checktest.NoError(t, add(all))
	}
	types, found := map[schema.GroupVersionKind]reflect.Type{}, map[schema.GroupKind]bool{}
	for kind, goType := range all.AllKnownTypes() {
		if Allows(kind.GroupKind()) && stableVersion.MatchString(kind.Version) {
			types[kind], found[kind.GroupKind()] = goType, true
		}
	}
	for _, k := range kinds {
		for entry := range strings.FieldsSeq(k.list) {
			if name, _, _ := strings.Cut(entry, "="); !found[schema.GroupKind{Group: k.group, Kind: name}] {
				t.Errorf("teams may use %s: add the package of its Go type to allowedTypes", name)
			}
		}
	}
	return types
}

// jsonFields returns the fields of a struct by JSON name, with those of inlined structs. It leaves out apiVersion and
// kind, and the status, of an object.
func jsonFields(of reflect.Type) map[string]reflect.Type {
	fields := map[string]reflect.Type{}
	for field := range of.Fields() {
		switch name, _, _ := strings.Cut(field.Tag.Get("json"), ","); {
		case field.Type == reflect.TypeFor[metav1.TypeMeta]():
		case name == "":
			maps.Copy(fields, jsonFields(field.Type))
		default:
			fields[name] = field.Type
		}
	}
	if _, isObject := of.FieldByName("TypeMeta"); isObject {
		delete(fields, "status")
	}
	return fields
}

func typeName(of reflect.Type) string {
	return strings.Replace(path.Base(path.Dir(of.PkgPath())), "apis", "gateway", 1) + "." + of.Name()
}

// fieldWalk compares the fields of the kinds with the decisions.
type fieldWalk struct {
	kind      schema.GroupVersionKind
	decisions map[string]string
	seen      map[string]bool
	problems  map[string]string // by field, so that a type which many kinds share is reported once
}

// visit checks what lies below at, a path in the notation of rule.path.
func (w *fieldWalk) visit(of reflect.Type, at []string) {
	switch {
	case reflect.PointerTo(of).Implements(reflect.TypeFor[json.Unmarshaler]()): // a time, a quantity or the like
	case of.Kind() == reflect.Pointer:
		w.visit(of.Elem(), at)
	case of.Kind() == reflect.Slice, of.Kind() == reflect.Map:
		w.visit(of.Elem(), slices.Concat(at, []string{"*"}))
	case of.Kind() == reflect.Struct:
		for name, fieldType := range jsonFields(of) {
			w.visitField(typeName(of)+"."+name, fieldType, slices.Concat(at, []string{name}))
		}
	}
}

func (w *fieldWalk) visitField(field string, of reflect.Type, at []string) {
	w.seen[field] = true
	where := w.kind.Kind + " " + strings.Join(at, ".")
	switch w.decisions[field] {
	case "":
		w.problems[field] = fmt.Sprintf("is undecided, and teams can set it, as in %s. Read its documentation. If it can reach "+
			"beyond the namespace (a node, a device, a port, a host, another owner's pods or objects), add a rule to rules.go. "+
			"Then record the decision in %s", where, decisionsFile)
	case "unwritable":
	case "refused":
		if !w.refuses(at, sample(of)) {
			w.problems[field] = "should be refused, but Check accepts " + where
		}
	case "rule":
		if !w.hasRule(at) {
			w.problems[field] = "should have a rule, but none covers " + where
		}
		w.visit(of, at)
	default:
		w.visit(of, at)
	}
}

func (w *fieldWalk) hasRule(at []string) bool {
	return slices.ContainsFunc(rulesOf(anyTeam()), func(r rule) bool {
		return r.covers(w.kind.Kind) && strings.TrimSuffix(strings.Join(r.pathIn(w.kind.Kind), "."), ".*") == strings.Join(at, ".")
	})
}

// refuses reports whether a value at a path gives an object a problem that the object lacks without it.
func (w *fieldWalk) refuses(at []string, value any) bool {
	check := func(at []string, value any) []Problem {
		for _, key := range slices.Backward(at) {
			if key == "*" {
				value = []any{value}
			} else {
				value = map[string]any{key: value}
			}
		}
		o := &unstructured.Unstructured{Object: value.(map[string]any)}
		o.SetGroupVersionKind(w.kind)
		o.SetNamespace("loyalty")
		return Check(anyTeam(), o)
	}
	without := check(at[:len(at)-1], map[string]any{})
	return slices.ContainsFunc(check(at, value), func(p Problem) bool {
		return !slices.ContainsFunc(without, func(q Problem) bool { return reflect.DeepEqual(p, q) })
	})
}

// sample returns a value of a type that is not the zero value.
func sample(of reflect.Type) any {
	switch of.Kind() {
	case reflect.Pointer:
		return sample(of.Elem())
	case reflect.Slice:
		return []any{sample(of.Elem())}
	case reflect.Struct:
		return map[string]any{}
	case reflect.Bool:
		return true
	case reflect.String:
		return "x"
	}
	return int64(1)
}

// An upgrade of Kubernetes, the Gateway API or the snapshot API that adds a field fails here until the field is decided.
func TestEveryFieldIsDecided(t *testing.T) {
	w := fieldWalk{decisions: readDecisions(t), seen: map[string]bool{}, problems: map[string]string{}}
	for kind, goType := range allowedTypes(t) {
		w.kind = kind
		w.visit(goType, nil)
	}
	for field := range w.decisions {
		if !w.seen[field] {
			w.problems[field] = "is no field that teams can set: remove it from " + decisionsFile
		}
	}
	for _, field := range slices.Sorted(maps.Keys(w.problems)) {
		t.Errorf("%s %s", field, w.problems[field])
	}
}

// The decision "unwritable" and the rules for pods rely on a team having no other way to write an object.
func TestTeamsWriteOnlyKnownSubresources(t *testing.T) {
	known := strings.Fields("pods/attach pods/eviction pods/exec pods/log pods/portforward " +
		"deployments/scale replicasets/scale statefulsets/scale")
	for _, right := range rights(anyTeam()) {
		for _, resource := range right.Resources {
			if strings.ContainsAny(resource, "/*") && strings.Join(right.Verbs, " ") != readVerbs && !slices.Contains(known, resource) {
				t.Errorf("teams may write %s, which the admission policy does not cover: check %s first", resource, decisionsFile)
			}
		}
	}
}
