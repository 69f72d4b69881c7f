package agent_test

import (
	"fmt"
	"strings"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/agent/agenttest"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// manifest parses an object, in which NS stands for the test's namespace.
func (s *shop) manifest(format string, args ...any) wire.Manifest {
	s.t.Helper()
	var o wire.Manifest
	if err := yaml.Unmarshal([]byte(strings.ReplaceAll(fmt.Sprintf(format, args...), "NS", s.name)), &o); err != nil {
		s.t.Fatal(err)
	}
	return o
}

// app is the app pos with the test's namespace and some objects.
func (s *shop) app(objects ...wire.Manifest) wire.Bundle {
	return bundle("pos", append([]wire.Manifest{agenttest.Namespace(s.name)}, objects...)...)
}

// workload is a Deployment or StatefulSet whose health does not count, because the tests have no controller for it.
// spec and container are additional keys, each ending in a comma.
func (s *shop) workload(kind, name, spec, container string) wire.Manifest {
	return s.manifest(`{apiVersion: apps/v1, kind: %s, metadata: {name: %s, namespace: NS, annotations: {fleet.atoll.dev/health: "off"}},
  spec: {%s selector: {matchLabels: {app: %[2]s}}, template: {metadata: {labels: {app: %[2]s}, annotations: null}, spec: {containers: [{%[4]s name: main, image: "till:1"}]}}}}`,
		kind, name, spec, container)
}

func annotated(o wire.Manifest, key, value string) wire.Manifest {
	u := unstructured.Unstructured{Object: o}
	meta := metav1.ObjectMeta{Annotations: u.GetAnnotations()}
	metav1.SetMetaDataAnnotation(&meta, key, value)
	u.SetAnnotations(meta.Annotations)
	return o
}

func (s *shop) release(bundles ...wire.Bundle) wire.Desired {
	s.t.Helper()
	return s.hub.Push(s.t, s.name, nil, bundles...)
}

// reports waits until an app is in a state for the release d, with a text that contains part.
func (s *shop) reports(d wire.Desired, state wire.State, part string) {
	s.t.Helper()
	a := d.Apps[0]
	s.eventually(fmt.Sprintf("%s is %s with %q", a.Name, state, part), func() bool {
		st, _ := s.hub.State(s.name, a.Name)
		return st.Wanted == a.Bundle && st.State == state && strings.Contains(st.Text, part)
	})
}

func (s *shop) resource(o wire.Manifest) (dynamic.ResourceInterface, string) {
	u := unstructured.Unstructured{Object: o}
	plural, _ := meta.UnsafeGuessKindToResource(u.GroupVersionKind())
	return s.api.dynamic.Resource(plural).Namespace(u.GetNamespace()), u.GetName()
}

// live reads the object that a manifest names; nil if there is none.
func (s *shop) live(o wire.Manifest) *unstructured.Unstructured {
	s.t.Helper()
	client, name := s.resource(o)
	live, err := client.Get(s.t.Context(), name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		s.t.Fatal(err)
	}
	return live
}

// field prints a field of a live object; empty if the object or the field is missing.
func (s *shop) field(o wire.Manifest, path ...string) string {
	s.t.Helper()
	if live := s.live(o); live != nil {
		if value, found, _ := unstructured.NestedFieldNoCopy(live.Object, path...); found {
			return fmt.Sprint(value)
		}
	}
	return ""
}

func (s *shop) create(o wire.Manifest) {
	s.t.Helper()
	client, _ := s.resource(o)
	if _, err := client.Create(s.t.Context(), &unstructured.Unstructured{Object: o}, metav1.CreateOptions{}); err != nil {
		s.t.Fatal(err)
	}
}

// patch changes a live object under the name of a field manager, with a strategic merge patch in YAML.
func (s *shop) patch(o wire.Manifest, manager, patch string, subresource ...string) {
	s.t.Helper()
	s.eventually("the object to patch exists", func() bool { return s.live(o) != nil })
	body, err := yaml.YAMLToJSON([]byte(patch))
	if err != nil {
		s.t.Fatal(err)
	}
	client, name := s.resource(o)
	if _, err := client.Patch(s.t.Context(), name, types.StrategicMergePatchType, body, metav1.PatchOptions{FieldManager: manager}, subresource...); err != nil {
		s.t.Fatal(err)
	}
}

// untouched fails the test unless an object is the one with the UID and is not being deleted.
func untouched(t *testing.T, live *unstructured.Unstructured, uid types.UID) {
	t.Helper()
	if live == nil || live.GetUID() != uid || live.GetDeletionTimestamp() != nil {
		t.Fatalf("the object was deleted: %v", live)
	}
}

// serviceAccount creates what pods need in the test's namespace.
func (s *shop) serviceAccount() {
	s.create(s.manifest(`{apiVersion: v1, kind: ServiceAccount, metadata: {name: default, namespace: NS}}`))
}
