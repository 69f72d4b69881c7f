package admit_test

import (
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/admission"
	"k8s.io/apiserver/pkg/audit"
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
		checktest.NoError(t, (&admit.Plugin{Full: func() error { return nil }}).Validate(warning.WithWarningRecorder(t.Context(), &got), request, nil))
		if len(got) != min(len(want), 1) || !strings.Contains(strings.Join(got, ""), want) {
			t.Errorf("%s: warnings %q, want %q", spec, got, want)
		}
	}
}

func TestANewURLHoldsNoSecret(t *testing.T) {
	source := func(url string) runtime.Object {
		if url == "" {
			return nil
		}
		s := &unstructured.Unstructured{}
		checktest.NoError(t, yaml.Unmarshal([]byte("{apiVersion: fleet.atoll.dev/v1alpha1, kind: Source, spec: {url: '"+url+"'}}"), s))
		return s
	}
	for _, row := range []struct {
		old, url        string
		refused, warned bool
	}{
		{url: "ssh://git@host/a.git"},
		{url: "git@host:a.git"},
		{url: "https://host/archive.tar.gz?sha=main"},
		{url: "https://hunter2@host/a.git", refused: true},
		{url: "ssh://git:hunter2@host/a.git", refused: true},
		{url: "https://host/a.tgz?sv=1&sig=hunter2", refused: true},
		{old: "https://hunter2@host/a.git", url: "https://hunter2@host/a.git", warned: true},
		{old: "https://hunter2@host/a.git", url: "https://hunter2@host/b.git", refused: true},
	} {
		s := source(row.url)
		request := admission.NewAttributesRecord(s, source(row.old), s.GetObjectKind().GroupVersionKind(), "", "fleet", objects.Sources, "",
			admission.Update, nil, false, &user.DefaultInfo{Name: "admin"})
		var got warnings
		err := new(admit.Plugin).Admit(warning.WithWarningRecorder(audit.WithAuditContext(t.Context()), &got), request, nil)
		if (err != nil) != row.refused || (len(got) > 0) != row.warned || (err != nil && strings.Contains(err.Error(), "hunter2")) {
			t.Errorf("%+v: %v, warnings %q", row, err, got)
		}
	}
}
