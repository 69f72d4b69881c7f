package admit_test

import (
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apiserver/pkg/admission"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/warning"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/hub/admit"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/internal/checktest"
)

type warnings []string

func (w *warnings) AddWarning(_, text string) { *w = append(*w, text) }

func TestSourceFieldsOfAnotherTypeGetAWarning(t *testing.T) {
	for spec, want := range map[string]string{
		"type: Hosted, branch: live, suspend: true":                                                         "",
		"type: Archive, branch: main, checksum: c, maxBytes: 9":                                             "",
		"type: Git, branch: b, interval: 1m, maxBytes: 9, secretRef: s, webhookSecretRef: w, suspend: true": "",

		"type: Git, checksum: c":             "spec.checksum has no effect on a source of type Git",
		"type: Hosted, checksum: c":          "spec.checksum has no effect",
		"type: Hosted, interval: 1m":         "spec.interval has no effect",
		"type: Hosted, maxBytes: 9":          "spec.maxBytes does not limit pushes",
		"type: Hosted, secretRef: s":         "their own tokens",
		"type: Hosted, webhookSecretRef: w":  "spec.webhookSecretRef has no effect",
		"type: Archive, branch: live":        "spec.branch has no effect",
		"type: Archive, interval: 1m":        "spec.interval has no effect",
		"type: Archive, secretRef: s":        "fleet.atoll.dev/host",
		"type: Archive, suspend: true":       "",
		"type: Archive, webhookSecretRef: w": "spec.webhookSecretRef has no effect",
	} {
		source := &unstructured.Unstructured{}
		checktest.NoError(t, yaml.Unmarshal([]byte("{apiVersion: fleet.atoll.dev/v1alpha1, kind: Source, spec: {"+spec+"}}"), source))
		request := admission.NewAttributesRecord(source, nil, source.GroupVersionKind(), "", "fleet", objects.Sources, "",
			admission.Create, nil, false, &user.DefaultInfo{Name: "admin"})
		var got warnings
		checktest.NoError(t, new(admit.Plugin).Validate(warning.WithWarningRecorder(t.Context(), &got), request, nil))
		if len(got) != min(len(want), 1) || !strings.Contains(strings.Join(got, ""), want) {
			t.Errorf("%s: warnings %q, want %q", spec, got, want)
		}
	}
}
