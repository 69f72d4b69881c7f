package takeover_test

import (
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/takeover"
)

func deployment(image, policy string) *unstructured.Unstructured {
	container := map[string]any{"name": "main", "image": image, "imagePullPolicy": policy}
	return &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": "apps/v1", "kind": "Deployment",
		"spec": map[string]any{"template": map[string]any{"spec": map[string]any{"containers": []any{container}}}},
	}}
}

func TestKeepImages(t *testing.T) {
	first := wire.Image{Reference: "till:latest", Digest: wire.Digest("sha256:" + strings.Repeat("1", 64))}
	moved := wire.Image{Reference: first.Reference, Digest: wire.Digest("sha256:" + strings.Repeat("2", 64))}
	written := wire.Image{Reference: first.Pinned(), Digest: first.Digest}
	for _, row := range []struct {
		name, running string
		managed       bool // with the first digest on record
		pin           wire.Image
		image, policy string
	}{
		{"takeover", "till:latest", false, first, "till:latest", "Always"},
		{"takeover of another version", "till:1", false, first, first.Pinned(), "IfNotPresent"},
		{"a digest that the user wrote", "till:latest", false, written, first.Pinned(), "IfNotPresent"},
		{"a later apply", "till:latest", true, first, "till:latest", "Always"},
		{"the tag has moved", "till:latest", true, moved, moved.Pinned(), "IfNotPresent"},
	} {
		live, wanted := deployment(row.running, "Always"), deployment(row.pin.Pinned(), "IfNotPresent")
		if row.managed {
			live.SetLabels(map[string]string{takeover.LabelApp: "till"})
			live.SetAnnotations(map[string]string{takeover.AnnotationUnpinned: first.Pinned()})
		}
		takeover.KeepImages(wanted, live, []wire.Image{row.pin})
		got, recorded := wire.ImagesOf(wanted.Object)[0], wanted.GetAnnotations()[takeover.AnnotationUnpinned] != ""
		if got.Reference != row.image || got.PullPolicy != row.policy || recorded != (row.image == "till:latest") {
			t.Errorf("%s: %s, %s, recorded: %v", row.name, got.Reference, got.PullPolicy, recorded)
		}
	}
}
